//! Parses and decrypts a stored MCP server, and builds the view that requests use.

use super::catalog::{Catalog, Comparison};
use super::connection::{Connection, OAuthServer};
use super::definition::Definition;
use super::limits;
use super::secrets::ServerCipher;
use crate::alerting::SecretCipher;
use engine::App;
use engine::mcp::servers::{McpServer, McpTool, PersonalTokens};
use ledger::model::UserId;
use mcp_client::{PersonalToken, Server};
use mcp_protocol::{Tool, aggregate_name};
use std::sync::Arc;
use store::mcp::{StoredMcpServer, StoredMcpToken};

/// An MCP server as this node has loaded it.
pub(crate) struct ServerEntry {
    pub(crate) stored: StoredMcpServer,
    pub(crate) definition: Definition,
    /// The catalogs, or `None` before the first successful check.
    pub(crate) comparison: Option<Comparison>,
    /// The reason that this node cannot connect to the server, as a clause.
    pub(crate) secret_error: Option<String>,
    pub(crate) server: Arc<McpServer>,
    /// The connection for checks and sign-ins, or `None` if there is a `secret_error`.
    pub(crate) client: Option<Arc<Server>>,
    /// The number of encryption keys that this node had. A key that arrives later can make more secrets readable.
    pub(super) key_count: usize,
}

impl ServerEntry {
    /// Builds the entry for `stored`. `previous` is the entry that it replaces.
    ///
    /// # Errors
    /// Returns an error if the settings or catalogs are corrupt or come from a later release.
    pub(super) fn new(
        app: &App,
        stored: StoredMcpServer,
        key: &SecretCipher,
        previous: Option<&Self>,
    ) -> Result<Self, Box<dyn std::error::Error + Send + Sync>> {
        let key_count = gateway_config::encryption::key_count();
        let id = stored.definition.id;
        let name = stored.definition.name.as_str();
        let mut definition =
            Definition { settings: serde_json::from_str(&stored.definition.settings)?, ..Definition::default() };
        let cipher = ServerCipher::new(key, id, &definition.origin());
        let previous = previous.filter(|previous| previous.server.id == id);
        // During a key rotation, another node may have re-encrypted the secrets with a key that this node lacks.
        let unchanged = previous.filter(|known| known.server.settings_version == stored.definition.settings_version);
        let known = unchanged.filter(|known| known.secret_error.is_none()).map(|known| &known.definition.secrets);
        let secrets = cipher.decrypt_secrets(&stored.definition.secrets).or_else(|| known.cloned());
        let is_readable = secrets.is_some();
        definition.secrets = secrets.unwrap_or_default();
        let secret_error = definition.missing_secret().map(|missing| match is_readable {
            true => missing,
            false => "its secrets were encrypted with a key that this node does not have".to_owned(),
        });
        let settings = definition.client_settings(name);
        // A client contains this node's upstream sessions and access token.
        let client = previous.and_then(|known| known.client.clone());
        let client = match client.filter(|client| *client.settings() == settings) {
            Some(client) => client,
            None => Arc::new(Server::new(settings)?),
        };
        let parse = |text: &Option<String>| text.as_deref().map(serde_json::from_str::<Catalog>).transpose();
        let catalogs = parse(&stored.accepted)?.zip(parse(&stored.latest)?);
        // 0.3.0 stores everything that the server sent to a user.
        let shared = |catalog: Catalog| if definition.is_checked_as_user() { catalog.anonymize(name) } else { catalog };
        let comparison = catalogs.map(|(accepted, latest)| Comparison::new(shared(accepted), shared(latest)));
        let tool =
            |tool: &Tool| McpTool { qualified_name: aggregate_name(name, tool.name()), definition: tool.clone() };
        let tool_limits = definition.settings.tool_limits.iter();
        let tool_limits = tool_limits.map(|(tool, set)| limits::parse(Some(set)).map(|set| (tool.clone(), set)));
        let server = McpServer {
            id,
            name: name.into(),
            version: stored.version,
            settings_version: stored.definition.settings_version,
            timeout: definition.timeout(),
            is_stateful: definition.settings.stateful == Some(true),
            limits: limits::parse(definition.settings.limits.as_ref())?,
            tool_limits: tool_limits.collect::<Result<_, _>>()?,
            description: comparison.as_ref().map(Comparison::description),
            tools: comparison.iter().flat_map(Comparison::usable_tools).map(tool).collect(),
            pending: comparison.iter().flat_map(Comparison::pending_tools).cloned().collect(),
            grants: stored.grants.iter().cloned().collect(),
            personal_tokens: personal_tokens(app, &definition, &stored, &client, &cipher, unchanged),
            location: gateway_config::Location::from_label(definition.settings.region.as_deref().unwrap_or_default()),
            connection: secret_error.is_none().then(|| client.clone().into()),
            confirmation: engine::routing::confirmation::Confirmation::default(),
        };
        let client = secret_error.is_none().then_some(client);
        Ok(Self { stored, definition, comparison, secret_error, server: Arc::new(server), client, key_count })
    }

    pub(crate) fn name(&self) -> &str {
        &self.server.name
    }

    pub(crate) fn cipher(&self, key: &SecretCipher) -> ServerCipher {
        ServerCipher::new(key, self.server.id, &self.definition.origin())
    }

    /// Returns the time at which `user` stored a token, if this node can use the token.
    pub(crate) fn token_stored_at(&self, user: UserId) -> Option<u64> {
        self.server.personal_tokens.as_ref()?.values.get(&user)?;
        self.stored_token(user).map(|token| token.stored_at)
    }

    pub(crate) fn stored_token(&self, user: UserId) -> Option<&StoredMcpToken> {
        let index = self.stored.tokens.binary_search_by_key(&user, |token| token.user).ok()?;
        Some(&self.stored.tokens[index])
    }
}

fn personal_tokens(
    app: &App,
    definition: &Definition,
    stored: &StoredMcpServer,
    upstream: &Arc<Server>,
    cipher: &ServerCipher,
    previous: Option<&ServerEntry>,
) -> Option<PersonalTokens> {
    let oauth = definition.settings.personal_token.value()?.oauth.as_ref().map(|_| {
        Arc::new(OAuthServer {
            identity: app.identity.clone(),
            jobs: app.jobs().clone(),
            client: app.client.mcp.clone(),
            upstream: upstream.clone(),
            definition: stored.definition.clone(),
            cipher: cipher.clone(),
            client_secret: definition.secrets.client_secret.clone(),
        })
    });
    let value = |stored @ StoredMcpToken { user, token, stored_at }: &StoredMcpToken| {
        let value = match (previous.filter(|known| known.token_stored_at(*user) == Some(*stored_at)), &oauth) {
            (Some(known), _) => known.server.personal_tokens.as_ref()?.values.get(user)?.clone(),
            (None, Some(server)) => PersonalToken::Connection(Arc::new(Connection::new(server, stored)?)),
            (None, None) => definition.token_header(&cipher.decrypt_token(*user, token)?)?,
        };
        Some((*user, value))
    };
    Some(PersonalTokens { uses_oauth: oauth.is_some(), values: stored.tokens.iter().filter_map(value).collect() })
}
