//! The page on which a user authorizes an application that displays a code, as Claude Code does after `/login`.

use crate::form_action::FormAction;
use crate::layout::{Page, form};
use crate::mcp::connections::permission_list;
use crate::view::View;
use admin_api::access::sign_in;
use admin_api::mcp::connections::DEVICE_LOGIN_PERMISSIONS;
use maud::html;

pub(crate) fn page(view: &View) -> Page {
    let body = html! {
        @if view.param("done").is_some() { p.verdict.good { "You are signed in. Close this page and return to your terminal." } }
        @else {
            p { "Until you sign out, an application wants to use the following on your behalf:" }
            (permission_list(DEVICE_LOGIN_PERMISSIONS, None))
            p { strong { "Continue only if you just started the application yourself" } " and it shows this code." }
            (form(view, &FormAction::new(&sign_in::APPROVE_DEVICE), &html! { div.row {
                input type="hidden" name="_then" value="/console/device?done=1";
                label { "Code" input name="code" value=[view.param("code")] autocomplete="off" required; }
                button.primary { "Authorize" }
            } }))
        }
    };
    Page::new("Authorize an application", html! {}).with_static(body).refresh_every(0)
}
