//! Where Redis is: one server, or some of a cluster's, as people and other products write that.

use redis::{ClientTlsConfig, ConnectionInfo, IntoConnectionInfo, TlsCertificates};
use reqwest::Url;
use std::io;
use std::path::{Path, PathBuf};

/// What addresses begin with, whether they say that it is a cluster, and whether it is TLS. Those of a cluster come from the Rust client
/// `fred` and from `limits` for Python, those of Valkey from its own clients.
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

/// By what further hosts are named behind a question mark: `addr` by go-redis, `node` by `fred`.
const HOST_KEYS: [&str; 2] = ["addr", "node"];

/// The servers that an address names.
pub(crate) struct RedisServers {
    /// All have the same password.
    pub(crate) known: Vec<ConnectionInfo>,
    /// Whether the address says that they are a cluster. One server may be part of one, too.
    pub(crate) are_cluster: bool,
    /// What TLS goes by.
    pub(crate) tls: Option<TlsFiles>,
}

/// Files by which servers are trusted, and by which they trust this node: named as redis-py names them, `ssl_ca_certs`, `ssl_certfile` and
/// `ssl_keyfile`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct TlsFiles {
    authority: Option<PathBuf>,
    own: Option<(PathBuf, PathBuf)>,
}

impl TlsFiles {
    /// Reads those that an address names; others may stand there, but none that would have any certificate trusted.
    fn named_in(url: &Url) -> Option<Self> {
        let named = |key: &str| url.query_pairs().find(|(name, _)| name == key).map(|(_, value)| value.into_owned());
        if named("ssl_cert_reqs").is_some_and(|checked| checked != "required") {
            return None;
        }
        let path = |key: &str| named(key).map(PathBuf::from);
        let own = match (path("ssl_certfile"), path("ssl_keyfile")) {
            (Some(certificate), Some(key)) => Some((certificate, key)),
            (None, None) => None,
            _ => return None,
        };
        Some(Self { authority: path("ssl_ca_certs"), own })
    }

    /// What they hold now: they are renewed while the node runs.
    ///
    /// # Errors
    /// When one cannot be read.
    pub(crate) fn read(&self) -> io::Result<TlsCertificates> {
        let read = |path: &Path| {
            std::fs::read(path).map_err(|cause| io::Error::new(cause.kind(), format!("{}: {cause}", path.display())))
        };
        let own = self.own.as_ref().map(|(certificate, key)| {
            io::Result::Ok(ClientTlsConfig { client_cert: read(certificate)?, client_key: read(key)? })
        });
        let authority = self.authority.as_deref().map(read);
        Ok(TlsCertificates { client_tls: own.transpose()?, root_cert: authority.transpose()? })
    }
}

impl RedisServers {
    /// Reads `redis://:PASSWORD@HOST:PORT`, several hosts or whole addresses with commas between them, and the forms of a cluster.
    pub(crate) fn parse(address: &str) -> Option<Self> {
        let (scheme, _) = address.split_once("://")?;
        let (_, is_cluster, is_tls) = SCHEMES.into_iter().find(|(known, ..)| *known == scheme)?;
        let plain = if is_tls { "rediss" } else { "redis" };
        let (mut known, mut common, mut tls) = (Vec::new(), None, None);
        for one in address.split(&format!(",{scheme}://")) {
            let rest = one.strip_prefix(scheme).and_then(|rest| rest.strip_prefix("://")).unwrap_or(one);
            let (place, path) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
            let (who, hosts) = place.rsplit_once('@').map_or((None, place), |(who, hosts)| (Some(who), hosts));
            // What is said once of user and password holds for all.
            let who = *common.get_or_insert(who.unwrap_or_default());
            let path = Url::parse(&format!("redis://host{path}")).ok()?;
            if is_tls {
                tls = Some(TlsFiles::named_in(&path)?);
            }
            let further = path.query_pairs().filter(|(key, _)| HOST_KEYS.contains(&&**key));
            let further: Vec<String> = further.map(|(_, host)| host.into_owned()).collect();
            for host in hosts.split(',').chain(further.iter().map(String::as_str)) {
                let mut url = Url::parse(&format!("{plain}://{who}@{host}")).ok()?;
                url.set_path(path.path());
                url.set_query(path.query());
                known.push(url.into_connection_info().ok()?);
            }
        }
        let are_cluster = is_cluster || known.len() > 1;
        Some(Self { known, are_cluster, tls })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn servers_are_named_as_other_products_name_them() {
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
            let shown = servers.known.iter().map(|info| {
                let settings = info.redis_settings();
                format!("{} {} {}", info.addr(), settings.password().unwrap_or("-"), settings.db())
            });
            let shown: Vec<_> = shown.collect();
            assert_eq!((servers.are_cluster, &*shown.join(", ")), (are_cluster, expected), "{address}");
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
    fn tls_has_the_files_that_the_address_names() {
        let servers =
            RedisServers::parse("rediss://:pw@h:1,i:2/0?ssl_ca_certs=/etc/ca.pem&ssl_certfile=c&ssl_keyfile=k");
        let servers = servers.unwrap();
        let tls = TlsFiles { authority: Some("/etc/ca.pem".into()), own: Some(("c".into(), "k".into())) };
        assert_eq!((servers.tls, servers.are_cluster), (Some(tls.clone()), true));
        assert!(matches!(servers.known[1].addr(), redis::ConnectionAddr::TcpTls { host, port: 2, .. } if host == "i"));
        assert!(tls.read().unwrap_err().to_string().starts_with("c: "));
        assert_eq!(RedisServers::parse("valkeys://h").unwrap().tls, Some(TlsFiles::default()));
        assert_eq!(RedisServers::parse("redis://h").unwrap().tls, None);
    }
}
