//! The page that shows the secret of a new or rotated API key, which is never shown again.

use super::code_samples::{self, sample_model};
use crate::admin::Admin;
use crate::formatting::{time, with_code_spans};
use crate::layout;
use crate::navigation::scope_url;
use crate::ui::code_block;
use admin_api::access::keys::ApiKey;
use admin_api::access::{me, teams};
use axum::response::Html;
use maud::html;
use store::model_patterns::ModelPatterns;

/// `is_own` is whether the user manages the key on My usage.
pub(crate) async fn page(admin: &Admin, origin: &str, key: &ApiKey, secret: &str, is_own: bool) -> Html<String> {
    let done = if is_own { "/console/me".to_owned() } else { scope_url(&format!("key:{}", key.id)) };
    let can_chat = key.scopes.is_empty() || key.scopes.iter().any(|scope| scope == "chat");
    let model = if can_chat { allowed_model(admin, key, is_own).await } else { None };
    let body = html! { div.door.new-key {
        h1 { "API key for " (key.name) }
        p { "Copy this key now. It will not be shown again." }
        div.secret { (code_block(secret, "API key")) }
        @if let Some(until) = &key.previous_until { p.hint { "The previous secret works until " (time(until)) "." } }
        @for note in &key.notes { p.notice { (with_code_spans(note)) } }
        (code_samples::render(origin, model.as_deref(), Some(secret)))
        div.actions { a.button.primary href=(done) data-done { "Done" } }
    } };
    layout::bare_page("API key", &body)
}

/// Returns a model that both the key and its team allow.
async fn allowed_model(admin: &Admin, key: &ApiKey, is_own: bool) -> Option<String> {
    // A user's model list already contains only the models that the user's team allows.
    let team = async { admin.fetch(teams::GET.request().at(key.team_id.as_ref().filter(|_| !is_own)?)).await.ok() };
    let (me, team) = tokio::join!(admin.fetch(me::GET.request()), team);
    let models = me.unwrap_or_default().models;
    let team_models = team.unwrap_or_default().member_models;
    let [for_key, for_team] = [&key.models, &team_models].map(ModelPatterns::new);
    let allowed = || models.iter().filter(|model| for_key.allows(&model.name));
    // An admin can give a key models that its team's members cannot use.
    let model = sample_model(allowed().filter(|model| for_team.allows(&model.name)));
    model.or_else(|| sample_model(allowed().filter(|_| !key.models.is_empty()))).map(str::to_owned)
}
