//! Reads the servers in an MCP client's configuration file, such as `mcp.json` or `claude_desktop_config.json`.

use reqwest::Url;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// The places of the servers: in most clients' files, in VS Code's `mcp.json`, and in VS Code's `settings.json`.
const LISTS: [&str; 3] = ["/mcpServers", "/servers", "/mcp/servers"];

/// The maximum length of a server's name in the gateway.
const NAME_CHARS_MAX: usize = 24;

/// The prefix of the gateway's own environment variables, which contain its admin key and other secrets.
const OWN_PREFIX: &str = "TOKLIGENCE_";

/// A server's URL and static headers.
pub(super) struct Connection {
    pub(super) url: String,
    pub(super) headers: BTreeMap<String, String>,
    /// The URL's host, with its port unless that is 443.
    pub(super) host: String,
    /// The names of the environment variables whose values are in the URL or the headers.
    pub(super) variables: BTreeSet<String>,
}

/// Each server's name in the gateway, with its connection or the reason why it cannot be imported.
pub(super) type Servers = Vec<(String, Result<Connection, String>)>;

/// Parses a file, which can have comments. `variable` returns the value of an environment variable.
pub(super) fn parse(text: &str, variable: &dyn Fn(&str) -> Option<String>) -> Result<Servers, String> {
    let file: Value =
        jsonc_parser::parse_to_serde_value(text, &Default::default()).map_err(|error| error.to_string())?;
    let listed = LISTS.iter().filter_map(|path| file.pointer(path)?.as_object()).flatten();
    let mut servers = Servers::new();
    for (name, entry) in listed.filter(|(_, entry)| entry["disabled"] != true) {
        let words = name.split(|letter: char| !letter.is_ascii_alphanumeric()).filter(|word| !word.is_empty());
        let name: String = words.collect::<Vec<_>>().join("-").to_lowercase().chars().take(NAME_CHARS_MAX).collect();
        if servers.iter().any(|(other, _)| *other == name) {
            return Err(format!("two servers would both be named \"{name}\"; rename one of them"));
        }
        servers.push((name, connection(entry, variable)));
    }
    if servers.is_empty() { Err("it has no servers in `mcpServers` or `servers`".to_owned()) } else { Ok(servers) }
}

fn connection(entry: &Value, variable: &dyn Fn(&str) -> Option<String>) -> Result<Connection, String> {
    if entry["type"] == "sse" {
        return Err("It uses HTTP+SSE. Use the server's Streamable HTTP URL, which often ends in /mcp.".to_owned());
    }
    let mut url = ["url", "serverUrl", "httpUrl"].iter().find_map(|key| entry[key].as_str());
    let given = entry["headers"].as_object().into_iter().flatten();
    let mut headers: Vec<_> = given.filter_map(|(name, value)| Some((name.as_str(), value.as_str()?))).collect();
    // Clients without HTTP support reach a remote server through `mcp-remote URL --header NAME:VALUE`.
    let words: Vec<&str> = entry["args"].as_array().into_iter().flatten().filter_map(Value::as_str).collect();
    if words.iter().chain(&entry["command"].as_str()).any(|word| word.split('@').next() == Some("mcp-remote")) {
        url = words.iter().copied().find(|word| word.starts_with("http"));
        headers
            .extend(words.windows(2).filter(|pair| pair[0] == "--header").filter_map(|pair| pair[1].split_once(':')));
    }
    let url =
        url.ok_or("It uses stdio. Run it behind an HTTP bridge, and add the bridge's URL (docs/mcp/servers.md).")?;
    let mut variables = BTreeSet::new();
    let mut lookup = |name: &str| match entry["env"][name].as_str() {
        Some(value) => Some(value.to_owned()),
        None => variable(name).inspect(|_| _ = variables.insert(name.to_owned())),
    };
    let url = expand(url, &mut lookup)?;
    let headers = headers.into_iter().map(|(name, value)| Ok((name.to_owned(), expand(value.trim(), &mut lookup)?)));
    let headers = headers.collect::<Result<_, String>>()?;
    Ok(Connection { host: host(&url).ok_or("Its URL is not valid.")?, url, headers, variables })
}

fn host(url: &str) -> Option<String> {
    let url = Url::parse(url).ok()?;
    let host = url.host_str()?;
    let port = url.port_or_known_default()?;
    Some(if port == 443 { host.to_owned() } else { format!("{host}:{port}") })
}

/// Replaces `${NAME}`, `${env:NAME}` and `${NAME:-DEFAULT}` with their values.
fn expand(text: &str, variable: &mut dyn FnMut(&str) -> Option<String>) -> Result<String, String> {
    let mut parts = text.split("${");
    let mut expanded = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (reference, rest) = part.split_once('}').ok_or("A variable has no closing brace.")?;
        let (name, default) = reference.split_once(":-").map_or((reference, None), |(name, text)| (name, Some(text)));
        let name = name.strip_prefix("env:").unwrap_or(name);
        // Windows ignores the case of variable names.
        if name.to_uppercase().starts_with(OWN_PREFIX) {
            return Err(format!(
                "It uses `{name}`. Variables that start with {OWN_PREFIX} are never sent to a server."
            ));
        }
        let missing = || format!("The variable `{name}` is not set. Set it, or write its value in the file.");
        expanded.extend([variable(name).as_deref().or(default).ok_or_else(missing)?, rest]);
    }
    Ok(expanded)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(entry: &str) -> Result<String, String> {
        let variable = |name: &str| (name == "TOKEN").then(|| "t".to_owned());
        let (_, connection) = parse(&format!(r#"{{"mcpServers": {{"a": {entry}}}}}"#), &variable)?.remove(0);
        connection.map(|connection| format!("{} {:?}", connection.url, connection.headers))
    }

    #[test]
    fn each_clients_form_gives_the_same_connection() {
        for entry in [
            r#"{"type": "http", "url": "${BASE:-https://a.test}/mcp", "headers": {"Key": "Bearer ${TOKEN}"}}"#,
            r#"{"serverUrl": "https://a.test/mcp", "headers": {"Key": "Bearer ${env:TOKEN}"}}"#,
            r#"{"command": "npx", "args": ["mcp-remote@1", "https://a.test/mcp", "--header", "Key: ${AUTH}"],
                "env": {"AUTH": "Bearer t"}}"#,
        ] {
            assert_eq!(read(entry).unwrap(), r#"https://a.test/mcp {"Key": "Bearer t"}"#);
        }
    }

    #[test]
    fn what_cannot_be_imported_names_its_cause() {
        for (entry, cause) in [
            (r#"{"url": "https://a.test", "headers": {"Key": "${input:key}"}}"#, "`input:key` is not set"),
            (r#"{"type": "sse", "url": "https://a.test/sse"}"#, "HTTP+SSE"),
            (r#"{"disabled": true}"#, "no servers"),
            (r#"{}, "A": {}"#, "both be named"),
            (&"[".repeat(100_000), "line 1"),
        ] {
            assert!(read(entry).unwrap_err().contains(cause), "{cause}");
        }
    }
}
