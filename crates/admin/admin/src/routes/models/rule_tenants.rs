//! Converts the teams and API keys in routing rules between names and IDs.
//!
//! A rule that is set through its own route stores IDs. A rule in `config apply` stores names, because the same plan may
//! still have to create the team. Such a name is replaced by the ID before it can come to mean another team or key.

use crate::auth::principal::AdminPrincipal;
use crate::error::AdminError;
use crate::settings::rule_edits::{self, parse_rules, tenant_entries, tenant_scopes};
use crate::state::Admin;
use admin_api::JsonObject;
use gateway_config::RoutingRule;
use ledger::model::{KeyId, Scope, ScopeKind};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use store::error::StoreError;
use store::format::parse_id;
use store::identity::{KeyRef, OwnerRef};

/// The current names of the teams and API keys that routing rules list by ID.
pub(crate) struct RuleNames(BTreeMap<Scope, String>);

impl RuleNames {
    /// Reads the names. There are none during a database outage, so IDs are then shown instead.
    pub(crate) async fn read(admin: &Admin) -> Self {
        let configured = admin.app.pools.served_config();
        let rules = configured.served.pools().flat_map(|(_, pool)| &pool.rules);
        let scopes = Vec::from_iter(rules.flat_map(tenant_scopes).collect::<BTreeSet<_>>());
        Self(if scopes.is_empty() { BTreeMap::new() } else { admin.identity.names(&scopes).await })
    }

    fn name(&self, kind: ScopeKind, entry: &str) -> Option<&String> {
        self.0.get(&Scope { kind, id: parse_id(entry)? })
    }

    /// Replaces the IDs in a model's settings with names.
    pub(crate) fn show(&self, settings: &mut JsonObject) {
        for_each_entry(settings, |_, kind, entry| {
            if let Some(name) = self.name(kind, entry) {
                entry.clone_from(name);
            }
        });
    }

    /// Reverses [`Self::show`] for the entries that a model's `stored` settings have as IDs, so that applying an export
    /// changes nothing.
    pub(crate) fn restore(&self, settings: &mut JsonObject, stored: &JsonObject) {
        let rules = parse_rules(stored).unwrap_or_default();
        let mut ids = BTreeMap::new();
        for rule in &rules {
            let named = tenant_entries(rule).filter_map(|(kind, id)| Some(((kind, self.name(kind, id)?), id)));
            ids.extend(named.map(|((kind, name), id)| ((rule.name.clone(), kind, name.clone()), id)));
        }
        for_each_entry(settings, |rule, kind, entry| {
            if let Some(id) = ids.get(&(rule.to_owned(), kind, entry.clone())) {
                entry.clone_from(id);
            }
        });
    }
}

/// Calls `visit` with the rule's name, the type and the text of each team and API key in a model's settings.
fn for_each_entry(settings: &mut JsonObject, mut visit: impl FnMut(&str, ScopeKind, &mut String)) {
    for rule in settings.get_mut("rules").and_then(Value::as_array_mut).into_iter().flatten() {
        let name = rule["name"].as_str().unwrap_or_default().to_owned();
        for (field, kind) in [("teams", ScopeKind::Team), ("keys", ScopeKind::Key)] {
            for entry in rule.get_mut(field).and_then(Value::as_array_mut).into_iter().flatten() {
                if let Value::String(entry) = entry {
                    visit(&name, kind, entry);
                }
            }
        }
    }
}

/// Returns the ID of the team or API key whose name or ID is `entry`, or `None` if there is none.
pub(crate) async fn find(admin: &Admin, kind: ScopeKind, entry: &str) -> Result<Option<[u8; 16]>, AdminError> {
    let found = match kind {
        ScopeKind::Key => {
            let key = parse_id(entry).map_or_else(|| KeyRef::Name(entry.to_owned()), |id| KeyRef::Id(KeyId(id)));
            admin.identity.key(&key).await.map(|key| key.caller.key_id().0)
        }
        _ => admin.identity.owner(kind, &OwnerRef::parse(entry)).await.map(|team| team.scope.id),
    };
    match found {
        Ok(id) => Ok(Some(id)),
        Err(StoreError::NotFound(_)) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Makes the stored rules that list `scope` by its `name` list it by ID. Call this when the name is given up.
///
/// Returns a warning for each rule in the configuration file that has the name. Only admins get these warnings.
pub(crate) async fn pin_name(
    admin: &Admin,
    principal: &AdminPrincipal,
    scope: Scope,
    name: &str,
) -> Result<Vec<String>, AdminError> {
    let configured = admin.app.pools.served_config();
    let has_name = |rule: &&RoutingRule| tenant_entries(rule).any(|(kind, entry)| kind == scope.kind && entry == name);
    let mut is_stored = false;
    let mut notes = Vec::new();
    for (model, pool) in configured.served.pools() {
        let is_added = configured.added.models.get(model).is_some_and(|added| added.fields.contains_key("rules"));
        for rule in pool.rules.iter().filter(has_name) {
            is_stored |= is_added;
            notes.extend((!is_added && principal.role.is_admin()).then(|| {
                format!(
                    "Routing rule \"{}\" of model \"{model}\" still refers to the name \"{name}\". Update the rule in \
                     the configuration file of every node.",
                    rule.name
                )
            }));
        }
    }
    // A key can be revoked a second time, after a new key has taken its name.
    if is_stored && find(admin, scope.kind, name).await?.is_none_or(|id| id == scope.id) {
        let name = name.to_owned();
        let edit = rule_edits::replace_tenants(move |kind, entry| {
            Some(if kind == scope.kind && entry == name { hex::encode(scope.id) } else { entry.to_owned() })
        });
        Box::pin(admin.settings.models.change(edit.into(), None, &principal.actor.to_string())).await?;
    }
    Ok(notes)
}

/// Like [`pin_name`], for a team or API key that has been deleted. A failure cannot undo the deletion, so it becomes a
/// warning.
pub(crate) async fn pin_deleted(admin: &Admin, principal: &AdminPrincipal, scope: Scope, name: &str) -> Vec<String> {
    pin_name(admin, principal, scope, name).await.unwrap_or_else(|error| {
        tracing::warn!(%error, "failed to remove a deleted team or API key from routing rules");
        vec![format!("A routing rule still refers to the name \"{name}\". Update it with `gateway model rule set`.")]
    })
}
