//! Determines the address of a client behind a proxy. Only `X-Forwarded-For` entries from configured proxies are
//! trusted.

use gateway_config::Http;
use http::{HeaderMap, HeaderName};
use ipnet::IpNet;
use std::net::{IpAddr, SocketAddr};

const FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");

/// The trusted proxies, from `http.trusted_proxies`.
pub(super) struct TrustedProxies(Vec<IpNet>);

impl TrustedProxies {
    pub(super) fn new(config: &Http) -> Self {
        Self(config.proxies())
    }

    fn contains(&self, address: IpAddr) -> bool {
        self.0.iter().any(|network| network.contains(&address))
    }

    /// Returns the client address of a request that arrived from `peer`, or `None` if it is unknown.
    ///
    /// Each proxy appends its own peer, so the client is the rightmost entry that is not a trusted proxy. Entries to
    /// the left of it may be forged. If that entry is not an address, the proxy's address must not take its place,
    /// because allowlists often contain the proxy.
    pub(super) fn client_address(&self, peer: IpAddr, headers: &HeaderMap) -> Option<IpAddr> {
        if self.0.is_empty() || !self.contains(peer) {
            return Some(peer);
        }
        let mut entries: Vec<_> = base::header::elements(headers.get_all(FORWARDED_FOR), b',').collect();
        let mut client = peer;
        while let Some(entry) = entries.pop().filter(|_| self.contains(client)) {
            client = parse_address(&entry)?;
        }
        Some(client)
    }
}

/// Parses an `X-Forwarded-For` entry, which may include a port.
fn parse_address(text: &str) -> Option<IpAddr> {
    let bare = text.trim_start_matches('[').trim_end_matches(']');
    let address = bare.parse().ok().or_else(|| Some(text.parse::<SocketAddr>().ok()?.ip()));
    address.map(|address: IpAddr| address.to_canonical())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_client_is_the_rightmost_address_that_is_not_a_trusted_proxy() {
        let config =
            Http { trusted_proxies: vec!["10.0.0.0/8".into(), "127.0.0.1".into(), "::1".into()], ..Http::default() };
        let client = |peer: &str, lines: &[&str]| {
            let mut headers = HeaderMap::new();
            for line in lines {
                let latin_1: Vec<u8> = line.chars().map(|letter| u8::try_from(letter).unwrap()).collect();
                headers.append(FORWARDED_FOR, latin_1.try_into().unwrap());
            }
            let client = TrustedProxies::new(&config).client_address(peer.parse().unwrap(), &headers);
            client.map_or("unknown".to_owned(), |client| client.to_string())
        };
        for (peer, lines, expected) in [
            ("127.0.0.1", &["192.0.2.7"][..], "192.0.2.7"),
            ("127.0.0.1", &["203.0.113.9, 192.0.2.7, 10.1.2.3"], "192.0.2.7"),
            ("127.0.0.1", &["203.0.113.9", "192.0.2.7"], "192.0.2.7"),
            ("::1", &["192.0.2.7:4711"], "192.0.2.7"),
            ("10.0.0.1", &["[2001:db8::7]:4711"], "2001:db8::7"),
            ("10.0.0.1", &["2001:db8::7"], "2001:db8::7"),
            ("10.0.0.1", &["é, 192.0.2.7"], "192.0.2.7"),
            ("10.0.0.1", &["10.0.0.5", "é,192.0.2.7, 10.1.2.3"], "192.0.2.7"),
            ("10.0.0.1", &["192.0.2.7, unknown"], "unknown"),
            ("10.0.0.1", &["192.0.2.7é, 10.0.0.5"], "unknown"),
            ("10.0.0.1", &[""], "unknown"),
            ("10.0.0.1", &["10.0.0.5"], "10.0.0.5"),
            ("10.0.0.1", &[], "10.0.0.1"),
            ("192.0.2.99", &["203.0.113.9"], "192.0.2.99"),
        ] {
            assert_eq!(client(peer, lines), expected, "{peer} {lines:?}");
        }
    }
}
