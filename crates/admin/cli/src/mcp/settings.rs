//! The options of `gateway mcp create` and `gateway mcp update`.

use crate::failure::Failure;
use crate::limits::count_or_none;
use crate::target::read_secret;
use admin_api::mcp::servers::{CreateMcpServerRequest, McpSecrets, UpdateMcpServerRequest};
use admin_api::mcp::settings::{McpLimits, McpOAuthClient, McpPersonalTokenSettings, McpServerSettings, McpUserOAuth};
use admin_api::{Dollars, Patch};
use clap::Args;
use std::io::{IsTerminal, stdin};
use std::path::{Path, PathBuf};
use std::time::Duration;

const CREDENTIALS: &str = "Credentials";
const LIMITS: &str = "Limits and price (0 removes a limit)";

#[derive(Debug, Args)]
pub(crate) struct CreateArgs {
    /// Name of the server, with up to 24 lowercase letters, digits and hyphens, e.g. github.
    name: String,
    /// URL of the server's Streamable HTTP endpoint.
    #[arg(long)]
    url: String,
    #[command(flatten)]
    settings: SettingsArgs,
}

#[derive(Debug, Args)]
pub(crate) struct UpdateArgs {
    /// Name of the server.
    pub(super) name: String,
    /// URL of the server's Streamable HTTP endpoint. A new host deletes the stored secrets and personal tokens.
    #[arg(long)]
    url: Option<String>,
    /// Whether the server is hidden from all callers.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    disabled: Option<bool>,
    #[command(flatten)]
    settings: SettingsArgs,
    /// Static header to remove. Can be repeated.
    #[arg(long, value_name = "NAME", help_heading = CREDENTIALS)]
    remove_header: Vec<String>,
    /// Remove the OAuth client.
    #[arg(long, help_heading = CREDENTIALS)]
    #[arg(conflicts_with_all = ["client_id", "client_secret_file", "token_url", "scopes"])]
    no_oauth: bool,
    /// Stop using personal tokens, and delete all stored tokens.
    #[arg(long, help_heading = CREDENTIALS)]
    #[arg(conflicts_with_all = ["personal_tokens", "user_oauth", "token_header", "token_scheme", "token_help_url"])]
    no_personal_tokens: bool,
    /// Tool to which the limits and the price apply, instead of the whole server.
    #[arg(long, help_heading = LIMITS)]
    tool: Option<String>,
}

#[derive(Debug, Args)]
struct SettingsArgs {
    /// Description for users and admins.
    #[arg(long, value_name = "TEXT")]
    description: Option<String>,
    /// Region where the server runs: a cloud region such as us-east-1, or your own label such as eu. Teams that are
    /// restricted to regions can use only the servers in those regions. Pass an empty string to remove the region.
    #[arg(long)]
    region: Option<String>,
    /// Whether the server keeps state in its sessions, so that a caller must use one session through all nodes.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    stateful: Option<bool>,
    /// Timeout of a tool call, e.g. 30s. Defaults to 5m.
    #[arg(long, value_name = "DURATION", value_parser = crate::duration::parse)]
    call_timeout: Option<Duration>,
    /// Interval at which the gateway checks the server and its tool definitions, e.g. 5m. Defaults to 1m.
    #[arg(long, value_name = "DURATION", value_parser = crate::duration::parse)]
    check_interval: Option<Duration>,
    /// Internal networks that the server's OAuth metadata and token URL can point to, e.g. 10.0.0.0/8, or `none`.
    #[arg(long, value_name = "NETWORKS", value_delimiter = ',')]
    allowed_networks: Option<Vec<String>>,
    /// Save the URL and credentials without testing them.
    #[arg(long)]
    skip_test: bool,
    #[command(flatten)]
    credentials: CredentialArgs,
    #[command(flatten)]
    limits: LimitArgs,
}

#[derive(Debug, Args)]
#[command(next_help_heading = CREDENTIALS)]
struct CredentialArgs {
    /// Static header to send, e.g. Authorization. Reads its complete value from standard input. Can be repeated.
    #[arg(long, value_name = "NAME")]
    header: Vec<String>,
    /// Static header to send, with the file that contains its value. Can be repeated.
    #[arg(long, value_name = "NAME=PATH")]
    header_file: Vec<String>,
    /// OAuth client ID for the client credentials grant, or of a preregistered client for --user-oauth. The client
    /// credentials grant reads its secret from standard input, unless you specify --client-secret-file.
    #[arg(long, value_name = "ID")]
    client_id: Option<String>,
    /// File that contains the OAuth client secret.
    #[arg(long, value_name = "PATH")]
    client_secret_file: Option<PathBuf>,
    /// URL of the OAuth token endpoint. By default, it is read from the server's metadata.
    #[arg(long, value_name = "URL")]
    token_url: Option<String>,
    /// OAuth scopes to request, separated by commas. Without --token-url, defaults to those that the server advertises.
    #[arg(long, value_delimiter = ',')]
    scopes: Option<Vec<String>>,
    /// Have each user connect their own account at the server with OAuth.
    #[arg(long, conflicts_with_all = ["personal_tokens", "token_url", "token_header", "token_scheme"])]
    user_oauth: bool,
    /// Call the server with each user's personal token.
    #[arg(long)]
    personal_tokens: bool,
    /// Header that contains a personal token. Defaults to Authorization.
    #[arg(long, value_name = "NAME")]
    token_header: Option<String>,
    /// Word before a personal token. Defaults to Bearer for the Authorization header, and otherwise to none.
    #[arg(long, value_name = "WORD")]
    token_scheme: Option<String>,
    /// URL of the page where users create a personal token.
    #[arg(long, value_name = "URL")]
    token_help_url: Option<String>,
}

#[derive(Debug, Args)]
#[command(next_help_heading = LIMITS)]
struct LimitArgs {
    /// Price of one call in USD, e.g. 0.002, or `none`.
    #[arg(long, value_name = "USD")]
    price_usd: Option<String>,
    /// Maximum calls per second.
    #[arg(long, value_name = "COUNT", value_parser = count_or_none, conflicts_with = "rpm")]
    rps: Option<u64>,
    /// Maximum calls per minute.
    #[arg(long, value_name = "COUNT", value_parser = count_or_none)]
    rpm: Option<u64>,
    /// Number of calls that can be sent in a burst before the rate limit applies.
    #[arg(long, value_name = "COUNT", value_parser = count_or_none)]
    burst_requests: Option<u64>,
    /// Maximum number of concurrent calls.
    #[arg(long, value_name = "COUNT", value_parser = count_or_none)]
    concurrency: Option<u64>,
    /// Hourly call quota.
    #[arg(long, value_name = "COUNT", value_parser = count_or_none)]
    requests_per_hour: Option<u64>,
    /// Daily call quota.
    #[arg(long, value_name = "COUNT", value_parser = count_or_none)]
    requests_per_day: Option<u64>,
    /// Monthly call quota.
    #[arg(long, value_name = "COUNT", value_parser = count_or_none)]
    requests_per_month: Option<u64>,
    /// Daily budget in USD, e.g. 25.
    #[arg(long, value_name = "USD")]
    budget_usd_per_day: Option<String>,
    /// Monthly budget in USD, e.g. 500.
    #[arg(long, value_name = "USD")]
    budget_usd: Option<String>,
}

impl CreateArgs {
    pub(super) fn into_request(self) -> Result<CreateMcpServerRequest, Failure> {
        let UpdateMcpServerRequest { settings, secrets, skip_test, .. } =
            self.settings.into_request(&McpServerSettings::default())?;
        let settings = McpServerSettings { url: Some(self.url), ..settings };
        Ok(CreateMcpServerRequest { name: self.name, settings, secrets, skip_test })
    }
}

impl UpdateArgs {
    /// Builds the request for a server whose settings are `current`.
    pub(super) fn into_request(self, current: &McpServerSettings) -> Result<UpdateMcpServerRequest, Failure> {
        let mut current = current.clone();
        if self.no_personal_tokens {
            current.personal_token = Patch::Keep;
        }
        let mut request = self.settings.into_request(&current)?;
        request.secrets.headers.extend(self.remove_header.into_iter().map(|name| (name, None)));
        let settings = &mut request.settings;
        settings.url = self.url;
        settings.disabled = self.disabled;
        if self.no_oauth {
            settings.oauth = Patch::Clear;
        }
        if self.no_personal_tokens {
            settings.personal_token = Patch::Clear;
        }
        if let Some(tool) = self.tool {
            let missing = || Failure::Usage("--tool requires a limit or --price-usd.".to_owned());
            settings.tool_limits.insert(tool, settings.limits.take().ok_or_else(missing)?);
        }
        if *settings == McpServerSettings::default() && request.secrets == McpSecrets::default() {
            return Err(Failure::Usage("Specify at least one setting to change.".to_owned()));
        }
        Ok(request)
    }
}

impl SettingsArgs {
    fn into_request(self, current: &McpServerSettings) -> Result<UpdateMcpServerRequest, Failure> {
        let credentials = &self.credentials;
        let is_user_oauth = credentials.user_oauth || current.user_oauth().is_some() && !credentials.personal_tokens;
        let (oauth, personal_token) = match is_user_oauth {
            true => (Patch::Keep, credentials.user_oauth(current.user_oauth())),
            false => {
                (credentials.oauth(current.oauth.value())?, credentials.personal_token(current.personal_token.value())?)
            }
        };
        let without_none = |networks: Vec<String>| networks.into_iter().filter(|network| network != "none").collect();
        let settings = McpServerSettings {
            description: self.description,
            region: self.region,
            stateful: self.stateful,
            timeout_s: self.call_timeout.map(|timeout| timeout.as_secs()),
            check_interval_s: self.check_interval.map(|interval| interval.as_secs()),
            allowed_networks: self.allowed_networks.map(without_none),
            oauth,
            personal_token,
            limits: Some(self.limits.into_limits()).filter(|limits| *limits != McpLimits::default()),
            ..McpServerSettings::default()
        };
        let secrets = credentials.read_secrets(is_user_oauth)?;
        Ok(UpdateMcpServerRequest { settings, secrets, replace: false, skip_test: self.skip_test })
    }
}

impl CredentialArgs {
    fn oauth(&self, current: Option<&McpOAuthClient>) -> Result<Patch<McpOAuthClient>, Failure> {
        if self.client_id.is_none() && self.token_url.is_none() && self.scopes.is_none() {
            return Ok(Patch::Keep);
        }
        let client_id = self.client_id.as_ref().or(current.map(|client| &client.client_id));
        let missing = || Failure::Usage("--token-url and --scopes require --client-id.".to_owned());
        Ok(Patch::Set(McpOAuthClient {
            client_id: client_id.ok_or_else(missing)?.clone(),
            token_url: self.token_url.clone(),
            scopes: self.scopes.as_ref().or(current.map(|client| &client.scopes)).cloned().unwrap_or_default(),
        }))
    }

    fn user_oauth(&self, current: Option<&McpUserOAuth>) -> Patch<McpPersonalTokenSettings> {
        if !self.user_oauth && self.client_id.is_none() && self.scopes.is_none() {
            return Patch::Keep;
        }
        let current = current.cloned().unwrap_or_default();
        let client = McpUserOAuth {
            issuer: current.issuer.filter(|_| self.client_id.is_none()),
            client_id: self.client_id.clone().or(current.client_id),
            scopes: self.scopes.clone().unwrap_or(current.scopes),
        };
        Patch::Set(McpPersonalTokenSettings { oauth: Some(client), ..McpPersonalTokenSettings::default() })
    }

    fn personal_token(
        &self,
        current: Option<&McpPersonalTokenSettings>,
    ) -> Result<Patch<McpPersonalTokenSettings>, Failure> {
        let has_options =
            [&self.token_header, &self.token_scheme, &self.token_help_url].into_iter().any(Option::is_some);
        let current = match (current, self.personal_tokens, has_options) {
            (_, false, false) => return Ok(Patch::Keep),
            (None, false, true) => {
                let problem = "--token-header, --token-scheme and --token-help-url require --personal-tokens.";
                return Err(Failure::Usage(problem.to_owned()));
            }
            (current, ..) => current.cloned().unwrap_or_default(),
        };
        Ok(Patch::Set(McpPersonalTokenSettings {
            header: self.token_header.clone().or(current.header),
            scheme: self.token_scheme.clone().or(current.scheme.filter(|_| self.token_header.is_none())),
            help_url: self.token_help_url.clone().or(current.help_url),
            oauth: None,
        }))
    }

    fn read_secrets(&self, is_user_oauth: bool) -> Result<McpSecrets, Failure> {
        let usage = |problem: &str| Err(Failure::Usage(problem.to_owned()));
        if self.header.iter().any(|name| name.contains([':', '=', ' '])) {
            return usage(
                "--header takes only the header's name. Pass its value on standard input or with --header-file.",
            );
        }
        let reads_client_secret = self.client_id.is_some() && self.client_secret_file.is_none() && !is_user_oauth;
        if self.header.len() + usize::from(reads_client_secret) > 1 && !stdin().is_terminal() {
            return usage("Standard input can supply only one secret. Use --header-file and --client-secret-file.");
        }
        let mut headers: Vec<(&str, Option<&Path>)> = self.header.iter().map(|name| (name.as_str(), None)).collect();
        for pair in &self.header_file {
            let Some((name, path)) = pair.split_once('=') else { return usage("--header-file must be NAME=PATH.") };
            headers.push((name, Some(Path::new(path))));
        }
        let mut secrets = McpSecrets::default();
        for (name, file) in headers {
            let value = read_secret(file, &format!("Value of the header {name}"), "header value")?;
            secrets.headers.insert(name.to_owned(), Some(value));
        }
        if reads_client_secret || self.client_secret_file.is_some() {
            let file = self.client_secret_file.as_deref();
            secrets.client_secret = Some(read_secret(file, "OAuth client secret", "client secret")?);
        }
        Ok(secrets)
    }
}

impl LimitArgs {
    fn into_limits(self) -> McpLimits {
        let dollars = |text: String| Dollars(text.trim_start_matches('$').into());
        let budget = |text: String| dollars(if text == "none" { "0".to_owned() } else { text });
        McpLimits {
            price_usd: match self.price_usd {
                Some(price) if price == "none" => Patch::Clear,
                price => Patch::set_if_some(price.map(dollars)),
            },
            rps: self.rps,
            rpm: self.rpm,
            burst_requests: self.burst_requests,
            concurrency: self.concurrency,
            requests_per_hour: self.requests_per_hour,
            requests_per_day: self.requests_per_day,
            requests_per_month: self.requests_per_month,
            budget_day_usd: self.budget_usd_per_day.map(budget),
            budget_usd: self.budget_usd.map(budget),
        }
    }
}
