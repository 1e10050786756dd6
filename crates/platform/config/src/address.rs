//! Normalizes user-entered URLs, which can have unescaped characters in the password, a missing API version or an extra
//! endpoint path.

use super::Dialect;
use model_types::Family;
use reqwest::Url;
use std::fmt::Write as _;

/// Derives a provider's base URL from a user-entered URL. Removes a trailing API endpoint path, and appends the API
/// version if the URL is only a known provider's host.
pub(super) fn normalize_base_url(dialect: Dialect, address: &str) -> String {
    let Ok(mut url) = Url::parse(address) else { return address.to_owned() };
    let path = url.path().trim_end_matches('/');
    let endpoints = dialect.vendor().map_or(&[][..], |vendor| vendor.endpoints);
    let base_path = |endpoint: &&str| {
        let (base_path, suffix) = path.split_once(endpoint)?;
        (suffix.is_empty() || endpoint.ends_with('/')).then_some(base_path)
    };
    let base = endpoints.iter().find_map(base_path).unwrap_or(path);
    let mut hosts = Family::ALL.into_iter().map(|family| family.vendor().host);
    let version = hosts.find(|(host, _)| base.is_empty() && url.host_str() == Some(host));
    let base = version.map_or(base, |(_, version)| version).to_owned();
    if base == path {
        return address.to_owned();
    }
    url.set_path(&base);
    url.into()
}

/// Returns a message that explains why a base URL is invalid and how to fix it, or `None` if it is valid.
pub(super) fn base_url_problem(address: &str) -> Option<String> {
    if address.is_empty() {
        return Some("is required; set it to the provider's API URL, e.g. `http://127.0.0.1:9999/v1`".to_owned());
    }
    let is_http = ["http://", "https://"].iter().any(|scheme| address.starts_with(scheme));
    let cause = match Url::parse(address) {
        Ok(_) if is_http && !address.contains(char::is_whitespace) => return None,
        Err(cause) if is_http => format!(": {cause}"),
        _ => String::new(),
    };
    let address = crate::redact::url(address);
    let host = address.split(['/', ':']).next().unwrap_or_default();
    let is_host = host.contains('.') || host == "localhost";
    let advice = match Url::parse(&format!("http://{address}")) {
        Ok(_) if !is_http && is_host && !address.contains("://") => {
            let is_near = host == "localhost" || host.parse::<std::net::IpAddr>().is_ok();
            format!("; did you mean `{}://{address}`?", if is_near { "http" } else { "https" })
        }
        _ => String::new(),
    };
    Some(format!("`{address}` is not a valid http:// or https:// URL{cause}{advice}"))
}

/// Percent-encodes the password in a database URL if necessary. Users often paste passwords that contain an unescaped
/// `/`, `#` or `?`.
pub(super) fn encode_password(address: &str) -> String {
    let Some((scheme, rest)) = address.split_once("://") else { return address.to_owned() };
    let next = format!(",{scheme}://");
    if rest.contains(&next) {
        let encoded_urls = rest.split(&next).map(|rest| encode_password(&format!("{scheme}://{rest}")));
        return encoded_urls.collect::<Vec<_>>().join(",");
    }
    if is_well_formed(&keep_first_host(address)) {
        return address.to_owned();
    }
    // The password ends at the first `@` that is followed only by a valid host, path and query.
    let end = rest.match_indices('@').map(|(at, _)| at).find(|at| is_host_and_path(&rest[at + 1..]));
    let Some((user, password)) = end.and_then(|end| rest[..end].split_once(':')) else { return address.to_owned() };
    let after_password = &rest[user.len() + password.len() + 2..];
    let mut encoded = format!("{scheme}://{user}:");
    for byte in password.bytes() {
        if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
            encoded.push(char::from(byte));
        } else {
            write!(encoded, "%{byte:02X}").expect("a string takes everything");
        }
    }
    encoded + "@" + after_password
}

/// Returns a database URL that lists several comma-separated hosts with only its first host, so that it can be parsed
/// as an ordinary URL.
fn keep_first_host(address: &str) -> String {
    let hosts = address.rfind('@').or_else(|| address.rfind("//").map(|at| at + 1)).map_or(0, |at| at + 1);
    let end = address[hosts..].find(['/', '?']).map_or(address.len(), |at| hosts + at);
    let first = address[hosts..end].find(',').map_or(end, |at| hosts + at);
    [&address[..first], &address[end..]].concat()
}

/// Returns whether a database URL parses correctly as written. Returns `false` if an unescaped `/`, `?` or `#` in the
/// password makes part of the password parse as the path, query or fragment.
fn is_well_formed(address: &str) -> bool {
    let Ok(url) = Url::parse(address) else { return false };
    let is_cut = url.path().contains('@') || url.path().is_empty() && !url.query().is_none_or(is_query);
    url.fragment().is_none() && !is_cut
}

/// Returns whether `text` has an `=` before any `@`. Such text is probably a URL query, and not the rest of a password
/// that contains an unescaped `?`.
fn is_query(text: &str) -> bool {
    text.split('@').next().is_some_and(|before_at| before_at.contains('='))
}

/// Returns whether a string has the form `HOST:PORT/NAME?KEY=VALUE`, in which only the host is required.
fn is_host_and_path(text: &str) -> bool {
    let (path, query) = text.split_once('?').map_or((text, None), |(path, query)| (path, Some(query)));
    let (authority, name) = path.split_once('/').unwrap_or((path, ""));
    let (host, port) = authority.rsplit_once(':').filter(|_| !authority.ends_with(']')).unwrap_or((authority, "0"));
    let is_of_host = |c: char| c.is_alphanumeric() || "-._~%[]:,".contains(c);
    !host.is_empty()
        && host.chars().all(is_of_host)
        && port.bytes().all(|byte| byte.is_ascii_digit())
        && !name.contains(['@', '#'])
        && query.is_none_or(|query| !query.contains('#') && is_query(query))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endpoint_url_implies_its_api_and_a_vendor_url_its_version() {
        for (dialect, address, expected) in [
            (Dialect::Openai, "https://api.openai.com", "https://api.openai.com/v1"),
            (Dialect::Openai, "https://api.openai.com/", "https://api.openai.com/v1"),
            (Dialect::Openai, "https://api.openai.com/v1/", "https://api.openai.com/v1/"),
            (Dialect::Openai, "http://a:1/v1/chat/completions", "http://a:1/v1"),
            (Dialect::Openai, "http://a:1/v1/embeddings/", "http://a:1/v1"),
            (Dialect::Openai, "https://a/openai/x/chat/completions?api-version=2", "https://a/openai/x?api-version=2"),
            // An API can be at the root or under a path named `models`.
            (Dialect::Openai, "http://a:1", "http://a:1"),
            (Dialect::Openai, "https://a/models", "https://a/models"),
            (Dialect::Anthropic, "https://api.anthropic.com/v1/messages", "https://api.anthropic.com/v1"),
            (Dialect::Anthropic, "https://api.anthropic.com", "https://api.anthropic.com/v1"),
            (
                Dialect::Gemini,
                "https://generativelanguage.googleapis.com/v1beta/models/gemini-pro:generateContent",
                "https://generativelanguage.googleapis.com/v1beta",
            ),
            (Dialect::Openai, "nowhere", "nowhere"),
        ] {
            assert_eq!(normalize_base_url(dialect, address), expected);
        }
    }

    #[test]
    fn an_invalid_url_gets_a_suggested_fix() {
        for (address, said) in [
            ("", "is required; set it to the provider's API URL, e.g. `http://127.0.0.1:9999/v1`"),
            ("localhost:11434/v1", "; did you mean `http://localhost:11434/v1`?"),
            ("10.0.0.7:8000/v1", "; did you mean `http://10.0.0.7:8000/v1`?"),
            ("api.example.com/v1", "; did you mean `https://api.example.com/v1`?"),
            ("http://a:99999/v1", "URL: invalid port number"),
            ("nowhere", "`nowhere` is not a valid http:// or https:// URL"),
            ("ftp://a.example/v1", "`ftp://a.example/v1` is not a valid http:// or https:// URL"),
        ] {
            let found = base_url_problem(address).unwrap();
            assert!(found.ends_with(said), "{found}");
        }
        assert_eq!(base_url_problem("https://a/v1"), None);
    }

    #[test]
    fn a_password_may_contain_any_character() {
        for password in
            ["plain", "a/b", "a#b", "a?b", "a@b", "12/34", "12?x", "a:b", "50%#", "é/ü", "#@/?:", "p#w@x?y", "a@b/c"]
        {
            let address = format!("postgres://ann:{password}@db.local:5432/keys?sslmode=require");
            let url = Url::parse(&encode_password(&address)).unwrap();
            let place = (url.username(), url.host_str(), url.port(), url.path(), url.query());
            assert_eq!(place, ("ann", Some("db.local"), Some(5432), "/keys", Some("sslmode=require")), "{password}");
            let bytes: Vec<u8> = decoded(url.password().unwrap());
            assert_eq!(String::from_utf8(bytes).unwrap(), password);
        }
        for address in [
            "postgres://u:a%2Fb@h/db",
            "postgres://h:5432/db?user=ann@example.com",
            "postgres://u:p@h/db?options=-c%20x@y",
            "postgres://h/db",
            "redis://h:6379",
            "redis://:a%2Fb@h:6379,i:6380,j/0",
            "redis://h:6379,i:6380",
            "redis://:a%2Fb@h:6379,redis://:a%2Fb@i:6380",
            "sqlite:a#b.db",
            "",
        ] {
            assert_eq!(encode_password(address), address);
        }
        assert_eq!(encode_password("redis://:a/b@h:6379"), "redis://:a%2Fb@h:6379");
        assert_eq!(encode_password("redis://:a/b@h:6379,i:6380"), "redis://:a%2Fb@h:6379,i:6380");
        assert_eq!(encode_password("redis://:a/b@h,redis://:a#b@i"), "redis://:a%2Fb@h,redis://:a%23b@i");
    }

    /// Percent-decodes a string as a database driver would.
    fn decoded(text: &str) -> Vec<u8> {
        let mut bytes = text.bytes();
        let mut decoded = Vec::new();
        while let Some(byte) = bytes.next() {
            let hex = (byte == b'%').then(|| bytes.clone().take(2).map(char::from).collect::<String>());
            let escaped = hex.filter(|hex| hex.len() == 2).and_then(|hex| u8::from_str_radix(&hex, 16).ok());
            if escaped.is_some() {
                bytes.by_ref().take(2).for_each(drop);
            }
            decoded.push(escaped.unwrap_or(byte));
        }
        decoded
    }
}
