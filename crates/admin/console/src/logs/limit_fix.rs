//! The button and the dialog that change the limit which rejected a request.

use super::labels::request_url;
use super::search::sees_all;
use crate::admin::url_segment;
use crate::form_action::FormAction;
use crate::navigation::scope_url;
use crate::tenant::Tenant;
use crate::ui::Dialog;
use crate::view::View;
use crate::{access, models, tenant};
use admin_api::diagnostics::request_logs::RequestLogEntry;
use admin_api::limits::pools::{self, ModelLimitsQuery};
use ledger::model::TenantKind;
use maud::{Markup, html};

const DIALOG: &str = "limits";

/// Returns the button, and the dialog if it is open. Returns `None` if the viewer cannot change the limit.
pub(super) async fn offer<'a>(view: &'a View, request: &RequestLogEntry) -> Option<(Markup, Option<Dialog<'a>>)> {
    let limit = request.limit.as_ref().filter(|limit| !limit.is_providers && !view.is_read_only())?;
    let link = |url: String| Some((html! { a.button.primary href=(url) { "Edit limit" } }, None));
    // The fields that can hold the limit, in the dialogs for tenants and for models.
    let fields = match (limit.counts.as_str(), limit.per_s) {
        ("requests", Some(1)) => "rps",
        ("requests", _) => "rpm",
        ("tokens", _) => "tpm tokens_per_min tokens_per_sec",
        ("input_tokens", _) => "input_tpm input_tokens_per_min",
        ("output_tokens", _) => "output_tpm output_tokens_per_min",
        ("concurrent", _) => "concurrency concurrent",
        (quota, _) => quota,
    };
    let prefix = limit.of.split_once(':').map(|(kind, _)| kind);
    let dialog = if let Some(kind) = prefix.and_then(TenantKind::parse) {
        // Another owner can have the name by now.
        let owner = match kind {
            TenantKind::Key => tenant::fetch(kind, &view.admin, request.key_id.as_ref()?).await.ok(),
            TenantKind::User => tenant::fetch(kind, &view.admin, request.user_id.as_ref()?).await.ok(),
            TenantKind::Team => editable_team(view, request, &limit.of).await,
        };
        let owner = owner.filter(|owner| !owner.is_removed() && view.can_call(&owner.update_action()))?;
        if fields == limit.counts && owner.limits().get(fields) == Some(0) {
            // The budget applies only to some models.
            return link(format!("{}?tab=limits", scope_url(&owner.scope())));
        }
        access::limit_dialogs::limits(view, &owner).await
    } else if !sees_all(view) {
        return None;
    } else if prefix == Some("session") {
        return link(format!("/console/logs?tab=sessions&session={}", url_segment(request.session_id.as_ref()?)));
    } else if prefix == Some("mcp") {
        return link(format!("{}?tab=settings", scope_url(&format!("model:{}", limit.of))));
    } else {
        let pool =
            view.admin.fetch(pools::GET.with_query(&ModelLimitsQuery { stale: true }).at(&limit.of)).await.ok()?;
        models::limits_dialog(view, &FormAction::at(&pools::UPDATE, &limit.of), &pool)
    };
    let url = format!("{}?dialog={DIALOG}", request_url(&request.id));
    let button = html! { a.button.primary href=(url) data-opens=(DIALOG) data-focus=(fields) { "Edit limit" } };
    Some((button, view.is_dialog_open(DIALOG).then_some(dialog)))
}

/// Returns the team `scope`, which is the request's team or an ancestor. A team lead can edit only subteams.
async fn editable_team(view: &View, request: &RequestLogEntry, scope: &str) -> Option<Tenant> {
    let name = scope.strip_prefix("team:")?;
    let teams = tenant::fetch_with_ancestors(&view.admin, request.team_id.as_deref()).await;
    let team = teams.into_iter().flatten().find(|team| team.name() == name || team.id() == name)?;
    (!view.is_lead() || team.has_visible_parent(&view.admin).await).then_some(team)
}
