//! Restricts the IP addresses at which marketplace suppliers can be called.
//!
//! Public addresses are allowed. Private addresses are allowed only if the operator has listed their network.
//! Link-local addresses are never allowed, because cloud providers serve credentials there.

use ipnet::IpNet;
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

/// A DNS resolver for marketplace suppliers, which returns only public addresses and addresses in the private networks
/// that it contains.
#[derive(Clone, Debug)]
pub(crate) struct SupplierAddresses(pub(crate) Arc<[IpNet]>);

/// The error for a marketplace supplier whose host resolves only to addresses that may not be called, such as private
/// addresses.
#[derive(Debug, thiserror::Error)]
#[error("the supplier is on a private network that is not listed in `provider.marketplace.allowed_networks`")]
struct PrivateAddressError;

impl Resolve for SupplierAddresses {
    fn resolve(&self, name: Name) -> Resolving {
        let networks = self.0.clone();
        Box::pin(async move {
            let allowed = resolve_supplier(name.as_str(), 0, &networks).await?;
            Ok(Box::new(allowed.into_iter()) as Addrs)
        })
    }
}

/// Resolves a marketplace supplier's host name or IP address, and returns the addresses that are public or in the
/// allowed private `networks`.
pub async fn resolve_supplier(host: &str, port: u16, networks: &[IpNet]) -> std::io::Result<Vec<SocketAddr>> {
    let found = tokio::net::lookup_host((host, port)).await?;
    let allowed: Vec<SocketAddr> = found.filter(|address| may_call(address.ip(), networks)).collect();
    if allowed.is_empty() { Err(std::io::Error::other(PrivateAddressError)) } else { Ok(allowed) }
}

/// Returns whether a supplier may be called at `address`, given the allowed private `networks`.
pub(crate) fn may_call(address: IpAddr, networks: &[IpNet]) -> bool {
    let address = address.to_canonical();
    let is_link_local = match address {
        IpAddr::V4(address) => address.is_link_local(),
        IpAddr::V6(address) => address.is_unicast_link_local(),
    };
    if is_link_local || address.is_unspecified() || address.is_multicast() || address == IpAddr::V4(Ipv4Addr::BROADCAST)
    {
        return false;
    }
    let is_private = match address {
        // RFC 6598 reserves 100.64.0.0/10 for carrier-grade NAT.
        IpAddr::V4(v4) => {
            v4.is_private()
                || v4.is_loopback()
                || v4.octets()[0] == 0
                || v4.octets()[0] == 100 && v4.octets()[1] & 0xc0 == 64
        }
        IpAddr::V6(v6) => v6.is_loopback() || v6.is_unique_local(),
    };
    !is_private || networks.iter().any(|network| network.contains(&address))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn private_networks_must_be_listed_and_link_local_is_never_allowed() {
        let networks = ["10.0.0.0/8", "169.254.0.0/16", "fd00::/8"].map(|network| network.parse().unwrap());
        for (address, without, with) in [
            ("93.184.216.34", true, true),
            ("2606:2800:220:1::1", true, true),
            ("10.1.2.3", false, true),
            ("::ffff:10.1.2.3", false, true),
            ("fd12::1", false, true),
            ("192.168.1.1", false, false),
            ("127.0.0.1", false, false),
            ("::1", false, false),
            ("100.64.0.1", false, false),
            ("169.254.169.254", false, false),
            ("::ffff:169.254.169.254", false, false),
            ("fe80::1", false, false),
            ("0.0.0.0", false, false),
        ] {
            let address = address.parse().unwrap();
            assert_eq!((may_call(address, &[]), may_call(address, &networks)), (without, with), "{address}");
        }
    }
}
