//! The Playground page: sends a prompt to any model as a client would, and shows equivalent code. The browser calls the
//! gateway directly with an API key.

use crate::layout::{Page, field, form};
use crate::view::View;
use admin_api::models::definitions;
use maud::html;

pub(crate) async fn page(view: &View) -> Page {
    let models = view.admin.fetch_optional(definitions::LIST.request()).await.unwrap_or_default().models;
    let names: Vec<String> = models.into_iter().map(|model| model.summary.name).collect();
    let requested = view.param("model");
    let live = html! {
        form #play data-plain {
            div.fields {
                label { "Model" select name="model" { @for name in names.iter().filter(|name| !name.contains('*')) {
                    option selected[requested == Some(name)] { (name) }
                } } }
                label { "API key" input name="key" type="password" autocomplete="off" placeholder="tok_…" required; }
            }
            label { "Prompt" textarea name="prompt" rows="4" required { "hello" } }
            button.primary { "Send" }
            output #answer aria-live="polite" {}
        }
        noscript { p.trouble { "The playground requires JavaScript." } }
        h2 { "Code samples" }
        @for (id, title) in [("curl", "curl"), ("python", "Python"), ("javascript", "JavaScript")] { h3 { (title) } pre { code id=(id) {} } }
    };
    let key = html! {
        section { h2 { "Need an API key?" } (form(view, "post /keys", &html! {
            div.row { (field("Name", "name", "my-playground")) input type="hidden" name="expires_in_s:days" value="1"; button { "Create a one-day key" } }
        })) }
    };
    Page::new("Playground", live).with_static(key).refresh_every(0)
}
