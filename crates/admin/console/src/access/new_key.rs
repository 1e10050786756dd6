//! The page that shows the secret of a new or rotated API key, which is never shown again.

use super::code_samples::{self, sample_model};
use crate::admin::Admin;
use crate::formatting::{time, with_code_spans};
use crate::layout;
use crate::navigation::scope_url;
use crate::ui::code_block;
use admin_api::access::keys::ApiKey;
use admin_api::access::me::{self, CallerModel};
use admin_api::access::teams;
use axum::response::Html;
use maud::html;
use store::model_patterns::ModelPatterns;

/// `is_own` is whether the user manages the key on My usage.
pub(crate) async fn page(admin: &Admin, origin: &str, key: &ApiKey, secret: &str, is_own: bool) -> Html<String> {
    let done = if is_own { "/console/me".to_owned() } else { scope_url(&format!("key:{}", key.id)) };
    let can_chat = key.scopes.is_empty() || key.scopes.iter().any(|scope| scope == "chat");
    let models = if can_chat { allowed_models(admin, key, is_own).await } else { Vec::new() };
    let body = html! { div.door.new-key {
        h1 { "API key for " (key.name) }
        p { "Copy this key now. It will not be shown again." }
        div.secret { (code_block(secret, "API key")) }
        @if let Some(until) = &key.previous_until { p.hint { "The previous secret works until " (time(until)) "." } }
        @for note in &key.notes { p.notice { (with_code_spans(note)) } }
        @if is_own { (code_samples::render_with_agents(origin, &models, Some(secret))) }
        @else { (code_samples::render(origin, sample_model(&models), Some(secret))) }
        div.actions { a.button.primary href=(done) data-done { "Done" } }
    } };
    layout::bare_page("API key", &body)
}

/// Returns the models that both the key and its team allow.
async fn allowed_models(admin: &Admin, key: &ApiKey, is_own: bool) -> Vec<CallerModel> {
    // A user's model list already contains only the models that the user's team allows.
    let team = async { admin.fetch(teams::GET.request().at(key.team_id.as_ref().filter(|_| !is_own)?)).await.ok() };
    let (me, team) = tokio::join!(admin.fetch(me::GET.request()), team);
    let mut models = me.unwrap_or_default().models;
    let team_models = team.unwrap_or_default().member_models;
    let [for_key, for_team] = [&key.models, &team_models].map(ModelPatterns::new);
    models.retain(|model| for_key.allows(&model.name));
    // An admin can give a key models that its team's members cannot use.
    if key.models.is_empty() || models.iter().any(|model| for_team.allows(&model.name)) {
        models.retain(|model| for_team.allows(&model.name));
    }
    models
}
