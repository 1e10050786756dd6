//! The discovery and capacity settings for the replicas of a self-hosted model.

use super::{Auth, Dialect, Pool};
use ledger::entry::ReplicaSettings;
use ledger::state::REPLICAS_MAX;
use reqwest::Url;
use serde::{Deserialize, Serialize};

/// The `[provider.local."MODEL".replicas]` section, which configures the replicas of a self-hosted model. Requests to a
/// replica use `base_url` with the replica's host and port.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Replicas {
    /// The method for discovering replicas.
    pub find: ReplicaDiscovery,
    /// The static list of replicas, as `HOST:PORT`.
    pub addresses: Vec<String>,
    /// The command that prints the addresses of the replicas.
    pub command: String,
    /// The Kubernetes Service of the replicas, as `NAMESPACE/NAME`.
    pub service: String,
    /// The URL of the Kubernetes API.
    pub kubernetes_url: String,
    /// The directory that contains `token` and `ca.crt` for the Kubernetes API.
    pub kubernetes_dir: String,
    /// The interval between discovery runs.
    pub find_every_ms: u64,
    /// The number of concurrent requests per replica. 0 uses the value that the inference engine reports.
    pub slots: u32,
    /// The KV cache size of each replica, in tokens. 0 uses the value that the inference engine reports.
    pub kv_tokens: u32,
    /// The percentage of the KV cache that can be allocated to requests.
    pub kv_percent: u8,
    /// The number of uncached input tokens that a replica processes per second.
    pub prompt_tokens_per_sec: u64,
    /// The longest time that a request should have to wait in the queue, in milliseconds. It is not a timeout, and is
    /// used to calculate the desired number of replicas.
    pub wait_aim_ms: u64,
    /// The scale-down delay, in milliseconds. A replica still counts toward the desired number of replicas for this
    /// long after it was last needed.
    pub keep_ms: u64,
}

impl Default for Replicas {
    fn default() -> Self {
        Self {
            find: ReplicaDiscovery::Off,
            addresses: Vec::new(),
            command: String::new(),
            service: String::new(),
            kubernetes_url: "https://kubernetes.default.svc".to_owned(),
            kubernetes_dir: "/var/run/secrets/kubernetes.io/serviceaccount".to_owned(),
            find_every_ms: 2_000,
            slots: 0,
            kv_tokens: 0,
            kv_percent: 100,
            prompt_tokens_per_sec: 20_000,
            wait_aim_ms: 2_000,
            keep_ms: 60_000,
        }
    }
}

/// The method for discovering replicas.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReplicaDiscovery {
    /// The model has no replicas.
    #[default]
    Off,
    /// The replicas are listed in `addresses`.
    List,
    /// Each IP address to which the host in `base_url` resolves is a replica.
    Dns,
    /// Each endpoint of a Kubernetes Service is a replica.
    Kubernetes,
    /// A command prints the addresses of the replicas.
    Command,
}

impl Replicas {
    /// Returns the subset of these settings that the ledger uses to assign requests to replicas and to calculate the
    /// desired number of replicas.
    pub fn ledger_settings(&self) -> ReplicaSettings {
        ReplicaSettings {
            kv_percent: self.kv_percent,
            prompt_tokens_per_sec: self.prompt_tokens_per_sec,
            wait_aim_us: self.wait_aim_ms.saturating_mul(1_000),
        }
    }

    /// Splits the `service` setting into the `(namespace, name)` of the Kubernetes Service. Returns `None` if it is not
    /// a valid `NAMESPACE/NAME`.
    pub fn service(&self) -> Option<(&str, &str)> {
        let is_name =
            |name: &str| !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
        self.service.split_once('/').filter(|(namespace, name)| is_name(namespace) && is_name(name))
    }

    /// Compares `command`, `kubernetes_url` and `kubernetes_dir` with `in_file`, the settings in the configuration
    /// file. Returns the name of the first that differs, or `None` if all are equal. These settings must not be changed
    /// through the API, because they control which command the node runs and which files it reads.
    pub(super) fn changed_protected_field(&self, in_file: &Self) -> Option<&'static str> {
        [
            ("command", &self.command, &in_file.command),
            ("kubernetes_url", &self.kubernetes_url, &in_file.kubernetes_url),
            ("kubernetes_dir", &self.kubernetes_dir, &in_file.kubernetes_dir),
        ]
        .into_iter()
        .find_map(|(key, own, in_file)| (own != in_file).then_some(key))
    }
}

/// Normalizes a replica's address to `HOST:PORT`, or returns `None` if it is invalid. `written` can be a host, a host
/// with a port, or a URL. `port` is used if `written` has no port.
pub fn replica_address(written: &str, port: u16) -> Option<String> {
    let written = written.trim();
    let rest = written.split_once("://").map_or(written, |(_, rest)| rest);
    let rest = if rest.parse::<std::net::Ipv6Addr>().is_ok() { format!("[{rest}]") } else { rest.to_owned() };
    // Use a scheme without a default port, so that the parser preserves every explicit port.
    let url = Url::parse(&format!("replica://{rest}"))
        .ok()
        .filter(|url| url.username().is_empty() && url.password().is_none())?;
    let is_plain = |host: &&str| {
        host.len() <= 253 && host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._:[]".contains(&byte))
    };
    let host = url.host_str().filter(|host| !host.is_empty()).filter(is_plain)?;
    Some(format!("{}:{}", host.to_ascii_lowercase(), url.port().unwrap_or(port)))
}

/// Validates a pool's replica settings and reports each problem to `problem`.
pub(super) fn check(pool: &Pool, problem: &mut impl FnMut(&str, String)) {
    let replicas = &pool.replicas;
    let mut problem = |key: &str, message: &str| problem(&format!("replicas.{key}"), message.to_owned());
    match replicas.find {
        ReplicaDiscovery::Off if *replicas == Replicas::default() => return,
        ReplicaDiscovery::Off => {
            problem("find", "must specify how replicas are discovered: list, dns, kubernetes or command")
        }
        ReplicaDiscovery::List if replicas.addresses.is_empty() => {
            problem("addresses", "must list the replicas as HOST:PORT")
        }
        ReplicaDiscovery::Command if replicas.command.trim().is_empty() => {
            problem("command", "must be a command that prints each replica as HOST:PORT");
        }
        ReplicaDiscovery::Kubernetes if replicas.service().is_none() => {
            problem("service", "must be a Kubernetes Service in the format NAMESPACE/NAME")
        }
        _ => {}
    }
    if !pool.targets.is_empty()
        || pool.auth != Auth::Key
        || matches!(pool.dialect, Dialect::Loopback | Dialect::Marketplace)
    {
        problem("find", "requires a self-hosted model with a single `base_url` and no `targets` or `auth`");
    }
    for address in replicas.addresses.iter().filter(|address| replica_address(address, 1).is_none()) {
        problem("addresses", &format!("`{}` must have the format HOST:PORT", crate::redact::url(address)));
    }
    if replicas.addresses.len() > REPLICAS_MAX {
        problem("addresses", &format!("can list at most {REPLICAS_MAX} replicas"));
    }
    if !Url::parse(&replicas.kubernetes_url).is_ok_and(|url| ["http", "https"].contains(&url.scheme())) {
        problem("kubernetes_url", "must be an http:// or https:// URL");
    }
    if !(10..=100).contains(&replicas.kv_percent) {
        problem("kv_percent", "must be between 10 and 100");
    }
    if replicas.find_every_ms < 100 {
        problem("find_every_ms", "must be at least 100");
    }
    for (key, value) in
        [("prompt_tokens_per_sec", replicas.prompt_tokens_per_sec), ("wait_aim_ms", replicas.wait_aim_ms)]
    {
        if value == 0 {
            problem(key, "must be greater than 0");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_parsed_as_users_write_it() {
        for (written, read) in [
            ("10.0.0.7:80", Some("10.0.0.7:80")),
            (" GPU-1\r", Some("gpu-1:8000")),
            ("http://gpu-1:9000/v1", Some("gpu-1:9000")),
            ("fd00::7", Some("[fd00::7]:8000")),
            ("[fd00::7]:1", Some("[fd00::7]:1")),
            ("gpu:port", None),
            ("ann:secret@gpu", None),
            ("<none>", None),
            ("", None),
        ] {
            assert_eq!(replica_address(written, 8_000).as_deref(), read, "{written}");
        }
    }

    #[test]
    fn missing_discovery_settings_are_reported() {
        for (replicas, key) in [
            (Replicas { slots: 4, ..Replicas::default() }, "replicas.find"),
            (Replicas { find: ReplicaDiscovery::List, ..Replicas::default() }, "replicas.addresses"),
            (Replicas { find: ReplicaDiscovery::Command, ..Replicas::default() }, "replicas.command"),
            (
                Replicas { find: ReplicaDiscovery::Kubernetes, service: "a/../b".into(), ..Replicas::default() },
                "replicas.service",
            ),
        ] {
            let mut keys = Vec::new();
            check(&Pool { replicas, ..Pool::default() }, &mut |key, _| keys.push(key.to_owned()));
            assert_eq!(keys, [key]);
        }
    }
}
