//! Where somebody lets a program in that shows a code, as Claude Code does after `/login`.

use crate::frame::{Page, form};
use crate::view::View;
use maud::html;

pub(crate) fn page(view: &View) -> Page {
    let body = html! {
        @if view.asked("done").is_some() { p.verdict.good { "Done. Go on in the terminal: this page can be closed." } }
        @else {
            p { "A program wants to ask models in your name, until your sign-in ends. " strong { "Go on only if you started it yourself just now" }
                ", and it shows this code." }
            (form(view, "post /me/devices", &html! { div.row {
                input type="hidden" name="_then" value="/console/device?done=1";
                label { "Code" input name="code" value=[view.asked("code")] autocomplete="off" required; }
                button.main { "Let it in" }
            } }))
        }
    };
    Page::new("Sign a program in", html! {}).with(body).every(0)
}
