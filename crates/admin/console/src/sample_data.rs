//! The banner that marks every page of a demo gateway.

use crate::ui::icon;
use crate::view::View;
use admin_api::cluster::instance;
use icondata_lu::LuFlaskConical;
use maud::{Markup, html};

/// Checks whether the gateway contains sample data. The route needs no database.
pub(crate) async fn detect(view: &View) {
    let instance = view.admin.call(instance::GET.request()).await;
    *view.admin.has_sample_data.lock() = instance.is_ok_and(|instance| instance.sample_data);
}

/// Renders the banner if [`detect`] has found sample data.
pub(crate) fn banner(view: &View) -> Markup {
    let has_sample_data = *view.admin.has_sample_data.lock();
    html! {
        @if has_sample_data {
            p.sample-data {
                (icon(LuFlaskConical)) strong { "Sample data" }
                span { "The company and its traffic are fictional, and its models are simulated on this machine." }
            }
        }
    }
}
