//! Decides which tools of an MCP server a caller can use, and with which personal token.

use ledger::model::UserId;
use mcp_client::PersonalToken;
use std::collections::{BTreeSet, HashMap};
use store::identity::Caller;
use store::mcp_subject::McpSubject;

/// The tool name that grants the whole server.
const WHOLE_SERVER: &str = "*";

/// The granted tools of one server, by subject.
#[derive(Debug, Default)]
pub struct Grants(HashMap<McpSubject, BTreeSet<String>>);

impl FromIterator<(McpSubject, String)> for Grants {
    fn from_iter<I: IntoIterator<Item = (McpSubject, String)>>(rows: I) -> Self {
        let mut grants = Self::default();
        for (subject, tool) in rows {
            grants.0.entry(subject).or_default().insert(tool);
        }
        grants
    }
}

impl Grants {
    /// Returns the grants of `caller`, regardless of the server's region.
    pub fn access(&self, caller: &Caller) -> McpAccess<'_> {
        McpAccess(McpSubject::for_caller(caller).filter_map(|subject| self.0.get(&subject)).collect())
    }

    /// Returns the tools that are granted directly to `subject`.
    pub fn tools(&self, subject: &McpSubject) -> Option<&BTreeSet<String>> {
        self.0.get(subject)
    }

    /// Returns each subject with its tools, in no particular order.
    pub fn iter(&self) -> impl Iterator<Item = (&McpSubject, &BTreeSet<String>)> {
        self.0.iter()
    }
}

/// The union of the grants that apply to one caller.
#[derive(Debug, Default)]
pub struct McpAccess<'a>(Vec<&'a BTreeSet<String>>);

impl McpAccess<'_> {
    /// Returns whether the caller has no grant for the server.
    pub fn is_none(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns whether the caller can use all of the server's tools, prompts and resources.
    pub fn is_whole_server(&self) -> bool {
        self.0.iter().any(|tools| tools.contains(WHOLE_SERVER))
    }

    /// Returns whether the caller can use the tool that has the name `tool` at its server.
    pub fn allows(&self, tool: &str) -> bool {
        self.is_whole_server() || self.0.iter().any(|tools| tools.contains(tool))
    }
}

/// The reason that a server cannot be called on behalf of a caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CredentialError {
    #[error("This MCP server requires your personal token, and you have not stored one.")]
    MissingToken,
    #[error(
        "This MCP server requires a personal token, but your API key does not belong to a user. Use a personal API key."
    )]
    NoUser,
    #[error(
        "This API key does not get its user's MCP grants or personal tokens, because a team lead or an earlier gateway \
         version issued it. Sign in and create a personal key, or ask an admin to run `gateway key rotate NAME \
         --overlap 0s`."
    )]
    SharedSecret,
    #[error("The gateway's credentials for this MCP server are missing. Ask an admin to run `gateway doctor`.")]
    MissingSecret,
}

impl CredentialError {
    /// Returns the user whose personal tokens `caller` can store and use.
    ///
    /// # Errors
    /// Returns the reason that the caller cannot use personal tokens.
    pub fn check_user(caller: &Caller) -> Result<UserId, Self> {
        caller.mcp_user().ok_or(if caller.user().is_some() { Self::SharedSecret } else { Self::NoUser })
    }
}

/// The decrypted personal tokens for one server.
pub struct PersonalTokens {
    /// Whether users connect with OAuth instead of pasting a token.
    pub uses_oauth: bool,
    pub values: HashMap<UserId, PersonalToken>,
}

impl PersonalTokens {
    pub(super) fn token_for(&self, caller: &Caller) -> Result<PersonalToken, CredentialError> {
        self.values.get(&CredentialError::check_user(caller)?).cloned().ok_or(CredentialError::MissingToken)
    }
}
