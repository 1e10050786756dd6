//! `gateway mcp`: manages MCP servers, access to their tools, and personal tokens.

mod client_file;
mod display;
mod import;
mod settings;

use super::Context;
use super::client::{Client, Endpoints};
use super::failure::Failure;
use super::output::{Output, text_cell};
use super::scope::ScopeArgs;
use super::target::read_secret;
use admin_api::Request;
use admin_api::mcp::connections;
use admin_api::mcp::grants::{self, GrantMcpAccessRequest, RevokeMcpAccessRequest};
use admin_api::mcp::servers::{self, AcceptMcpChangesRequest, McpServerDetails};
use admin_api::mcp::tokens::{self, SetMcpTokenRequest};
use clap::Subcommand;
use settings::{CreateArgs, UpdateArgs};
use std::path::PathBuf;
use std::time::Duration;

/// The minimum timeout of a request that tests a server.
const TEST_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug, Subcommand)]
pub(super) enum McpCommand {
    /// Test and add an MCP server. No caller can use it until you run `gateway mcp grant`.
    #[command(after_help = "Examples:\n  \
                            gateway mcp create docs --url https://docs.example.com/mcp\n  \
                            gateway mcp create search --url https://search.example.com/mcp --header Authorization")]
    Create(Box<CreateArgs>),
    /// Test and add the servers in a client's configuration file. Exits with code 3 if any cannot be added.
    ///
    /// Reads the files of Claude Code, Claude Desktop, Cursor and VS Code. Variables such as ${TOKEN} are replaced with
    /// their values after you confirm which variable goes to which host. A script must pass --confirm instead of --yes.
    /// Existing servers are not changed.
    #[command(after_help = "Examples:\n  \
                            gateway mcp import .mcp.json\n  \
                            gateway mcp import .mcp.json --confirm WIKI_TOKEN@wiki.example.com")]
    Import {
        /// Configuration file, e.g. mcp.json.
        file: PathBuf,
        /// Add the servers without testing them.
        #[arg(long)]
        skip_test: bool,
    },
    /// Change an MCP server's settings, credentials, limits or prices. Only a root_admin can change its URL or
    /// credentials.
    #[command(after_help = "Examples:\n  \
                            gateway mcp update search --rpm 600\n  \
                            gateway mcp update search --tool deep_search --price-usd 0.05")]
    Update(Box<UpdateArgs>),
    /// Delete an MCP server with its grants and personal tokens.
    Delete {
        /// Name of the server.
        name: String,
    },
    /// List MCP servers and their status.
    List,
    /// List the clients and servers that each user has connected.
    Connections,
    /// Show an MCP server's settings, tools and grants.
    Show {
        /// Name of the server.
        name: String,
    },
    /// Connect to an MCP server and read its tool definitions, without calling a tool. Exits with code 3 on failure.
    Test {
        /// Name of the server.
        name: String,
    },
    /// Review an MCP server's new and changed tool definitions, and make them available to callers.
    Accept {
        /// Name of the server.
        name: String,
        /// Tool to accept. Can be repeated. By default, all changes are accepted.
        #[arg(long = "tool", value_name = "TOOL")]
        tools: Vec<String>,
        /// Digest of definitions that you reviewed with `gateway mcp show`. The command then accepts exactly these
        /// definitions, without a prompt.
        #[arg(long)]
        digest: Option<String>,
    },
    /// Allow an API key, user, team or profile to use an MCP server or some of its tools.
    #[command(after_help = "Examples:\n  \
                            gateway mcp grant docs --team search\n  \
                            gateway mcp grant github --key ci --tool get_issue --tool list_issues")]
    ///
    /// To grant access to everyone with a limit profile, use profile:NAME as the scope.
    Grant {
        /// Name of the server.
        name: String,
        #[command(flatten)]
        subject: ScopeArgs<true>,
        /// Tool to grant. Can be repeated. By default, all tools, prompts and resources are granted.
        #[arg(long = "tool", value_name = "TOOL")]
        tools: Vec<String>,
        /// Revoke the recipient's access to the server's other tools.
        #[arg(long, requires = "tools")]
        replace: bool,
    },
    /// Revoke access to an MCP server or some of its tools.
    Revoke {
        /// Name of the server.
        name: String,
        #[command(flatten)]
        subject: ScopeArgs<true>,
        /// Tool to revoke. Can be repeated. By default, the whole grant is revoked.
        #[arg(long = "tool", value_name = "TOOL")]
        tools: Vec<String>,
    },
    /// Manage the personal tokens with which you call MCP servers as yourself.
    Token {
        /// Your API key, which can only list servers. We recommend using the environment variable instead of this
        /// option. Storing or deleting a token uses your `gateway login` session.
        #[arg(long, global = true, env = "TOKLIGENCE_API_KEY", hide_env_values = true, value_name = "KEY")]
        api_key: Option<String>,
        #[command(subcommand)]
        run: TokenCommand,
    },
}

#[derive(Debug, Subcommand)]
pub(super) enum TokenCommand {
    /// List the MCP servers that you can use, and whether they have your token.
    List,
    /// Store your token for an MCP server. Reads the token from standard input, unless you specify a file.
    Set {
        /// Name of the server.
        name: String,
        /// File that contains the token.
        #[arg(long, value_name = "PATH")]
        token_file: Option<PathBuf>,
    },
    /// Delete your token for an MCP server.
    Delete {
        /// Name of the server.
        name: String,
    },
}

impl McpCommand {
    pub(super) async fn run(self, context: &Context, endpoints: Endpoints) -> Result<(), Failure> {
        let Context { client, output, .. } = context;
        match self {
            Self::Create(args) => {
                let request = servers::CREATE.with_body(&args.into_request()?);
                output.progress("Adding the MCP server...")?;
                change(context, request, display::render_created).await
            }
            Self::Import { file, skip_test } => import::run(context, &file, skip_test).await,
            Self::Update(args) => {
                let name = args.name.clone();
                let current = client.call(servers::GET.request().at(&name)).await?;
                let request = servers::UPDATE.with_body(&args.into_request(&current.server.settings)?).at(name);
                change(context, request, display::render_settings).await
            }
            Self::Delete { name } => {
                let warning =
                    format!("This deletes MCP server \"{name}\" with its grants, secrets and personal tokens");
                context.confirm(&warning, &name)?;
                let deletion = client.call(servers::DELETE.request().at(name)).await?;
                output.show(&deletion, |done| format!("Deleted MCP server \"{}\".", text_cell(done.name.as_str())))?;
                output.print_notes(&deletion.notes)
            }
            Self::List => {
                let list = client.call(servers::LIST.request()).await?;
                output.show(&list.json()["servers"], |_| display::render_list(&list.servers))
            }
            Self::Connections => {
                let list = client.call(connections::LIST.request()).await?;
                output.show(&list.json()["connections"], |_| display::render_connections(&list.connections))
            }
            Self::Show { name } => change(context, servers::GET.request().at(name), display::render_details).await,
            Self::Test { name } => test(context, &name).await,
            Self::Accept { name, tools, digest } => accept(context, &name, tools, digest).await,
            Self::Grant { name, subject, tools, replace } => {
                let request =
                    grants::GRANT.with_body(&GrantMcpAccessRequest { subject: subject.text(), tools, replace });
                change(context, request.at(name), display::render_grants).await
            }
            Self::Revoke { name, subject, tools } => {
                let request = grants::REVOKE.with_body(&RevokeMcpAccessRequest { subject: subject.text(), tools });
                change(context, request.at(name), display::render_grants).await
            }
            Self::Token { api_key, run } => {
                let message = "You are not signed in. Run `gateway login`, or use the console's MCP servers page.";
                let session = super::login::stored_key(&endpoints);
                let key = if matches!(run, TokenCommand::List) { api_key.or(session) } else { session.or(api_key) };
                let key = key.ok_or_else(|| Failure::NotAllowed(message.to_owned()))?;
                run.run(&Client::new(endpoints, Some(key), client.timeout())?, output).await
            }
        }
    }
}

/// Sends a request, and prints the resulting server with `render`.
async fn change(
    context: &Context,
    request: Request<McpServerDetails>,
    render: fn(&McpServerDetails) -> String,
) -> Result<(), Failure> {
    let details = context.client.with_min_timeout(TEST_TIMEOUT).call(request).await?;
    context.output.show(&details, |details| render(details))?;
    context.output.print_notes(&details.notes)
}

async fn test(context: &Context, name: &str) -> Result<(), Failure> {
    context.output.progress(&format!("Connecting to MCP server \"{name}\"..."))?;
    let details = context.client.with_min_timeout(TEST_TIMEOUT).call(servers::TEST.request().at(name)).await?;
    let is_untested = details.server.status == "unchecked" && details.server.settings.user_oauth().is_some();
    let error = details.server.error.as_deref().or(is_untested.then_some("no user is connected")).map(text_cell);
    if error.is_none() || !context.output.is_table() {
        context.output.show(&details, |details| display::render_test(details))?;
    }
    context.output.print_notes(&details.notes)?;
    error.map_or(Ok(()), |error| Err(Failure::Unhealthy(format!("MCP server \"{name}\" failed the test: {error}."))))
}

async fn accept(context: &Context, name: &str, tools: Vec<String>, digest: Option<String>) -> Result<(), Failure> {
    let digest = match digest {
        Some(digest) => digest,
        None => {
            let details = context.client.call(servers::GET.request().at(name)).await?;
            let changes = display::render_changes(&details, &tools);
            if changes.is_empty() && tools.is_empty() {
                return context.output.show(&details, |_| format!("MCP server \"{name}\" has no changes to accept."));
            }
            if !changes.is_empty() {
                context.output.progress(&format!("{changes}\n"))?;
                context.confirm("Models will read these definitions as instructions", name)?;
            }
            details.digest.clone()
        }
    };
    let request = servers::ACCEPT.with_body(&AcceptMcpChangesRequest { digest, tools });
    change(context, request.at(name), display::render_tool_count).await
}

impl TokenCommand {
    async fn run(self, client: &Client, output: &Output) -> Result<(), Failure> {
        let (request, result) = match self {
            Self::List => {
                let list = client.call(tokens::LIST.request()).await?;
                output.show(&list.json()["servers"], |_| display::render_own(&list.servers))?;
                let mut notes: Vec<String> = list.servers.iter().flat_map(|server| server.notes.clone()).collect();
                notes.dedup();
                return output.print_notes(&notes);
            }
            Self::Set { name, token_file } => {
                let token = read_secret(token_file.as_deref(), &format!("Your token for \"{name}\""), "token")?;
                (tokens::SET.with_body(&SetMcpTokenRequest { token }).at(name), "Stored")
            }
            Self::Delete { name } => (tokens::DELETE.request().at(name), "Deleted"),
        };
        let server = client.with_min_timeout(TEST_TIMEOUT).call(request).await?;
        let name = text_cell(server.name.as_str());
        output.show(&server, |_| format!("{result} your token for MCP server \"{name}\"."))?;
        output.print_notes(&server.notes)
    }
}
