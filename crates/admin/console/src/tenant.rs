//! A common type for API keys, users and teams, so that the same page code can render all three.

use crate::admin::{Admin, ConsoleError};
use crate::form_action::{FormAction, FormCall};
use admin_api::Limits;
use admin_api::access::keys::{self, ApiKey, ListKeysQuery};
use admin_api::access::owners::ListOwnersQuery;
use admin_api::access::teams::{self, Team};
use admin_api::access::users::{self, User};
use admin_api::limits::quotas::QuotaStatus;
use ledger::model::{ANCESTORS_MAX, TenantKind};

/// A key, user or team.
#[derive(Debug)]
pub(crate) enum Tenant {
    Key(Box<ApiKey>),
    User(Box<User>),
    Team(Box<Team>),
}

/// One page of a list of keys, users or teams.
#[derive(Debug)]
pub(crate) struct TenantList {
    pub(crate) tenants: Vec<Tenant>,
    /// The length of the whole list, if it is sorted.
    pub(crate) total: Option<u64>,
}

impl TenantList {
    fn new<T>(items: Vec<T>, total: Option<u64>, variant: fn(Box<T>) -> Tenant) -> Self {
        Self { tenants: items.into_iter().map(Box::new).map(variant).collect(), total }
    }
}

/// Borrows a field that keys, users and teams all have.
macro_rules! shared_field {
    ($tenant:expr, $field:ident) => {
        match $tenant {
            Tenant::Key(key) => &key.$field,
            Tenant::User(user) => &user.$field,
            Tenant::Team(team) => &team.$field,
        }
    };
}

impl Tenant {
    pub(crate) fn kind(&self) -> TenantKind {
        match self {
            Self::Key(_) => TenantKind::Key,
            Self::User(_) => TenantKind::User,
            Self::Team(_) => TenantKind::Team,
        }
    }

    pub(crate) fn id(&self) -> &str {
        shared_field!(self, id)
    }

    /// Returns the identifier that the admin API uses for this key, user or team: `key:ID`, `user:ID` or `team:ID`.
    pub(crate) fn scope(&self) -> String {
        format!("{}:{}", self.kind().name(), self.id())
    }

    /// Returns the action of a form that changes this key, user or team.
    pub(crate) fn update_action(&self) -> FormAction {
        update_action(self.kind(), self.id())
    }

    /// Returns the action of a form that revokes this key, or deletes this user or team.
    pub(crate) fn delete_action(&self) -> FormAction {
        match self {
            Self::Key(key) => FormAction::at(&keys::REVOKE, &key.id),
            Self::User(user) => FormAction::at(&users::DELETE, &user.id),
            Self::Team(team) => FormAction::at(&teams::DELETE, &team.id),
        }
    }

    /// Returns the spend in the current month in nano-USD, if it was requested.
    pub(crate) fn month_spend(&self) -> Option<i64> {
        *shared_field!(self, month_spend_nano_usd)
    }

    pub(crate) fn name(&self) -> &str {
        shared_field!(self, name)
    }

    pub(crate) fn limits(&self) -> &Limits {
        shared_field!(self, limits)
    }

    pub(crate) fn fullest_quota(&self) -> Option<&QuotaStatus> {
        shared_field!(self, fullest_quota).as_ref()
    }

    pub(crate) fn profile(&self) -> Option<&str> {
        shared_field!(self, profile).as_deref()
    }

    /// Returns the ID of a team's parent.
    pub(crate) fn parent_id(&self) -> Option<&str> {
        if let Self::Team(team) = self { team.parent_id.as_deref() } else { None }
    }

    /// Returns whether this is a team whose parent the user can read. For a team lead, that makes it a subteam.
    pub(crate) async fn has_visible_parent(&self, admin: &Admin) -> bool {
        let Some(id) = self.parent_id() else { return false };
        fetch(TenantKind::Team, admin, id).await.is_ok()
    }

    pub(crate) fn created_at(&self) -> &str {
        shared_field!(self, created_at)
    }

    pub(crate) fn is_suspended(&self) -> bool {
        shared_field!(self, suspended_at).is_some()
    }

    /// Returns whether the key was revoked, or the user or team was deleted.
    pub(crate) fn is_removed(&self) -> bool {
        match self {
            Self::Key(key) => key.revoked_at.is_some(),
            Self::User(user) => user.removed_at.is_some(),
            Self::Team(team) => team.removed_at.is_some(),
        }
    }
}

pub(crate) fn create_action(kind: TenantKind) -> FormAction {
    match kind {
        TenantKind::Key => FormAction::new(&keys::CREATE),
        TenantKind::User => FormAction::new(&users::CREATE),
        TenantKind::Team => FormAction::new(&teams::CREATE),
    }
}

pub(crate) fn update_action(kind: TenantKind, id: &str) -> FormAction {
    match kind {
        TenantKind::Key => FormAction::at(&keys::UPDATE, id),
        TenantKind::User => FormAction::at(&users::UPDATE, id),
        TenantKind::Team => FormAction::at(&teams::UPDATE, id),
    }
}

/// Returns the name or ID of the tenant if `call` updates a tenant of the type `kind`.
pub(crate) fn update_target(kind: TenantKind, call: &FormCall) -> Option<String> {
    match kind {
        TenantKind::Key => call.parameter(&keys::UPDATE),
        TenantKind::User => call.parameter(&users::UPDATE),
        TenantKind::Team => call.parameter(&teams::UPDATE),
    }
}

/// Returns the name or ID of the tenant if `call` revokes or deletes a tenant of the type `kind`.
pub(crate) fn delete_target(kind: TenantKind, call: &FormCall) -> Option<String> {
    match kind {
        TenantKind::Key => call.parameter(&keys::REVOKE),
        TenantKind::User => call.parameter(&users::DELETE),
        TenantKind::Team => call.parameter(&teams::DELETE),
    }
}

/// Fetches a key, user or team by name or ID.
pub(crate) async fn fetch(kind: TenantKind, admin: &Admin, name: &str) -> Result<Tenant, ConsoleError> {
    Ok(match kind {
        TenantKind::Key => Tenant::Key(admin.fetch(keys::GET.request().at(name)).await?.into()),
        TenantKind::User => Tenant::User(admin.fetch(users::GET.request().at(name)).await?.into()),
        TenantKind::Team => Tenant::Team(admin.fetch(teams::GET.request().at(name)).await?.into()),
    })
}

/// Fetches the team `id`, followed by its ancestors. The list ends with the error of a team that cannot be fetched.
pub(crate) async fn fetch_with_ancestors(admin: &Admin, id: Option<&str>) -> Vec<Result<Tenant, ConsoleError>> {
    let mut teams = Vec::new();
    let mut next = id.map(str::to_owned);
    // Cached responses from before and after a move could form a cycle.
    for _ in 0..=ANCESTORS_MAX {
        let Some(id) = next else { break };
        let team = fetch(TenantKind::Team, admin, &id).await;
        next = team.as_ref().ok().and_then(Tenant::parent_id).map(str::to_owned);
        teams.push(team);
    }
    teams
}

/// Fetches one page of keys, users or teams, depending on `kind`. Returns `None` if the data is unavailable.
pub(crate) async fn list(kind: TenantKind, admin: &Admin, query: &ListOwnersQuery) -> Option<TenantList> {
    let ListOwnersQuery { after, find, used, sort, limit, spend, team } = query.clone();
    list_with(kind, admin, ListKeysQuery { after, find, used, sort, limit, spend, team, ..Default::default() }).await
}

/// Like [`list`], but also accepts the filters that apply only to keys.
pub(crate) async fn list_with(kind: TenantKind, admin: &Admin, query: ListKeysQuery) -> Option<TenantList> {
    let ListKeysQuery { after, find, used, sort, limit, spend, team, revoked: _, user: _ } = query.clone();
    let owners = ListOwnersQuery { after, find, used, sort, limit, spend, team };
    match kind {
        TenantKind::Key => {
            let list = admin.fetch_optional(keys::LIST.with_query(&query)).await;
            list.map(|list| TenantList::new(list.keys, list.total, Tenant::Key))
        }
        TenantKind::User => {
            let list = admin.fetch_optional(users::LIST.with_query(&owners)).await;
            list.map(|list| TenantList::new(list.users, list.total, Tenant::User))
        }
        TenantKind::Team => {
            let list = admin.fetch_optional(teams::LIST.with_query(&owners)).await;
            list.map(|list| TenantList::new(list.teams, list.total, Tenant::Team))
        }
    }
}
