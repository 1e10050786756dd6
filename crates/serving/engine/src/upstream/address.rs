//! Joins a target's base URL and a request path.

use http::Uri;
use http::uri::InvalidUri;
use reqwest::Url;

/// Appends a path, which may have a query, to a base URL. The base URL's own query is kept.
pub(super) fn join_url(base: &Url, path: &str) -> Url {
    let (path, query) = path.split_once('?').map_or((path, None), |(path, query)| (path, Some(query)));
    let mut url = base.clone();
    url.set_path(&[base.path().trim_end_matches('/'), path].concat());
    if let Some(query) = query {
        let query = base.query().map_or_else(|| query.to_owned(), |base_query| format!("{query}&{base_query}"));
        url.set_query(Some(&query));
    }
    url
}

/// Returns the path and query to put in the HTTP request for `path` under `base`. The result is the same as with
/// [`join_url`], but the URL parser is skipped if the path needs no escaping.
pub(super) fn request_target(base: &Url, path: &str) -> Result<Uri, InvalidUri> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"/:-_~.?=&%".contains(&byte);
    if base.query().is_some() || !path.starts_with('/') || !path.bytes().all(is_plain) || path.contains("/.") {
        return path_and_query(&join_url(base, path));
    }
    Uri::try_from([base.path().trim_end_matches('/'), path].concat())
}

/// Returns the path and query of a URL.
pub(super) fn path_and_query(url: &Url) -> Result<Uri, InvalidUri> {
    match url.query() {
        Some(query) => Uri::try_from(format!("{}?{query}", url.path())),
        None => url.path().parse(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_follows_the_base_url_and_queries_are_merged() {
        for (base, path, expected) in [
            ("http://a:1", "/chat/completions", "http://a:1/chat/completions"),
            ("https://a/v1/", "/messages", "https://a/v1/messages"),
            ("https://a/v1?api-version=2", "/embeddings", "https://a/v1/embeddings?api-version=2"),
            ("https://a/v1?k=2", "/models/x%2Fy:stream?alt=sse", "https://a/v1/models/x%2Fy:stream?alt=sse&k=2"),
        ] {
            assert_eq!(join_url(&Url::parse(base).unwrap(), path).as_str(), expected);
        }
    }

    #[test]
    fn the_shortcut_gives_the_same_request_target_as_the_url_parser() {
        for base in ["http://a:1", "http://a:1/", "https://a/v1/", "https://a/v1?k=2", "https://bücher.example/v1"] {
            let base = Url::parse(base).unwrap();
            for path in ["", "/chat/completions", "/models/x%2Fy:stream?alt=sse", "/models/a b/../ü", "/x?a=b c"] {
                assert_eq!(request_target(&base, path).unwrap(), path_and_query(&join_url(&base, path)).unwrap());
            }
        }
    }
}
