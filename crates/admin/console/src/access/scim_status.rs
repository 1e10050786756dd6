//! The notice on the Users page that shows the last request and the rejections of each SCIM directory.

use crate::formatting::{time, with_code_spans};
use crate::view::View;
use admin_api::access::scim;
use maud::{Markup, html};

pub(super) async fn notice(view: &View) -> Markup {
    // Team leads can open the page, but cannot read the status.
    let status = view.admin.fetch(scim::GET_STATUS.request()).await.unwrap_or_default();
    html! {
        @for directory in &status.directories {
            p.small {
                "SCIM directory " strong { (directory.issuer) } ". Last request: "
                @if let Some(at) = &directory.last_request_at { (time(at)) } @else { "never" }
            }
            @if !directory.rejections.is_empty() {
                details.notice {
                    summary { "Rejected SCIM requests in the last 24 hours: " (directory.rejections.len()) }
                    @for rejection in &directory.rejections {
                        p { (time(&rejection.at)) " " code { (rejection.request) } " " (with_code_spans(&rejection.message)) }
                    }
                }
            }
        }
    }
}
