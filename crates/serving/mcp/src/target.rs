//! Finds the server and the tool that a request addresses, and checks that the caller can use them.

use crate::client_request::ClientRequest;
use crate::failure::{Problem, UpstreamFailure};
use crate::guardrails::Guardrails;
use engine::error::truncate_input;
use engine::mcp::servers::{CredentialError, McpServer, McpSnapshot, McpTool};
use engine::routing::destinations::AllowedDestination;
use mcp_client::{Context, Failure};
use mcp_protocol::Revision;
use std::sync::Arc;

/// A server, and possibly one of its tools, that the caller has been granted.
#[derive(Clone, Copy)]
pub(crate) struct Target<'a> {
    pub(crate) server: &'a Arc<McpServer>,
    /// The tool, or `None` for prompts and resources.
    pub(crate) tool: Option<&'a McpTool>,
}

/// Returns the server `name` if the caller has any grant for it. Other callers cannot tell whether the server exists.
pub(crate) fn find_server<'a>(
    all: &'a McpSnapshot,
    client: &ClientRequest,
    name: &str,
) -> Result<&'a Arc<McpServer>, Problem> {
    let server = all.server(name).filter(|server| !server.grants.access(&client.caller).is_none()).ok_or_else(|| {
        let message = format!(
            "MCP server \"{}\" does not exist, or you do not have access to it. Check the URL, or ask an administrator \
             to grant you access.{}",
            truncate_input(name),
            shared_secret_hint(client)
        );
        Problem { status: 404, code: "not_found", message }
    })?;
    allow(server, client).map(|_| server)
}

/// Checks that `server`, which the caller has been granted, is in the caller's regions.
fn allow<'a>(server: &'a McpServer, client: &ClientRequest) -> Result<AllowedDestination<&'a McpServer>, Problem> {
    server.allow(&client.caller).map_err(|_| {
        let name = &server.name;
        let place = match server.location.region() {
            "" => "states no region".to_owned(),
            region => format!("is in region {region}"),
        };
        let message = format!(
            "MCP server \"{name}\" {place}, and your team is restricted to other regions. Do not retry. If the server \
             runs in your team's regions, ask an administrator to run `gateway mcp update {name} --region REGION`."
        );
        Problem { status: 403, code: "region_not_allowed", message }
    })
}

impl<'a> Target<'a> {
    /// Finds the tool `name` on the endpoint of the server `server_name`, or on `/mcp` if there is no server.
    pub(crate) fn for_tool(
        all: &'a McpSnapshot,
        client: &ClientRequest,
        server_name: Option<&str>,
        name: &str,
    ) -> Result<Self, Problem> {
        let found = match server_name {
            Some(server_name) => {
                let server = find_server(all, client, server_name)?;
                server.tool(name).map(|tool| (server, tool))
            }
            None => all.resolve(name),
        };
        match found.filter(|(server, tool)| server.grants.access(&client.caller).allows(tool.name())) {
            Some((server, tool)) => allow(server, client).map(|_| Self { server, tool: Some(tool) }),
            None => Err(unavailable_tool(all, client, server_name, name)),
        }
    }

    /// Finds the server `name` for a request about its prompts or resources, which needs a grant for the whole server.
    pub(crate) fn for_server(all: &'a McpSnapshot, client: &ClientRequest, name: &str) -> Result<Self, Problem> {
        let server = find_server(all, client, name)?;
        if server.access(&client.caller).is_whole_server() {
            return Ok(Self { server, tool: None });
        }
        let message = format!(
            "You have access only to individual tools of MCP server \"{name}\". To use its prompts and resources, ask \
             an administrator to grant you the whole server."
        );
        Err(Problem { status: 403, code: "tool_not_allowed", message })
    }

    /// Returns the connection to the server, and the caller's credentials and session for it. `run` is the ID of the
    /// agent's session, if the request has one.
    pub(crate) fn connect(
        &self,
        client: &ClientRequest,
        revision: Revision,
        run: Option<[u8; 16]>,
    ) -> Result<(&'a Arc<mcp_client::Server>, Context), Problem> {
        let problem = |error| self.credential_problem(client, error);
        let upstream = allow(self.server, client)?.upstream().map_err(problem)?;
        let mut context = Context::new(client.upstream_caller(run), revision, self.server.timeout);
        context.account = client.caller.key_id().0;
        context.personal_token = self.server.personal_token(&client.caller).map_err(problem)?;
        if self.server.is_stateful {
            context.session_store = Some(client.node.sessions.clone());
        }
        if let Some(session) = &client.session {
            context.capabilities = session.capabilities.clone();
        }
        Ok((upstream, context))
    }

    /// Adds the details that the client needs to `failure`.
    pub(crate) fn failure(&self, client: &ClientRequest, failure: Failure) -> UpstreamFailure {
        let token_page = self.server.personal_tokens.as_ref().map(|_| self.token_page(client));
        let shows_server_text = Guardrails::find(client, "").is_ok_and(|guardrails| guardrails.is_empty());
        UpstreamFailure {
            server: self.server.name.clone(),
            failure,
            token_page,
            uses_oauth: self.server.uses_oauth(),
            shows_server_text,
        }
    }

    fn token_page(&self, client: &ClientRequest) -> String {
        format!("{}{}", client.node.metadata.base_url(&client.head), self.server.token_page())
    }

    fn credential_problem(&self, client: &ClientRequest, error: CredentialError) -> Problem {
        let name = &self.server.name;
        let (status, code, message) = match error {
            CredentialError::MissingToken if self.server.uses_oauth() => {
                let message = format!(
                    "Your account is not connected to MCP server \"{name}\". Connect it at {} and try again.",
                    self.token_page(client)
                );
                (403, "personal_token_required", message)
            }
            CredentialError::MissingToken => {
                let message = format!(
                    "MCP server \"{name}\" requires your personal token, and you have not stored one. Store it at {} \
                     or with `gateway mcp token set {name}`, and then try again.",
                    self.token_page(client)
                );
                (403, "personal_token_required", message)
            }
            CredentialError::MissingSecret => (502, "upstream_key_refused", error.to_string()),
            _ => (403, "personal_token_required", error.to_string()),
        };
        Problem { status, code, message }
    }
}

/// Returns the sentences that explain why the grants of the key's user do not apply, or an empty string if they do.
fn shared_secret_hint(client: &ClientRequest) -> String {
    if client.caller.is_secret_shared() { format!(" {}", CredentialError::SharedSecret) } else { String::new() }
}

/// Explains why a tool cannot be called. Only a caller with a grant learns that the tool is waiting for review.
fn unavailable_tool(all: &McpSnapshot, client: &ClientRequest, server_name: Option<&str>, name: &str) -> Problem {
    let is_pending = |server: &Arc<McpServer>| {
        let access = server.access(&client.caller);
        match server_name {
            Some(server_name) => *server.name == *server_name && server.is_pending(name) && access.allows(name),
            None if access.is_none() || !name.starts_with(&*server.name) => false,
            None => {
                let has_name = |tool: &&String| mcp_protocol::aggregate_name(&server.name, tool) == name;
                server.pending.iter().find(has_name).is_some_and(|tool| access.allows(tool))
            }
        }
    };
    let name = truncate_input(name);
    if all.servers().any(is_pending) {
        let message = format!(
            "Tool \"{name}\" is unavailable because its definition is new or has changed. Do not retry until an \
             administrator has accepted the definition."
        );
        return Problem { status: 403, code: "tool_not_accepted", message };
    }
    let message = format!(
        "Tool \"{name}\" does not exist, or you do not have access to it. Do not retry. Use a tool from the current \
         list, or ask an administrator to grant you access.{}",
        shared_secret_hint(client)
    );
    Problem { status: 403, code: "tool_not_allowed", message }
}
