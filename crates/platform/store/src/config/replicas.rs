//! The replicas of a model that runs on one's own machines: how they are found, and what one of them takes.

use super::{Auth, Dialect, Pool};
use ledger::entry::ReplicaTerms;
use ledger::state::REPLICAS_MAX;
use reqwest::Url;
use serde::{Deserialize, Serialize};

/// `[provider.local."MODEL".replicas]`. Each replica is called as `base_url` says, at its own host and port.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Replicas {
    /// How they are found.
    pub find: FindReplicas,
    /// Those of a list, as `HOST:PORT`.
    pub addresses: Vec<String>,
    /// What prints them.
    pub command: String,
    /// Their Service in Kubernetes, as `NAMESPACE/NAME`.
    pub service: String,
    /// Where the API of Kubernetes is.
    pub kubernetes_url: String,
    /// The folder with `token` and `ca.crt` for it.
    pub kubernetes_dir: String,
    /// How often they are looked for.
    pub find_every_ms: u64,
    /// Requests that one runs at once; 0: as its engine says.
    pub slots: u32,
    /// The KV memory of one, in tokens; 0: as its engine says.
    pub kv_tokens: u32,
    /// How much of that is given out.
    pub kv_percent: u8,
    /// How fast one reads a prompt that it has not cached.
    pub prompt_tokens_per_sec: u64,
    /// How long a request should wait at the most.
    pub wait_aim_ms: u64,
    /// For how long a replica stays wanted after it was needed.
    pub keep_ms: u64,
}

impl Default for Replicas {
    fn default() -> Self {
        Self {
            find: FindReplicas::Off,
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

/// How replicas are found.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FindReplicas {
    /// The model has none.
    #[default]
    Off,
    /// They are written in `addresses`.
    List,
    /// Every address of the host of `base_url` is one.
    Dns,
    /// The endpoints of a Service.
    Kubernetes,
    /// A command prints them.
    Command,
}

impl Replicas {
    /// What the ledger needs of this.
    pub fn terms(&self) -> ReplicaTerms {
        ReplicaTerms {
            kv_percent: self.kv_percent,
            prompt_tokens_per_sec: self.prompt_tokens_per_sec,
            wait_aim_us: self.wait_aim_ms.saturating_mul(1_000),
        }
    }

    /// The namespace and the name of the Service.
    pub fn service(&self) -> Option<(&str, &str)> {
        let is_name =
            |name: &str| !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
        self.service.split_once('/').filter(|(namespace, name)| is_name(namespace) && is_name(name))
    }

    /// The key that has the node run or read something, and says other than the node's file does. No route may set such a one.
    pub(super) fn beyond(&self, in_file: &Self) -> Option<&'static str> {
        [
            ("command", &self.command, &in_file.command),
            ("kubernetes_url", &self.kubernetes_url, &in_file.kubernetes_url),
            ("kubernetes_dir", &self.kubernetes_dir, &in_file.kubernetes_dir),
        ]
        .into_iter()
        .find_map(|(key, own, in_file)| (own != in_file).then_some(key))
    }
}

/// A replica's address as `HOST:PORT`, however it is written: with this port where it names none, and of a URL its host and port.
pub fn replica_address(written: &str, port: u16) -> Option<String> {
    let written = written.trim();
    let rest = written.split_once("://").map_or(written, |(_, rest)| rest);
    let rest = if rest.parse::<std::net::Ipv6Addr>().is_ok() { format!("[{rest}]") } else { rest.to_owned() };
    // Under a scheme without a usual port every port stays as it is written.
    let url = Url::parse(&format!("replica://{rest}"))
        .ok()
        .filter(|url| url.username().is_empty() && url.password().is_none())?;
    let is_plain = |host: &&str| {
        host.len() <= 253 && host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._:[]".contains(&byte))
    };
    let host = url.host_str().filter(|host| !host.is_empty()).filter(is_plain)?;
    Some(format!("{}:{}", host.to_ascii_lowercase(), url.port().unwrap_or(port)))
}

/// Tells what is wrong with the replicas of a pool.
pub(super) fn check(pool: &Pool, problem: &mut impl FnMut(&str, String)) {
    let replicas = &pool.replicas;
    let mut problem = |key: &str, message: &str| problem(&format!("replicas.{key}"), message.to_owned());
    match replicas.find {
        FindReplicas::Off if *replicas == Replicas::default() => return,
        FindReplicas::Off => problem("find", "must say how replicas are found: list, dns, kubernetes or command"),
        FindReplicas::List if replicas.addresses.is_empty() => {
            problem("addresses", "must name the replicas, each as HOST:PORT")
        }
        FindReplicas::Command if replicas.command.trim().is_empty() => {
            problem("command", "must be a command that prints the replicas, each as HOST:PORT");
        }
        FindReplicas::Kubernetes if replicas.service().is_none() => {
            problem("service", "must be NAMESPACE/NAME of a Service")
        }
        _ => {}
    }
    if !pool.targets.is_empty()
        || pool.auth != Auth::Key
        || matches!(pool.dialect, Dialect::Loopback | Dialect::Marketplace)
    {
        problem("find", "is for a model with one `base_url` of your own, without `targets` and `auth`");
    }
    for address in replicas.addresses.iter().filter(|address| replica_address(address, 1).is_none()) {
        problem("addresses", &format!("`{}` is no HOST:PORT", crate::redact::url(address)));
    }
    if replicas.addresses.len() > REPLICAS_MAX {
        problem("addresses", &format!("must name at most {REPLICAS_MAX}"));
    }
    if !Url::parse(&replicas.kubernetes_url).is_ok_and(|url| ["http", "https"].contains(&url.scheme())) {
        problem("kubernetes_url", "must be an http:// or https:// address");
    }
    if !(10..=100).contains(&replicas.kv_percent) {
        problem("kv_percent", "must be 10 to 100");
    }
    if replicas.find_every_ms < 100 {
        problem("find_every_ms", "must be at least 100");
    }
    for (key, value) in
        [("prompt_tokens_per_sec", replicas.prompt_tokens_per_sec), ("wait_aim_ms", replicas.wait_aim_ms)]
    {
        if value == 0 {
            problem(key, "must be above 0");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_read_as_people_write_it() {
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
    fn what_a_way_of_finding_lacks_is_named() {
        for (replicas, key) in [
            (Replicas { slots: 4, ..Replicas::default() }, "replicas.find"),
            (Replicas { find: FindReplicas::List, ..Replicas::default() }, "replicas.addresses"),
            (Replicas { find: FindReplicas::Command, ..Replicas::default() }, "replicas.command"),
            (
                Replicas { find: FindReplicas::Kubernetes, service: "a/../b".into(), ..Replicas::default() },
                "replicas.service",
            ),
        ] {
            let mut keys = Vec::new();
            check(&Pool { replicas, ..Pool::default() }, &mut |key, _| keys.push(key.to_owned()));
            assert_eq!(keys, [key]);
        }
    }
}
