//! Describes an authenticated API key to the request pipeline. These types contain neither secrets nor hashes.

use crate::allowed_ips::AllowedIps;
use crate::model_patterns::ModelPatterns;
use crate::owner_list::OwnerList;
use crate::policy::Policy;
use crate::role::Role;
use crate::scopes::Scopes;
use crate::session_limits::SessionTerms;
use crate::tier::Tier;
use ledger::model::{ANCESTORS_MAX, KeyId, Priority, Scope, ScopeKind, TeamId, TenantLimits, Tenants, UserId};
use market_protocol::pass::Pass;
use std::net::IpAddr;
use std::sync::Arc;

/// The identity, permissions and limits of an authenticated API key.
#[derive(Clone, Debug)]
pub struct Caller {
    /// The key, and its user, its team and that team's ancestors if it has them.
    pub owners: OwnerList,
    /// The key's display name.
    pub key_name: Arc<str>,
    /// The first characters of the key, for display and logs.
    pub key_prefix: Arc<str>,
    /// The key's service tier, which determines its default priority.
    pub tier: Tier,
    /// The priority of requests that do not specify one.
    pub priority: Priority,
    /// The highest priority (lowest number) that a request with this key can specify.
    pub ceiling: Priority,
    /// The limits of the owners. An owner that has no limits is omitted.
    pub tenants: Tenants,
    /// The limits for each of the caller's sessions (runs of an AI agent), if any are set.
    pub session: Option<SessionTerms>,
    /// The groups of API routes, such as chat or embeddings, that the caller can use.
    pub scopes: Scopes,
    /// The role of the key's user in the admin API, or `None` if the key has no user.
    pub role: Option<Role>,
    /// The time at which the key expires, in microseconds since the Unix epoch, or `None` if it never expires.
    pub expires_at: Option<u64>,
    /// The maximum number of tokens per request. Set only if the key could not be verified during a key store outage
    /// and is served under the strict `fail_open` limits.
    pub request_tokens_max: Option<u64>,
    /// The name of the degraded mode that was used to authenticate the caller during a key store outage, e.g.
    /// `identity_snapshot`. `None` in normal operation.
    pub degraded: Option<&'static str>,
    /// The marketplace's signed authorization (pass) for the request, if the caller is another gateway that buys
    /// capacity through the marketplace.
    pub pass: Option<Arc<Pass>>,
    /// The caller's per-model quotas, region and IP restrictions, and user and team names, which only some callers
    /// have.
    pub details: CallerDetails,
}

/// The caller's restrictions that must be evaluated for each request, such as per-model quotas, regions and IP
/// allow-lists. Also contains the user and team names for error messages.
#[derive(Clone, Debug, Default)]
pub struct CallerDetails {
    pub(crate) user_name: Option<Arc<str>>,
    pub(crate) team_name: Option<Arc<str>>,
    /// The teams above the key's team with their names, starting with its parent.
    pub(crate) ancestors: Vec<(Scope, Arc<str>)>,
    /// The per-model quotas of the key, its user and its team.
    pub(crate) model_quotas: Vec<(ModelPatterns, TenantLimits)>,
    /// The regions in which requests must be processed, or `None` if the key's team has no region restriction.
    pub(crate) regions: Option<Arc<[String]>>,
    /// The IP allow-lists of the key, its team and their profiles. A request's address must be allowed by every list.
    pub(crate) allowed_ips: Vec<AllowedIps>,
    /// The model lists of the key, its team and that team's ancestors. Empty lists are omitted.
    pub(crate) model_lists: Vec<ModelPatterns>,
    /// The policy from which this caller was built. See [`Caller::policy`].
    pub(crate) policy: Option<Arc<Policy>>,
    /// The profiles through which the caller can have MCP grants.
    pub(crate) mcp_profiles: Vec<String>,
    /// Whether a team lead can know the key's secret.
    pub(crate) is_secret_shared: bool,
    /// See [`Policy::lacks_access`].
    pub(crate) lacks_access: bool,
}

impl CallerDetails {
    /// Returns the restrictions of a caller that can use only `model`.
    pub fn for_model(model: &str) -> Self {
        Self { model_lists: vec![ModelPatterns::new([model])], ..Self::default() }
    }
}

impl Caller {
    /// Returns the ID of the API key.
    pub fn key_id(&self) -> KeyId {
        self.owners.key()
    }

    /// Returns whether the caller can call models and tools at all.
    pub fn has_access(&self) -> bool {
        !self.details.lacks_access
    }

    /// Returns the user who owns the key.
    pub fn user(&self) -> Option<UserId> {
        self.owners.find(ScopeKind::User)?.scope.user()
    }

    /// Returns the team that the key belongs to.
    pub fn team(&self) -> Option<TeamId> {
        self.owners.find(ScopeKind::Team)?.scope.team()
    }

    /// Returns the teams above the key's team, starting with its parent.
    pub fn ancestors(&self) -> [Option<TeamId>; ANCESTORS_MAX] {
        std::array::from_fn(|level| self.details.ancestors.get(level)?.0.team())
    }

    /// Returns the teams of [`Self::ancestors`] with their names.
    pub fn ancestor_names(&self) -> &[(Scope, Arc<str>)] {
        &self.details.ancestors
    }

    /// Returns the name of the caller's user, if this node knows it.
    pub fn user_name(&self) -> Option<&str> {
        self.details.user_name.as_deref()
    }

    /// Returns the name of the caller's team, if this node knows it.
    pub fn team_name(&self) -> Option<&str> {
        self.details.team_name.as_deref()
    }

    /// Returns the limits that apply to a request: the caller's general limits, plus any per-model quotas that match
    /// one of `names`, the names of the requested model.
    pub fn limits_for_model(&self, names: &[&str]) -> Tenants {
        let groups =
            self.details.model_quotas.iter().filter(|(models, _)| names.iter().any(|name| models.allows(name)));
        let mut more = groups.map(|(_, limits)| limits).peekable();
        match more.peek() {
            None => self.tenants.clone(),
            Some(_) => self.tenants.iter().chain(more).copied().collect(),
        }
    }

    /// Returns the model lists that restrict the caller. A model must be allowed by every list.
    pub fn model_lists(&self) -> impl Iterator<Item = &ModelPatterns> {
        self.details.model_lists.iter()
    }

    /// Returns the caller's per-model quotas.
    pub fn model_quota_limits(&self) -> impl Iterator<Item = &TenantLimits> {
        self.details.model_quotas.iter().map(|(_, limits)| limits)
    }

    /// Returns the user whose MCP grants and personal tokens the caller can use. A key whose secret a team lead can
    /// know has no such user, because the lead could otherwise act as any member.
    pub fn mcp_user(&self) -> Option<UserId> {
        self.user().filter(|_| !self.details.is_secret_shared)
    }

    /// Returns whether the key has a user, but cannot act as that user because a team lead can know its secret.
    pub fn is_secret_shared(&self) -> bool {
        self.user().is_some() && self.details.is_secret_shared
    }

    /// Returns the profiles whose MCP grants apply to the caller.
    pub fn mcp_profiles(&self) -> &[String] {
        &self.details.mcp_profiles
    }

    /// Returns the policy from which this caller was built. It is kept only for keys whose requests can select an end
    /// user or a team to bill, because a new `Caller` must then be built for that user or team.
    pub fn policy(&self) -> Option<&Policy> {
        self.details.policy.as_deref()
    }

    /// Returns whether a budget applies to any of the caller's requests.
    pub fn has_budget(&self) -> bool {
        let mut quotas = self.tenants.iter().chain(self.model_quota_limits()).flat_map(|tenant| tenant.quotas.iter());
        quotas.any(|(kind, _)| kind.is_budget()) || self.session.is_some_and(|terms| terms.cost_nano_usd.is_some())
    }

    /// Returns the regions in which the caller's requests must stay, if its team is restricted.
    pub fn regions(&self) -> Option<&Arc<[String]>> {
        self.details.regions.as_ref()
    }

    /// Returns the IP allow-lists that restrict the caller. An address must be allowed by every list.
    pub fn address_lists(&self) -> &[AllowedIps] {
        &self.details.allowed_ips
    }

    /// Returns whether the IP address `client` is allowed by all of the caller's IP allow-lists. An unknown address
    /// (`None`) is allowed only if there are no restrictions.
    pub fn allows_address(&self, client: Option<IpAddr>) -> bool {
        self.details.allowed_ips.iter().all(|list| list.allows(client))
    }

    /// Returns where the gateway reads the end user's identity in this key's requests: the name of a header, or `user`
    /// for the `user` field of the body. Returns `None` if the key does not identify end users.
    pub fn end_user_source(&self) -> Option<&str> {
        Some(&self.policy()?.end_users.as_ref()?.source)
    }
}
