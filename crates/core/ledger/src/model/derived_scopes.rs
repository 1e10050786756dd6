//! Scopes whose IDs are computed from other values, such as an end user's hash, so that all nodes get the same ID
//! without coordination.
//!
//! The last six bytes of a derived ID identify its type. All other IDs are random, and have a chance of about 1 in
//! 10^14 of ending in the same bytes.

use super::{Scope, ScopeKind};

const MODELS_TAG: &[u8; 6] = b"/model";
const END_USER_TAG: &[u8; 6] = b"/named";
const MCP_SERVER_TAG: &[u8; 6] = b"/mcpsv";
const MCP_TOOL_TAG: &[u8; 6] = b"/mcptl";
/// The number of leading bytes of a per-model scope's ID that are copied from the ID of its owner, which is a key, user
/// or team. A per-model scope counts the owner's usage of a specific set of models.
const OWNER_BYTES: usize = 7;

impl Scope {
    /// Returns the scope that counts this key's, user's or team's usage of the set of models identified by `digest`.
    #[must_use]
    pub fn for_models(self, digest: [u8; 3]) -> Self {
        let mut id = self.id;
        id[OWNER_BYTES..10].copy_from_slice(&digest);
        id[10..].copy_from_slice(MODELS_TAG);
        Self { id, ..self }
    }

    /// Returns whether this is a per-model scope, which counts the usage of a specific set of models by one key, user
    /// or team.
    pub fn is_per_model(self) -> bool {
        self.id.ends_with(MODELS_TAG)
    }

    /// Returns the lowest and the highest ID that the owner of this per-model scope can have. The owner is a key, user
    /// or team, and its exact ID is unknown because the scope stores only the first bytes of it.
    pub fn owner_id_range(self) -> [[u8; 16]; 2] {
        [0, 0xff].map(|rest| std::array::from_fn(|at| if at < OWNER_BYTES { self.id[at] } else { rest }))
    }

    /// Returns whether `limit` is this key, user or team, or one of its per-model scopes.
    pub fn owns(self, limit: Self) -> bool {
        let [first, last] = if limit.is_per_model() { limit.owner_id_range() } else { [limit.id; 2] };
        self.kind == limit.kind && (first..=last).contains(&self.id)
    }

    /// Returns the scope that tracks the limits of one end user, a person whom the client identifies in its requests.
    /// `digest` is the hash that identifies the end user.
    pub fn end_user(digest: [u8; 10]) -> Self {
        let mut id = [0; 16];
        id[..10].copy_from_slice(&digest);
        id[10..].copy_from_slice(END_USER_TAG);
        Self { kind: ScopeKind::User, id }
    }

    /// Returns whether this scope belongs to an end user, a person whom the client identifies in its requests, rather
    /// than to a gateway user account.
    pub fn is_end_user(self) -> bool {
        self.id.ends_with(END_USER_TAG)
    }

    /// Returns the scope that tracks the quotas of the MCP server that `digest` identifies.
    pub fn mcp_server(digest: [u8; 10]) -> Self {
        Self::tagged_team(digest, *MCP_SERVER_TAG)
    }

    /// Returns the scope that tracks the limits of the MCP tool that `digest` identifies.
    pub fn mcp_tool(digest: [u8; 10]) -> Self {
        Self::tagged_team(digest, *MCP_TOOL_TAG)
    }

    fn tagged_team(digest: [u8; 10], tag: [u8; 6]) -> Self {
        let mut id = [0; 16];
        id[..10].copy_from_slice(&digest);
        id[10..].copy_from_slice(&tag);
        Self { kind: ScopeKind::Team, id }
    }

    /// Returns whether this scope tracks the limits of an MCP server or of one of its tools. Such a scope has the kind
    /// of a team, but all callers share it.
    pub fn is_mcp(self) -> bool {
        self.kind == ScopeKind::Team && self.id.ends_with(MCP_SERVER_TAG) || self.is_mcp_tool()
    }

    /// Returns whether this scope tracks the limits of one MCP tool.
    pub fn is_mcp_tool(self) -> bool {
        self.kind == ScopeKind::Team && self.id.ends_with(MCP_TOOL_TAG)
    }
}
