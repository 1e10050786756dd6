//! The form fields that several dialogs of keys, users and teams share.

use super::limit_names::{is_in_dollars, label};
use crate::tenant;
use crate::ui::Field;
use crate::view::View;
use admin_api::Limits;
use admin_api::access::owners::ListOwnersQuery;
use admin_api::access::{me, profiles};
use admin_api::models::definitions;
use ledger::model::TenantKind;
use maud::{Markup, html};
use store::identity::Dollars;

/// The maximum number of models in a checklist. The user types the names of further models.
const MODELS_MAX: usize = 200;
/// The number of names that a picker suggests before the user types.
const SUGGESTIONS_MAX: u64 = 20;

/// Returns the field for the limit `name`, prefilled from `current` in an edit dialog.
pub(super) fn limit(name: &str, current: Option<&Limits>) -> Field {
    let field = match is_in_dollars(name) {
        true => Field::input(&format!("{} ($)", label(name)), &format!("{name}:dollars")),
        false => Field::input(label(name), &format!("{name}:count")),
    };
    let has_default = name.starts_with("burst") || ["sessions_per_day", "session_reserve_nano_usd"].contains(&name);
    let field = field.placeholder(if has_default { "Default" } else { "No limit" });
    let Some(limits) = current else { return field };
    let value = limits.get(name).filter(|limit| *limit > 0);
    if is_in_dollars(name) { field.current(value.map(Dollars)) } else { field.current(value) }
}

/// Returns the picker for a user or team. Its suggestions follow what the user types.
pub(super) async fn owner(view: &View, kind: TenantKind) -> Field {
    let label = if kind == TenantKind::Team { "Team" } else { "User" };
    owner_picker(view, kind, label, kind.name()).await
}

/// Returns the picker for a team's parent.
pub(super) async fn parent(view: &View) -> Field {
    let field = owner_picker(view, TenantKind::Team, "Parent team", "parent").await;
    field.hint("The parent's limits and rules also apply to this team.")
}

async fn owner_picker(view: &View, kind: TenantKind, label: &str, member: &str) -> Field {
    let query = ListOwnersQuery { sort: Some("name".to_owned()), limit: Some(SUGGESTIONS_MAX), ..Default::default() };
    let list = tenant::list(kind, &view.admin, &query).await;
    let names = list.iter().flat_map(|list| &list.tenants).map(|tenant| tenant.name().to_owned());
    Field::picker(label, member, names.collect()).placeholder("None")
}

/// Returns the names of the models and aliases that the user can choose from.
pub(super) async fn model_names(view: &View) -> Vec<String> {
    if !view.offers_page("models") {
        let me = view.admin.fetch_optional(me::GET.request()).await.unwrap_or_default();
        return me.models.into_iter().map(|model| model.name).collect();
    }
    let list = view.admin.fetch_optional(definitions::LIST.request()).await.unwrap_or_default();
    let aliases = list.aliases.into_iter().map(|alias| alias.alias);
    list.models.into_iter().map(|model| model.summary.name).chain(aliases).collect()
}

/// Renders the checklist of allowed models, with an input for a wildcard pattern or a model that is not listed.
pub(super) fn models(member: &str, mut names: Vec<String>, current: Option<&[String]>) -> Markup {
    names.truncate(MODELS_MAX);
    let mut field = Field::checklist("Allowed models", member, names);
    if let Some(models) = current {
        field = field.current(models);
    }
    html! { div.model-choice {
        (field)
        input name={ (member) ":items" } aria-label="Other model or pattern" autocomplete="off"
            placeholder="Other model or pattern, e.g. gpt-*" pattern="[^,]*" title="Enter one model or pattern.";
        p.hint { "Select none to allow all models" @if member == "models" { " that the team can use" } "." }
    } }
}

pub(super) async fn profile_names(view: &View) -> Vec<String> {
    let list = view.admin.fetch_optional(profiles::LIST.request()).await.unwrap_or_default();
    list.profiles.into_iter().map(|profile| profile.name).collect()
}

/// Renders the choice of a limit profile, or nothing if there are no profiles.
pub(super) fn profile(label: &str, member: &str, names: &[String], current: Option<&str>) -> Markup {
    let profiles = names.iter().map(|name| (name.as_str(), name.as_str()));
    let options: Vec<(&str, &str)> = [("", "None")].into_iter().chain(profiles).collect();
    html! { @if !names.is_empty() { (Field::select(label, member, &options).current(current)) } }
}

/// Returns the field for a list whose items are separated by commas.
pub(super) fn list(label: &str, member: &str, current: &[String]) -> Field {
    Field::input(label, &format!("{member}:texts")).current(Some(current.join(", ")))
}
