//! Parses the URL of a Redis server or of some servers of a cluster, in the formats that users and other products use.

use redis::{ClientTlsConfig, ConnectionInfo, IntoConnectionInfo, TlsCertificates};
use reqwest::Url;
use std::io;
use std::path::{Path, PathBuf};

/// The accepted URL schemes, as `(scheme, is_cluster, is_tls)`. The cluster schemes come from the Rust client `fred`
/// and the Python library `limits`. The Valkey schemes come from Valkey's clients.
const SCHEMES: [(&str, bool, bool); 8] = [
    ("redis", false, false),
    ("valkey", false, false),
    ("rediss", false, true),
    ("valkeys", false, true),
    ("redis-cluster", true, false),
    ("redis+cluster", true, false),
    ("rediss-cluster", true, true),
    ("rediss+cluster", true, true),
];

/// The query parameters that specify additional hosts: `addr` in go-redis and `node` in `fred`.
const HOST_KEYS: [&str; 2] = ["addr", "node"];

/// The servers that a Redis URL specifies.
pub struct RedisServers {
    /// The listed servers, which all use the same password.
    pub servers: Vec<ConnectionInfo>,
    /// Whether the URL specifies a Redis cluster, by using a cluster scheme or by listing several servers. `false` does
    /// not rule out a cluster, because a single listed server can also be a cluster member.
    pub is_cluster: bool,
    /// The paths of the certificate files for TLS, or `None` if TLS is disabled.
    pub tls: Option<TlsFiles>,
}

/// The CA certificate for verifying servers, and this node's client certificate and key. The URL parameters follow
/// redis-py: `ssl_ca_certs`, `ssl_certfile` and `ssl_keyfile`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TlsFiles {
    ca_certificate: Option<PathBuf>,
    client_identity: Option<(PathBuf, PathBuf)>,
}

impl TlsFiles {
    /// Extracts the TLS file paths from a URL's query parameters, ignoring unrelated parameters. Returns `None` if the
    /// URL is unacceptable, because it disables certificate verification or specifies only one of the client
    /// certificate and its key.
    fn from_url(url: &Url) -> Option<Self> {
        let parameter =
            |key: &str| url.query_pairs().find(|(name, _)| name == key).map(|(_, value)| value.into_owned());
        if parameter("ssl_cert_reqs").is_some_and(|requirement| requirement != "required") {
            return None;
        }
        let path = |key: &str| parameter(key).map(PathBuf::from);
        let client_identity = match (path("ssl_certfile"), path("ssl_keyfile")) {
            (Some(certificate), Some(key)) => Some((certificate, key)),
            (None, None) => None,
            _ => return None,
        };
        Some(Self { ca_certificate: path("ssl_ca_certs"), client_identity })
    }

    /// Reads the current content of the files, which can be renewed while the node is running.
    pub fn read(&self) -> io::Result<TlsCertificates> {
        let read = |path: &Path| {
            std::fs::read(path).map_err(|cause| io::Error::new(cause.kind(), format!("{}: {cause}", path.display())))
        };
        let client_identity = self.client_identity.as_ref().map(|(certificate, key)| {
            io::Result::Ok(ClientTlsConfig { client_cert: read(certificate)?, client_key: read(key)? })
        });
        let ca_certificate = self.ca_certificate.as_deref().map(read);
        Ok(TlsCertificates { client_tls: client_identity.transpose()?, root_cert: ca_certificate.transpose()? })
    }
}

impl RedisServers {
    /// Parses a Redis URL: `redis://:PASSWORD@HOST:PORT`, a comma-separated list of hosts or complete URLs, or one of
    /// the cluster URL formats. Returns `None` if the URL is invalid.
    pub fn parse(address: &str) -> Option<Self> {
        let (scheme, _) = address.split_once("://")?;
        let (_, is_cluster, is_tls) = SCHEMES.into_iter().find(|(known, ..)| *known == scheme)?;
        let plain = if is_tls { "rediss" } else { "redis" };
        let mut known = Vec::new();
        let mut common = None;
        let mut tls = None;
        for one in address.split(&format!(",{scheme}://")) {
            let rest = one.strip_prefix(scheme).and_then(|rest| rest.strip_prefix("://")).unwrap_or(one);
            let (authority, path) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
            let (credentials, hosts) =
                authority.rsplit_once('@').map_or((None, authority), |(credentials, hosts)| (Some(credentials), hosts));
            // The user and password of the first URL apply to all servers.
            let credentials = *common.get_or_insert(credentials.unwrap_or_default());
            let path = Url::parse(&format!("redis://host{path}")).ok()?;
            if is_tls {
                tls = Some(TlsFiles::from_url(&path)?);
            }
            let extra_hosts = path.query_pairs().filter(|(key, _)| HOST_KEYS.contains(&&**key));
            let extra_hosts: Vec<String> = extra_hosts.map(|(_, host)| host.into_owned()).collect();
            for host in hosts.split(',').chain(extra_hosts.iter().map(String::as_str)) {
                let mut url = Url::parse(&format!("{plain}://{credentials}@{host}")).ok()?;
                url.set_path(path.path());
                url.set_query(path.query());
                known.push(url.into_connection_info().ok()?);
            }
        }
        let are_cluster = is_cluster || known.len() > 1;
        Some(Self { servers: known, is_cluster: are_cluster, tls })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn server_urls_use_the_formats_of_other_products() {
        for (address, are_cluster, expected) in [
            ("redis://h", false, "h:6379 - 0"),
            ("redis://:a%2Fb@h:1/2", false, "h:1 a/b 2"),
            ("redis://h:1,i:2,j", true, "h:1 - 0, i:2 - 0, j:6379 - 0"),
            ("redis://ann:pw@h:1,i:2", true, "h:1 pw 0, i:2 pw 0"),
            ("redis://:pw@h:1,redis://:pw@i:2/", true, "h:1 pw 0, i:2 pw 0"),
            ("redis://:pw@h:1,redis://i:2", true, "h:1 pw 0, i:2 pw 0"),
            ("redis://:pw@h:1?addr=i:2&addr=j:3", true, "h:1 pw 0, i:2 pw 0, j:3 pw 0"),
            ("redis-cluster://h:1?node=i:2", true, "h:1 - 0, i:2 - 0"),
            ("redis+cluster://h:1", true, "h:1 - 0"),
            ("redis://[::1]:1,[::2]:2", true, "::1:1 - 0, ::2:2 - 0"),
        ] {
            let servers = RedisServers::parse(address).unwrap();
            let shown = servers.servers.iter().map(|info| {
                let settings = info.redis_settings();
                format!("{} {} {}", info.addr(), settings.password().unwrap_or("-"), settings.db())
            });
            let shown: Vec<_> = shown.collect();
            assert_eq!((servers.is_cluster, &*shown.join(", ")), (are_cluster, expected), "{address}");
        }
        for wrong in [
            "h:6379",
            "http://h",
            "redis://",
            "redis://h:x",
            "redis://h:1,",
            "redis://h:1,i:x",
            "rediss://h?ssl_cert_reqs=none",
            "rediss://h?ssl_certfile=only.pem",
        ] {
            assert!(RedisServers::parse(wrong).is_none(), "{wrong}");
        }
    }

    #[test]
    fn tls_uses_the_files_in_the_url() {
        let servers =
            RedisServers::parse("rediss://:pw@h:1,i:2/0?ssl_ca_certs=/etc/ca.pem&ssl_certfile=c&ssl_keyfile=k");
        let servers = servers.unwrap();
        let tls =
            TlsFiles { ca_certificate: Some("/etc/ca.pem".into()), client_identity: Some(("c".into(), "k".into())) };
        assert_eq!((servers.tls, servers.is_cluster), (Some(tls.clone()), true));
        assert!(
            matches!(servers.servers[1].addr(), redis::ConnectionAddr::TcpTls { host, port: 2, .. } if host == "i")
        );
        assert!(tls.read().unwrap_err().to_string().starts_with("c: "));
        assert_eq!(RedisServers::parse("valkeys://h").unwrap().tls, Some(TlsFiles::default()));
        assert_eq!(RedisServers::parse("redis://h").unwrap().tls, None);
    }
}
