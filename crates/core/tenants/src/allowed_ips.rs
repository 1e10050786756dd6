//! IP allow-lists: the networks that a credential's requests must come from.

use ipnet::IpNet;
use serde::{Serialize, Serializer};
use std::net::IpAddr;
use std::sync::Arc;

/// The maximum number of networks in one list.
const NETWORKS_MAX: usize = 256;

/// A list of networks. An empty list allows every address.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AllowedIps(Arc<[IpNet]>);

/// The reason that an IP allow-list is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AllowedIpsError {
    /// The list has too many entries. Contains the number of entries.
    #[error("has {0} entries, and the limit is {NETWORKS_MAX}")]
    TooLong(usize),
    /// An entry is not a valid address or network.
    #[error("{0}")]
    InvalidEntry(String),
}

impl AllowedIps {
    /// Parses addresses and networks in CIDR notation.
    ///
    /// # Errors
    /// Returns an error if an entry is invalid or the list is too long. The message describes the first invalid entry.
    pub fn parse<S: AsRef<str>>(entries: &[S]) -> Result<Self, AllowedIpsError> {
        if entries.len() > NETWORKS_MAX {
            return Err(AllowedIpsError::TooLong(entries.len()));
        }
        let networks = entries.iter().map(|entry| parse_network(entry.as_ref()));
        networks.collect::<Result<_, _>>().map(Self).map_err(AllowedIpsError::InvalidEntry)
    }

    /// Returns whether a request from the address `client` is allowed. If the address is unknown (`None`), the request
    /// is allowed only if the list is empty.
    pub fn allows(&self, client: Option<IpAddr>) -> bool {
        let is_listed = |client: IpAddr| self.0.iter().any(|network| network.contains(&client.to_canonical()));
        self.is_empty() || client.is_some_and(is_listed)
    }

    /// Returns whether each network of `other` is part of a network of this list.
    pub(crate) fn covers(&self, other: &Self) -> bool {
        other.0.iter().all(|inner| self.0.iter().any(|outer| outer.contains(inner)))
    }

    /// Returns whether the list allows every address.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns whether the list has entries, and they cover neither all IPv4 addresses nor all IPv6 addresses.
    pub fn is_restrictive(&self) -> bool {
        !self.is_empty() && IpNet::aggregate(&self.0.to_vec()).iter().all(|network| network.prefix_len() > 0)
    }

    /// Returns the networks in CIDR notation.
    pub fn to_strings(&self) -> Vec<String> {
        self.0.iter().map(ToString::to_string).collect()
    }

    /// Encodes the list as a JSON array of CIDR strings for storage. Returns `None` for an empty list.
    pub fn encode(&self) -> Option<String> {
        (!self.is_empty()).then(|| serde_json::Value::from(self.to_strings()).to_string())
    }

    /// Parses the JSON array that `encode` produces. Returns `None` if it is invalid.
    pub fn decode(text: &str) -> Option<Self> {
        Self::parse(&serde_json::from_str::<Vec<String>>(text).ok()?).ok()
    }
}

impl Serialize for AllowedIps {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.to_strings().serialize(serializer)
    }
}

fn parse_network(entry: &str) -> Result<IpNet, String> {
    let entry = entry.trim();
    if let Ok(address) = entry.parse::<IpAddr>() {
        return Ok(address.to_canonical().into());
    }
    let Ok(network) = entry.parse::<IpNet>() else {
        let shown: String = entry.chars().take(64).flat_map(char::escape_debug).collect();
        return Err(format!(
            "`{shown}` is not a valid address; use an IP address or a CIDR range, such as 192.0.2.7 or 10.0.0.0/8"
        ));
    };
    if network.addr().to_canonical() != network.addr() {
        return Err(format!("`{entry}` is an IPv4 network in IPv6 notation. Use IPv4 notation, e.g. 10.0.0.0/8"));
    }
    if network.trunc() != network {
        return Err(format!(
            "`{entry}` is ambiguous, because it could mean one address or a whole network. Use {} or {}",
            network.addr(),
            network.trunc()
        ));
    }
    Ok(network)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_allows_only_its_networks() {
        let list = AllowedIps::parse(&["10.0.0.0/8", " 192.0.2.7 ", "2001:db8::/32"]).unwrap();
        for (client, expected) in [
            ("10.255.0.1", true),
            ("::ffff:10.0.0.1", true),
            ("192.0.2.7", true),
            ("2001:db8::1", true),
            ("11.0.0.1", false),
            ("192.0.2.8", false),
            ("2001:db9::1", false),
        ] {
            assert_eq!(list.allows(Some(client.parse().unwrap())), expected, "{client}");
        }
        assert!(!list.allows(None) && AllowedIps::default().allows(None));
        assert_eq!(AllowedIps::decode(&list.encode().unwrap()), Some(list));
    }

    #[test]
    fn invalid_and_ambiguous_entries_are_rejected() {
        for (entry, expected) in [
            ("office", "is not a valid address"),
            ("", "is not a valid address"),
            ("10.0.0.0/33", "is not a valid address"),
            ("10.0.0.5/8", "Use 10.0.0.5 or 10.0.0.0/8"),
            ("::ffff:10.0.0.0/104", "Use IPv4 notation"),
        ] {
            let error = AllowedIps::parse(&[entry]).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
        assert!(AllowedIps::parse(&["::1"; NETWORKS_MAX + 1]).is_err());
    }
}
