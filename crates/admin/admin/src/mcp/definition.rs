//! Validates the settings and secrets of an MCP server, and applies changes to them.
//!
//! Settings are kept in normal form, which omits default values. The API, the database and exports all use this form.

use super::limits;
use super::secrets::Secrets;
use crate::error::AdminError;
use admin_api::Patch;
use admin_api::mcp::servers::McpSecrets;
use admin_api::mcp::settings::{McpOAuthClient, McpPersonalTokenSettings, McpServerSettings, McpUserOAuth};
use gateway_config::{AllowedIps, is_host_label, redact};
use mcp_client::{ClientCredentials, PersonalToken, Server, ServerSettings};
use reqwest::Url;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const NAME_CHARS_MAX: usize = 24;
const TIMEOUT_S: u64 = 300;
const CHECK_INTERVAL_S: u64 = 60;
const DESCRIPTION_CHARS_MAX: usize = 500;
const REGION_BYTES_MAX: usize = 64;
const URL_BYTES_MAX: usize = 2_048;
const TOOL_NAME_BYTES_MAX: usize = 256;
const HEADERS_MAX: usize = 32;
const SECRET_BYTES_MAX: usize = 8_192;
const AUTHORIZATION: &str = "authorization";

/// The settings of a server with its decrypted secrets.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct Definition {
    pub(crate) settings: McpServerSettings,
    pub(crate) secrets: Secrets,
}

impl Definition {
    /// Returns the definition that results from an update. If `replace` is true, omitted settings are reset.
    pub(super) fn apply(&self, update: McpServerSettings, new: McpSecrets, replace: bool) -> Result<Self, AdminError> {
        let url = update.url.as_deref().map(str::trim).map(str::to_owned);
        let base = if replace { McpServerSettings::default() } else { self.settings.clone() };
        let mut next = Self { settings: merge(base, update)?, secrets: self.secrets.clone() };
        if next.origin() != self.origin() {
            next.secrets = Secrets::default();
        }
        if let Some(url) = url.filter(|url| Some(url) != self.settings.url.as_ref()) {
            next.secrets.url = (url != next.url() && redact::missing_secrets(&url).is_empty()).then_some(url);
        }
        next.set_headers(new.headers)?;
        next.set_client_secret(self, new.client_secret)?;
        next.check_connection()?;
        Ok(next)
    }

    fn set_headers(&mut self, changes: BTreeMap<String, Option<String>>) -> Result<(), AdminError> {
        let mut names: BTreeSet<String> = self.settings.header_names.take().into_iter().flatten().collect();
        for (name, value) in changes {
            let name = header_name("headers", &name)?;
            if let Some(value) = value {
                self.secrets.headers.insert(name.clone(), secret("headers", &value)?);
                names.insert(name);
            } else if !names.remove(&name) {
                return Err(AdminError::invalid("headers", format!("The server has no header `{name}` to remove.")));
            }
        }
        if names.len() > HEADERS_MAX {
            return Err(AdminError::invalid("headers", format!("can have at most {HEADERS_MAX} entries")));
        }
        self.secrets.headers.retain(|name, _| names.contains(name));
        self.settings.header_names = non_empty(names);
        Ok(())
    }

    fn set_client_secret(&mut self, previous: &Self, new: Option<String>) -> Result<(), AdminError> {
        let old = previous.settings.user_oauth().filter(|_| previous.origin() == self.origin());
        if let Some(client) = self.user_oauth_mut().filter(|client| client.client_id.is_some()) {
            // A stored secret stays with its issuer. With a new secret, the issuer is discovered again.
            let old = old.filter(|old| old.client_id == client.client_id && new.is_none());
            client.issuer = client.issuer.take().or_else(|| old?.issuer.clone());
            if old.is_none_or(|old| old.issuer != client.issuer) {
                self.secrets.client_secret = new.map(|new| secret("client_secret", &new)).transpose()?;
            }
            return Ok(());
        }
        let old = previous.settings.oauth.value().filter(|_| previous.origin() == self.origin());
        let Patch::Set(client) = &mut self.settings.oauth else {
            self.secrets.client_secret = None;
            return new.map_or(Ok(()), |_| Err(AdminError::invalid("client_secret", "requires an OAuth client ID")));
        };
        client.token_url = client.token_url.take().or_else(|| old?.token_url.clone());
        if old.is_none_or(|old| old.token_url != client.token_url || old.client_id != client.client_id) {
            self.secrets.client_secret = None;
        }
        if let Some(new) = new {
            self.secrets.client_secret = Some(secret("client_secret", &new)?);
        }
        Ok(())
    }

    pub(crate) fn user_oauth_mut(&mut self) -> Option<&mut McpUserOAuth> {
        let Patch::Set(personal) = &mut self.settings.personal_token else { return None };
        personal.oauth.as_mut()
    }

    /// Returns whether the personal tokens that users stored for `previous` are valid for this definition.
    pub(crate) fn keeps_tokens(&self, previous: &Self) -> bool {
        let [new, old] = [self, previous].map(|it| it.settings.user_oauth().map(|own| (&own.client_id, &own.issuer)));
        // An OAuth token is issued for one URL.
        let [url, old_url] = [self, previous].map(|it| redact::url(it.secrets.url.as_deref().unwrap_or(it.url())));
        let is_same_server = if new.is_some() { url == old_url } else { self.origin() == previous.origin() };
        is_same_server && self.settings.personal_token.value().is_some() && new == old
    }

    /// Returns whether the server's tools are listed with a user's connection, because it has no shared credential.
    pub(crate) fn is_checked_as_user(&self) -> bool {
        self.settings.user_oauth().is_some()
            && !self.settings.header_names.iter().flatten().any(|it| it == AUTHORIZATION)
    }

    fn check_connection(&self) -> Result<(), AdminError> {
        let mut settings = self.client_settings("check");
        if let Some(personal) = self.settings.personal_token.value() {
            if self.settings.oauth.value().is_some() {
                return Err(AdminError::invalid("personal_token", "cannot be combined with an OAuth client"));
            }
            let header = personal.header.clone().unwrap_or_default();
            settings.headers.retain(|(name, _)| *name != header);
            settings.headers.push((header, "token".to_owned()));
        }
        Server::new(settings).map(drop).map_err(|error| invalid_connection(&error))
    }

    /// Returns the settings for the MCP client. Missing secrets are replaced by a placeholder.
    pub(crate) fn client_settings(&self, name: &str) -> ServerSettings {
        let or_placeholder = |value: Option<&String>| value.map_or(redact::PLACEHOLDER, String::as_str).to_owned();
        let header = |name: &String| (name.clone(), or_placeholder(self.secrets.headers.get(name)));
        let url = self.secrets.url.as_deref().unwrap_or(self.url());
        let credentials = |client: &McpOAuthClient| ClientCredentials {
            token_url: client.token_url.clone().unwrap_or_else(|| self.origin()),
            client_id: client.client_id.clone(),
            client_secret: or_placeholder(self.secrets.client_secret.as_ref()),
            scope: (!client.scopes.is_empty()).then(|| client.scopes.join(" ")),
        };
        let networks = self.settings.allowed_networks.iter().flatten();
        ServerSettings {
            name: name.to_owned(),
            url: url.to_owned(),
            headers: self.settings.header_names.iter().flatten().map(header).collect(),
            client_credentials: self.settings.oauth.value().map(credentials),
            allowed_networks: networks.filter_map(|network| network.parse().ok()).collect(),
        }
    }

    /// Describes the first secret that the settings need and that is missing, with the option that sets it.
    pub(crate) fn missing_secret(&self) -> Option<String> {
        let mut names = self.settings.header_names.iter().flatten();
        if self.secrets.url.is_none() && !redact::missing_secrets(self.url()).is_empty() {
            Some("the query of its URL is not set (--url)".to_owned())
        } else if let Some(name) = names.find(|name| !self.secrets.headers.contains_key(*name)) {
            Some(format!("the value of its header `{name}` is not set (--header {name})"))
        } else {
            let is_missing = self.settings.oauth.value().is_some() && self.secrets.client_secret.is_none();
            is_missing.then(|| "its OAuth client secret is not set (--client-secret-file)".to_owned())
        }
    }

    /// Returns whether both definitions have the same address and credentials.
    pub(crate) fn has_same_connection(&self, other: &Self) -> bool {
        let [one, two] = [&self.settings, &other.settings];
        self.secrets == other.secrets
            && (&one.url, &one.allowed_networks, &one.header_names)
                == (&two.url, &two.allowed_networks, &two.header_names)
            && (&one.oauth, &one.personal_token) == (&two.oauth, &two.personal_token)
    }

    /// Returns the URL without its secret parts.
    pub(crate) fn url(&self) -> &str {
        self.settings.url.as_deref().unwrap_or_default()
    }

    /// Returns the scheme, host and port of the URL.
    pub(crate) fn origin(&self) -> String {
        Url::parse(self.url()).map(|url| url.origin().ascii_serialization()).unwrap_or_default()
    }

    pub(crate) fn is_disabled(&self) -> bool {
        self.settings.disabled == Some(true)
    }

    pub(crate) fn timeout(&self) -> Duration {
        Duration::from_secs(self.settings.timeout_s.unwrap_or(TIMEOUT_S))
    }

    pub(crate) fn check_interval(&self) -> Duration {
        Duration::from_secs(self.settings.check_interval_s.unwrap_or(CHECK_INTERVAL_S))
    }

    /// Returns the header that contains the personal token `token`.
    pub(crate) fn token_header(&self, token: &str) -> Option<PersonalToken> {
        let McpPersonalTokenSettings { header, scheme, .. } = self.settings.personal_token.value()?;
        let value = format!("{} {token}", scheme.as_deref().unwrap_or_default());
        Some(PersonalToken::Header(header.clone()?, value.trim_start().to_owned()))
    }
}

/// Converts the MCP client's objection to a definition into an error.
pub(crate) fn invalid_connection(error: &mcp_client::SettingsError) -> AdminError {
    AdminError::invalid("settings", error.to_string())
}

/// Validates the name of a server.
pub(crate) fn check_name(name: &str) -> Result<(), AdminError> {
    let is_allowed = |letter: char| letter.is_ascii_lowercase() || letter.is_ascii_digit() || letter == '-';
    if (1..=NAME_CHARS_MAX).contains(&name.len()) && name.chars().all(is_allowed) && !name.starts_with('-') {
        return Ok(());
    }
    let problem = "must have 1 to 24 lowercase letters, digits and hyphens, and cannot start with a hyphen";
    Err(AdminError::invalid("name", problem))
}

/// Validates the name of a tool in the request field `field`.
pub(crate) fn check_tool_name(field: &str, name: &str) -> Result<(), AdminError> {
    if (1..=TOOL_NAME_BYTES_MAX).contains(&name.len()) && !name.contains(char::is_control) {
        return Ok(());
    }
    Err(AdminError::invalid(field, "A tool name must have 1 to 256 bytes and no control characters."))
}

/// Validates a secret that is sent in a header. The error never repeats it.
pub(crate) fn secret(field: &str, value: &str) -> Result<String, AdminError> {
    let value = value.trim();
    if (1..=SECRET_BYTES_MAX).contains(&value.len()) && value.bytes().all(|byte| (b' '..=b'~').contains(&byte)) {
        return Ok(value.to_owned());
    }
    Err(AdminError::invalid(field, "must be one line of 1 to 8,192 printable ASCII characters"))
}

/// Returns the normal form of `base` with the changes in `update`.
fn merge(base: McpServerSettings, update: McpServerSettings) -> Result<McpServerSettings, AdminError> {
    let url = update.url.or(base.url).ok_or_else(|| AdminError::invalid("url", "is required"))?;
    let description = update.description.or(base.description).unwrap_or_default().trim().to_owned();
    if description.chars().count() > DESCRIPTION_CHARS_MAX || description.contains(char::is_control) {
        return Err(AdminError::invalid("description", "must be one line of at most 500 characters"));
    }
    let region = update.region.or(base.region).filter(|region| !region.is_empty());
    if region.as_ref().is_some_and(|region| !is_host_label(region) || region.len() > REGION_BYTES_MAX) {
        return Err(AdminError::invalid(
            "region",
            "must have at most 64 lowercase letters, digits and hyphens, e.g. eu",
        ));
    }
    let networks = AllowedIps::parse(&update.allowed_networks.or(base.allowed_networks).unwrap_or_default());
    let networks = networks.map_err(|error| AdminError::invalid("allowed_networks", error.to_string()))?;
    let names = update.header_names.or(base.header_names).unwrap_or_default();
    let names = names.iter().map(|name| header_name("header_names", name)).collect::<Result<_, _>>()?;
    let oauth = update.oauth.into_change().unwrap_or_else(|| base.oauth.value().cloned());
    let personal = update.personal_token.into_change().unwrap_or_else(|| base.personal_token.value().cloned());
    let server_limits = limits::apply(limits::parse(base.limits.as_ref())?, &update.limits.unwrap_or_default())?;
    let mut tool_limits = base.tool_limits;
    for (tool, change) in update.tool_limits {
        check_tool_name("tool_limits", &tool)?;
        let changed = limits::apply(limits::parse(tool_limits.remove(&tool).as_ref())?, &change)?;
        tool_limits.extend(limits::view(changed).map(|limits| (tool, limits)));
    }
    Ok(McpServerSettings {
        url: Some(redact::url(&http_url("url", &url)?)),
        description: (!description.is_empty()).then_some(description),
        region,
        disabled: update.disabled.or(base.disabled).filter(|is_set| *is_set),
        stateful: update.stateful.or(base.stateful).filter(|is_set| *is_set),
        timeout_s: update.timeout_s.or(base.timeout_s).filter(|seconds| *seconds != TIMEOUT_S),
        check_interval_s: update.check_interval_s.or(base.check_interval_s).filter(|value| *value != CHECK_INTERVAL_S),
        allowed_networks: non_empty(networks.to_strings().into_iter().map(with_prefix_length).collect()),
        header_names: non_empty(names),
        oauth: Patch::set_if_some(oauth.map(normalize_oauth).transpose()?),
        personal_token: Patch::set_if_some(personal.map(normalize_personal_token).transpose()?),
        limits: limits::view(server_limits),
        tool_limits,
    })
}

fn with_prefix_length(network: String) -> String {
    match (network.contains('/'), network.contains(':')) {
        (true, _) => network,
        (false, true) => format!("{network}/128"),
        (false, false) => format!("{network}/32"),
    }
}

fn normalize_oauth(client: McpOAuthClient) -> Result<McpOAuthClient, AdminError> {
    let token_url = client.token_url.filter(|url| !url.is_empty()).map(|url| http_url("token_url", &url));
    Ok(McpOAuthClient {
        client_id: secret("client_id", &client.client_id)?,
        token_url: token_url.transpose()?,
        scopes: normalize_scopes(&client.scopes)?,
    })
}

fn normalize_user_oauth(client: McpUserOAuth) -> Result<McpUserOAuth, AdminError> {
    Ok(McpUserOAuth {
        client_id: client.client_id.map(|id| secret("client_id", &id)).transpose()?,
        issuer: client.issuer.map(|url| http_url("issuer", &url)).transpose()?,
        scopes: normalize_scopes(&client.scopes)?,
    })
}

fn normalize_scopes(scopes: &[String]) -> Result<Vec<String>, AdminError> {
    let scopes: BTreeSet<&str> = scopes.iter().flat_map(|scopes| scopes.split_whitespace()).collect();
    scopes.into_iter().map(|scope| secret("scopes", scope)).collect()
}

fn normalize_personal_token(settings: McpPersonalTokenSettings) -> Result<McpPersonalTokenSettings, AdminError> {
    let header = header_name("header", settings.header.as_deref().unwrap_or(AUTHORIZATION))?;
    let scheme = settings.scheme.unwrap_or_else(|| if header == AUTHORIZATION { "Bearer" } else { "" }.to_owned());
    if scheme.len() > NAME_CHARS_MAX || !scheme.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(AdminError::invalid("scheme", "must be one word, e.g. Bearer"));
    }
    let oauth = settings.oauth.map(normalize_user_oauth).transpose()?;
    if oauth.is_some() && (header != AUTHORIZATION || scheme != "Bearer") {
        return Err(AdminError::invalid("header", "An OAuth token is always sent as `Authorization: Bearer`."));
    }
    let help_url = settings.help_url.filter(|url| !url.is_empty()).map(|url| http_url("help_url", &url));
    Ok(McpPersonalTokenSettings { header: Some(header), scheme: Some(scheme), help_url: help_url.transpose()?, oauth })
}

fn http_url(field: &str, text: &str) -> Result<String, AdminError> {
    let text = text.trim();
    let url = Url::parse(text).ok().filter(|url| ["http", "https"].contains(&url.scheme()));
    let Some(url) = url.filter(|_| text.len() <= URL_BYTES_MAX && !text.contains(char::is_whitespace)) else {
        return Err(AdminError::invalid(field, "must be one HTTP or HTTPS URL of at most 2,048 characters"));
    };
    if !url.username().is_empty() || url.password().is_some() {
        return Err(AdminError::invalid(
            field,
            "cannot contain a user name or password. Send them in a header instead",
        ));
    }
    Ok(text.to_owned())
}

/// Returns a header name in lowercase. The error does not repeat it, because it may include the value by mistake.
fn header_name(field: &str, name: &str) -> Result<String, AdminError> {
    let name = http::HeaderName::try_from(name.trim()).map(|name| name.as_str().to_owned());
    name.map_err(|_| AdminError::invalid(field, "A header name can contain only letters, digits and hyphens."))
}

fn non_empty(items: BTreeSet<String>) -> Option<Vec<String>> {
    (!items.is_empty()).then(|| items.into_iter().collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use admin_api::mcp::servers::UpdateMcpServerRequest;
    use serde_json::{Value, json};

    fn update(current: &Definition, body: Value) -> Result<Definition, AdminError> {
        let UpdateMcpServerRequest { settings, secrets, replace, .. } = serde_json::from_value(body).unwrap();
        current.apply(settings, secrets, replace)
    }

    #[test]
    fn secrets_stay_with_their_origin_and_out_of_the_settings() {
        let oauth = json!({ "client_id": "id", "token_url": "https://a.test/token" });
        let body = json!({
            "url": "https://a.test/mcp?key=query-secret", "headers": { "X-Key": "v" }, "oauth": oauth,
            "client_secret": "s",
        });
        let first = update(&Definition::default(), body).unwrap();
        assert_eq!((first.url(), first.missing_secret()), ("https://a.test/mcp?key=***", None));
        assert_eq!(first.client_settings("a").url, "https://a.test/mcp?key=query-secret");
        let exported = json!({ "replace": true, "url": first.url(), "header_names": ["x-key"], "oauth": oauth });
        assert!(update(&first, exported.clone()).unwrap() == first);
        assert!(update(&Definition::default(), exported).unwrap().missing_secret().unwrap().contains("--url"));
        let same_host = update(&first, json!({ "url": "https://a.test/v2" })).unwrap();
        assert!(same_host.secrets == Secrets { url: None, ..first.secrets.clone() });
        assert!(update(&first, json!({ "url": "https://b.test/mcp" })).unwrap().secrets == Secrets::default());
        let moved = update(&first, json!({ "oauth": { "client_id": "id", "token_url": "https://b.test/token" } }));
        assert_eq!(moved.unwrap().secrets.client_secret, None);
    }

    #[test]
    fn limits_are_merged_and_defaults_are_omitted() {
        let body = json!({
            "url": "http://a.test", "timeout_s": 300, "disabled": false, "allowed_networks": ["10.0.0.1"],
            "limits": { "rps": 2, "price_usd": 0.000_002 },
            "tool_limits": { "a": { "rpm": 1 }, "b": { "price_usd": "0.00" } },
        });
        let first = update(&Definition::default(), body).unwrap();
        let second = update(&first, json!({ "limits": { "rpm": 9 }, "tool_limits": { "a": { "rpm": 0 } } })).unwrap();
        let expected = json!({
            "url": "http://a.test", "allowed_networks": ["10.0.0.1/32"],
            "limits": { "rpm": 9, "price_usd": "0.000002" },
            "tool_limits": { "b": { "price_usd": "0" } },
        });
        assert_eq!(json!(second.settings), expected);
        assert_eq!(second.client_settings("a").allowed_networks.len(), 1);
    }
}
