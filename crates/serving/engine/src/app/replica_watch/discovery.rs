//! Discovers the addresses of a model's replicas from a static list, DNS, Kubernetes or a command.

use crate::resources::memory::read_document;
use gateway_config::{ReplicaDiscovery, Replicas, replica_address};
use ledger::state::REPLICAS_MAX;
use reqwest::Url;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::Path;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncReadExt;

const DISCOVERY_TIMEOUT: Duration = Duration::from_secs(10);
const STDOUT_BYTES_MAX: u64 = 1 << 20;
/// The maximum size of a response from the Kubernetes API.
const OBJECT_BYTES_MAX: usize = 8 << 20;

/// The messages with which the C libraries of Linux and macOS report that a name has no address.
///
/// A headless Service without pods has no address. Only the message text distinguishes this case from an unresponsive
/// resolver.
const NO_ADDRESS_ERRORS: [&str; 4] = ["not known", "No address", "does not resolve", "no usable address"];

/// The discovered `HOST:PORT` addresses, each with whether the discovery source reports it as ready.
pub(super) type DiscoveredAddresses = BTreeMap<Arc<str>, bool>;

pub(super) struct ReplicaFinder {
    config: Arc<Replicas>,
    base: Url,
    kubernetes_client: Option<reqwest::Client>,
}

impl ReplicaFinder {
    pub(super) fn new(config: Arc<Replicas>, base: Url) -> Self {
        Self { config, base, kubernetes_client: None }
    }

    /// Returns the current replica addresses, or the reason that discovery failed.
    pub(super) async fn find(&mut self) -> Result<DiscoveredAddresses, String> {
        let port = self.base.port_or_known_default().unwrap_or(80);
        let found = async {
            match self.config.find {
                ReplicaDiscovery::Off => Ok(DiscoveredAddresses::new()),
                ReplicaDiscovery::List => parse_addresses(&self.config.addresses.join("\n"), port),
                ReplicaDiscovery::Dns => resolve_dns(self.base.host_str().unwrap_or_default(), port).await,
                ReplicaDiscovery::Command => parse_addresses(&run_command(&self.config.command).await?, port),
                ReplicaDiscovery::Kubernetes => self.find_in_kubernetes(port).await,
            }
        };
        let found =
            tokio::time::timeout(DISCOVERY_TIMEOUT, found).await.map_err(|_| "discovery timed out after 10 s")??;
        if found.len() > REPLICAS_MAX {
            return Err(format!("found {} replicas, but a model can have at most {REPLICAS_MAX}", found.len()));
        }
        Ok(found)
    }

    /// Returns the addresses of the Service's pods. `port` is the port of the base URL.
    async fn find_in_kubernetes(&mut self, port: u16) -> Result<DiscoveredAddresses, String> {
        let config = self.config.clone();
        let (namespace, name) =
            config.service().ok_or("`service` must have the form NAMESPACE/NAME, e.g. default/vllm")?;
        let path = format!(
            "/apis/discovery.k8s.io/v1/namespaces/{namespace}/endpointslices\
             ?labelSelector=kubernetes.io%2Fservice-name%3D{name}"
        );
        let list = self.fetch_object(&path, &format!("list endpointslices in namespace {namespace}")).await?;
        let slices = list["items"].as_array().ok_or("the Kubernetes API did not return a list of endpoints")?;
        if let Some(found) = endpoints(slices, port, None) {
            return Ok(found);
        }
        // Slices list the pods' ports in no particular order. Only the Service maps its own port to one of them.
        let path = format!("/api/v1/namespaces/{namespace}/services/{name}");
        let service = self.fetch_object(&path, &format!("get services in namespace {namespace}")).await;
        let ambiguous = |cause: &str| {
            let ports: BTreeSet<_> = slices.iter().flat_map(tcp_ports).collect();
            let ports: Vec<_> = ports.iter().map(|(name, port)| format!("{port} ({name})")).collect();
            format!(
                "cannot choose a port of Service {namespace}/{name}: {cause}. Use one of the pods' ports in \
                 `base_url`: {}",
                ports.join(", ")
            )
        };
        let service = service.map_err(|cause| ambiguous(&cause))?;
        let port_name = tcp_ports(&service["spec"]).find(|(_, number)| *number == port).map(|(name, _)| name);
        endpoints(slices, port, port_name).ok_or_else(|| ambiguous(&format!("the Service has no port {port}")))
    }

    /// Fetches an object from the Kubernetes API. `permission` describes the access that the request needs. The token
    /// is read on every call, because Kubernetes rotates it.
    async fn fetch_object(&mut self, path: &str, permission: &str) -> Result<Value, String> {
        let dir = Path::new(&self.config.kubernetes_dir);
        let client = match self.kubernetes_client.take() {
            Some(client) => client,
            None => {
                let pem = tokio::fs::read(dir.join("ca.crt")).await.unwrap_or_default();
                let authorities: Vec<_> = CertificateDer::pem_slice_iter(&pem).flatten().collect();
                let tls = net::tls::config_with(&authorities).map_err(|cause| cause.to_string())?;
                let builder = reqwest::Client::builder().tls_backend_preconfigured(tls).no_proxy();
                builder.redirect(reqwest::redirect::Policy::none()).build().map_err(|cause| cause.to_string())?
            }
        };
        let api = self.config.kubernetes_url.trim_end_matches('/');
        let mut request = client.get(format!("{api}{path}"));
        if let Ok(token) = tokio::fs::read_to_string(dir.join("token")).await {
            request = request.bearer_auth(token.trim());
        }
        let response = request
            .send()
            .await
            .map_err(|_| "cannot connect to the Kubernetes API; check `kubernetes_url` and `ca.crt`")?;
        self.kubernetes_client = Some(client);
        match response.status().as_u16() {
            200 => {
                let body = read_document(response, OBJECT_BYTES_MAX).await;
                let body = body.map_err(|cause| format!("the response of the Kubernetes API {cause}"))?;
                serde_json::from_slice(&body).map_err(|_| "the Kubernetes API did not return JSON".to_owned())
            }
            401 | 403 => {
                Err(format!("the Kubernetes API denied access; allow the gateway's service account to {permission}"))
            }
            status => Err(format!("the Kubernetes API returned HTTP status {status}")),
        }
    }
}

/// Parses addresses that are separated by whitespace, commas or semicolons. `#` starts a comment.
fn parse_addresses(text: &str, port: u16) -> Result<DiscoveredAddresses, String> {
    let lines = text.lines().map(|line| line.split('#').next().unwrap_or_default());
    let words = lines.flat_map(|line| line.split([' ', '\t', ',', ';'])).filter(|word| !word.trim().is_empty());
    // The error omits the entry, because a command may have printed a secret by mistake.
    let read = |(at, word)| {
        replica_address(word, port)
            .ok_or_else(|| format!("entry {} of the replica list is not in the form HOST:PORT", at + 1))
    };
    words.enumerate().map(|word| Ok((read(word)?.into(), true))).collect()
}

async fn resolve_dns(host: &str, port: u16) -> Result<DiscoveredAddresses, String> {
    let all: Vec<SocketAddr> = match tokio::net::lookup_host(format!("{host}:{port}")).await {
        Ok(all) => all.collect(),
        Err(cause) if NO_ADDRESS_ERRORS.iter().any(|words| cause.to_string().contains(words)) => Vec::new(),
        Err(cause) => return Err(format!("DNS lookup of {host} failed: {cause}")),
    };
    // A machine with both an IPv4 and an IPv6 address must count as one replica.
    let has_v4 = all.iter().any(SocketAddr::is_ipv4);
    Ok(all
        .iter()
        .filter(|address| address.is_ipv4() == has_v4)
        .map(|address| (address.to_string().into(), true))
        .collect())
}

/// Runs a command from the node's configuration file and returns its standard output. Its standard error goes to the
/// same place as the log.
async fn run_command(command: &str) -> Result<String, String> {
    let failed = |cause: std::io::Error| format!("cannot run `command` or read its output: {cause}");
    let mut shell = tokio::process::Command::new("sh");
    let mut child = shell
        .args(["-c", command])
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .map_err(failed)?;
    let mut output = Vec::new();
    if let Some(pipe) = child.stdout.take()
        && pipe.take(STDOUT_BYTES_MAX).read_to_end(&mut output).await.map_err(failed)? as u64 == STDOUT_BYTES_MAX
    {
        return Err("`command` printed more than 1 MB".to_owned());
    }
    let status = child.wait().await.map_err(failed)?;
    if !status.success() {
        return Err(format!("`command` failed with {status}"));
    }
    base::text_file::decode(&output).map_err(|error| format!("cannot read the output of `command`: {error}"))
}

/// Returns the name and number of each TCP port of an `EndpointSlice` or of a Service's `spec`.
fn tcp_ports(object: &Value) -> impl Iterator<Item = (&str, u16)> {
    let ports = object["ports"].as_array().into_iter().flatten();
    let tcp = ports.filter(|port| port["protocol"].as_str().is_none_or(|protocol| protocol == "TCP"));
    tcp.filter_map(|port| Some((port["name"].as_str().unwrap_or_default(), port["port"].as_u64()?.try_into().ok()?)))
}

/// Returns the pod addresses in `EndpointSlice` objects, excluding terminating pods.
///
/// With `port_name`, uses the port of that name and skips the pods that lack it. Otherwise, uses `port` if a slice
/// lists it, or else the slice's only port. Returns `None` if that leaves several ports to choose from.
///
/// Source: `EndpointConditions` in discovery.k8s.io/v1. An absent `ready` means true, and an absent `terminating` means
/// false.
fn endpoints(slices: &[Value], port: u16, port_name: Option<&str>) -> Option<DiscoveredAddresses> {
    let mut slices: Vec<&Value> = slices.iter().collect();
    // A dual-stack pod appears in two slices. Prefer its IPv4 address.
    slices.sort_by_key(|slice| slice["addressType"] != "IPv4");
    let mut found = DiscoveredAddresses::new();
    let mut pods = BTreeSet::new();
    for slice in slices {
        let is_candidate = |(name, _): &(&str, u16)| port_name.is_none_or(|wanted| wanted == *name);
        let ports: Vec<u16> = tcp_ports(slice).filter(is_candidate).map(|(_, number)| number).collect();
        let port = match ports[..] {
            [] if port_name.is_some() => continue,
            [only] => only,
            _ if ports.is_empty() || ports.contains(&port) => port,
            _ => return None,
        };
        for endpoint in slice["endpoints"].as_array().into_iter().flatten() {
            let conditions = &endpoint["conditions"];
            let is_new = endpoint["targetRef"]["uid"].as_str().is_none_or(|pod| pods.insert(pod.to_owned()));
            let address = endpoint["addresses"][0].as_str().and_then(|address| replica_address(address, port));
            if let Some(address) = address.filter(|_| is_new && conditions["terminating"] != true) {
                found.insert(address.into(), conditions["ready"] != false);
            }
        }
    }
    Some(found)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn pairs(found: &DiscoveredAddresses) -> Vec<(&str, bool)> {
        found.iter().map(|(address, is_ready)| (&**address, *is_ready)).collect()
    }

    #[test]
    fn a_pod_is_one_replica_until_it_is_terminating() {
        let pod = |uid: &str, address: &str, conditions| json!({"addresses": [address], "conditions": conditions, "targetRef": {"uid": uid}});
        let list = json!({"items": [
            {"addressType": "IPv6", "ports": [{"port": 8000}], "endpoints": [pod("a", "fd00::1", json!({})), pod("d", "fd00::4", json!({}))]},
            {"addressType": "IPv4", "ports": [{"port": 8000}], "endpoints": [
                pod("a", "10.0.0.1", json!({"ready": true})),
                pod("b", "10.0.0.2", json!({"ready": false, "terminating": false})),
                pod("c", "10.0.0.3", json!({"ready": false, "serving": true, "terminating": true})),
            ]},
            {"addressType": "IPv4", "ports": null, "endpoints": null},
        ]});
        assert_eq!(
            pairs(&endpoints(list["items"].as_array().unwrap(), 80, None).unwrap()),
            [("10.0.0.1:8000", true), ("10.0.0.2:8000", false), ("[fd00::4]:8000", true)]
        );
    }

    #[test]
    fn one_of_several_ports_is_chosen_by_number_or_name_and_never_by_position() {
        let slice = |address: &str, ports| json!({"ports": ports, "endpoints": [{"addresses": [address]}]});
        let zmq = json!({"name": "zmq", "port": 55555});
        let slices = [
            slice("10.0.0.1", json!([zmq, {"name": "http", "port": 8000}])),
            slice("10.0.0.2", json!([zmq, {"name": "http", "port": 8001}])),
            slice("10.0.0.3", json!([zmq])),
        ];
        assert_eq!(endpoints(&slices, 80, None), None);
        assert_eq!(pairs(&endpoints(&slices[..1], 8000, None).unwrap()), [("10.0.0.1:8000", true)]);
        let by_name = endpoints(&slices, 80, Some("http")).unwrap();
        assert_eq!(pairs(&by_name), [("10.0.0.1:8000", true), ("10.0.0.2:8001", true)]);
        let with_udp = [slice("10.0.0.1", json!([{"port": 53, "protocol": "UDP"}, {"port": 8000}]))];
        assert_eq!(pairs(&endpoints(&with_udp, 80, None).unwrap()), [("10.0.0.1:8000", true)]);
    }

    #[test]
    fn a_replica_list_is_parsed_from_command_output() {
        let found = parse_addresses("# the GPUs\r\na:1, b\r\n\r\nhttp://c:3/v1 a:1 # again\n", 2).unwrap();
        assert_eq!(pairs(&found), [("a:1", true), ("b:2", true), ("c:3", true)]);
        let problem = parse_addresses("a:1 token=hunter2", 2).unwrap_err();
        assert_eq!(problem, "entry 2 of the replica list is not in the form HOST:PORT");
    }
}
