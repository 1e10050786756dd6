//! Checks `docker-compose.yml` and the Dockerfile without a container engine.
//!
//! Everything that they reference must exist. Each node's file and environment must together form a configuration that
//! `gatewayd` accepts.

use crate::rig::GATEWAYD;
use repository::root;
use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;
use yaml_rust2::{Yaml, YamlLoader};

fn read(file: &str) -> Yaml {
    let text = std::fs::read_to_string(root().join(file)).unwrap();
    YamlLoader::load_from_str(&text).unwrap().remove(0)
}

fn keys(table: &Yaml) -> BTreeSet<String> {
    let table = table.as_hash().into_iter().flatten();
    table.map(|(key, _)| key.as_str().unwrap().to_owned()).collect()
}

fn texts(list: &Yaml) -> Vec<String> {
    list.as_vec().into_iter().flatten().map(|item| item.as_str().unwrap().to_owned()).collect()
}

/// Expands `${NAME:-default}` and `${NAME:?message}` in `text`, as Compose does when nothing else is set.
fn substituted(text: &str) -> String {
    let mut out = String::new();
    let mut rest = text;
    while let Some((before, variable)) = rest.split_once("${") {
        let (variable, after) = variable.split_once('}').unwrap();
        out.push_str(before);
        out.push_str(variable.split_once(":-").map_or("a-value-that-the-user-has-set", |(_, default)| default));
        rest = after;
    }
    out + rest
}

fn environment(service: &Yaml) -> BTreeMap<String, String> {
    let table = service["environment"].as_hash().unwrap();
    table.iter().map(|(key, value)| (key.as_str().unwrap().into(), substituted(value.as_str().unwrap()))).collect()
}

fn nodes(compose: &Yaml) -> Vec<(u8, Yaml)> {
    (1..=3).map(|node| (node, compose["services"][format!("n{node}").as_str()].clone())).collect()
}

#[test]
fn compose_references_only_things_that_exist() {
    let compose = read("docker-compose.yml");
    let services = keys(&compose["services"]);
    let profile = |name: &String| texts(&compose["services"][name.as_str()]["profiles"]).concat();
    let (usual, others): (Vec<_>, Vec<_>) = services.iter().partition(|name| profile(name).is_empty());
    assert_eq!(usual, ["certificates", "n1", "n2", "n3", "postgres", "prometheus", "redis"]);
    assert!(others.iter().all(|name| name.starts_with("marketplace") && profile(name) == "marketplace"), "{others:?}");
    let volumes = keys(&compose["volumes"]);
    let mut ports = BTreeSet::new();
    for name in &services {
        let service = &compose["services"][name.as_str()];
        let context = service["build"].as_str().or_else(|| service["build"]["context"].as_str());
        assert!(service["image"].as_str().is_some() && context.is_none_or(|context| context == "."), "{name}");
        assert!(keys(&service["depends_on"]).is_subset(&services), "{name}");
        for volume in texts(&service["volumes"]) {
            let source = volume.split(':').next().unwrap();
            match source.strip_prefix("./") {
                Some(path) => assert!(root().join(path).exists(), "{name}: {source}"),
                None => assert!(volumes.contains(source), "{name}: {source}"),
            }
        }
        for port in texts(&service["ports"]) {
            let host = port.rsplit_once(':').unwrap().0.to_owned();
            assert!(host.starts_with("127.0.0.1:") && ports.insert(host), "{name}: {port}");
        }
    }
}

#[test]
fn compose_has_no_fixed_secret_and_publishes_no_database() {
    let compose = read("docker-compose.yml");
    let is_required = |text: &str, variable: &str| text.contains(&format!("${{{variable}:?"));
    for name in keys(&compose["services"]) {
        let service = &compose["services"][name.as_str()];
        let is_database = name.ends_with("postgres") || name == "redis";
        assert!(!is_database || texts(&service["ports"]).is_empty(), "{name} publishes a port");
        for variable in keys(&service["environment"]) {
            let value = service["environment"][variable.as_str()].as_str().unwrap();
            let is_secret = variable.ends_with("PASSWORD") || variable.ends_with("_KEY") && !value.starts_with('/');
            let has_no_default = value.starts_with("${") && (value.contains(":?") || value.ends_with(":-}"));
            assert!(!is_secret || has_no_default, "{name}: {variable} is {value}");
        }
    }
    let redis = texts(&compose["services"]["redis"]["command"]);
    assert!(redis.windows(2).any(|pair| pair[0] == "--requirepass" && is_required(&pair[1], "REDIS_PASSWORD")));
    for (node, service) in nodes(&compose) {
        let value = |name: &str| service["environment"][name].as_str().unwrap_or_default();
        assert!(is_required(value("TOKLIGENCE_SEAL_KEY"), "TOKLIGENCE_SEAL_KEY"), "n{node}");
        assert!(is_required(value("PGPASSWORD"), "POSTGRES_PASSWORD"), "n{node}");
        assert!(is_required(value("TOKLIGENCE_IDENTITY__REDIS_URL"), "REDIS_PASSWORD"), "n{node}");
    }
}

#[test]
fn every_compose_node_has_a_valid_configuration() {
    let compose = read("docker-compose.yml");
    let mut members = BTreeSet::new();
    for (node, service) in nodes(&compose) {
        let command = texts(&service["command"]);
        assert_eq!(command, ["serve", "--config", &format!("config/cluster/n{node}.toml")]);
        let environment = environment(&service);
        let mut check = Command::new(GATEWAYD);
        check.current_dir(root()).args(["config", "check", "--config", &command[2]]).env_clear().envs(&environment);
        let checked = check.output().unwrap();
        assert!(checked.status.success(), "n{node}: {}", String::from_utf8_lossy(&checked.stderr));
        // The published port must be the port on which the node listens.
        let port = environment["TOKLIGENCE_HTTP__LISTEN"].rsplit_once(':').unwrap().1.to_owned();
        assert_eq!(texts(&service["ports"]), [format!("127.0.0.1:{port}:{port}")]);
        let peer = environment["TOKLIGENCE_PEER__LISTEN"].rsplit_once(':').unwrap().1;
        let listed = environment["TOKLIGENCE_CLUSTER__INITIAL_MEMBERS"].split(',').map(str::to_owned);
        let listed: BTreeSet<_> = listed.collect();
        assert!(listed.contains(&format!("{node}=n{node}:{peer}")), "{listed:?}");
        members.insert(listed);
        for (key, file) in
            [("CERT", format!("node-{node}.pem")), ("KEY", format!("node-{node}.key")), ("CA", "ca.pem".into())]
        {
            assert_eq!(environment[&format!("TOKLIGENCE_PEER__{key}")], format!("/certificates/{file}"));
        }
        let data = std::fs::read_to_string(root().join(&command[2])).unwrap();
        assert!(data.contains(&format!("data_dir = \"data/cluster/n{node}\"")));
        assert!(texts(&service["volumes"]).contains(&format!("n{node}:/gateway/data/cluster")));
    }
    assert_eq!(members.len(), 1, "all nodes name the same members");
}

#[test]
fn prometheus_scrapes_every_node_at_its_listen_address() {
    let compose = read("docker-compose.yml");
    let prometheus = read("config/cluster/prometheus.yml");
    let targets = texts(&prometheus["scrape_configs"][0]["static_configs"][0]["targets"]);
    let listens = nodes(&compose).into_iter().map(|(node, service)| {
        let listen = environment(&service)["TOKLIGENCE_HTTP__LISTEN"].clone();
        format!("n{node}:{}", listen.rsplit_once(':').unwrap().1)
    });
    assert_eq!(targets, listens.collect::<Vec<_>>());
}

#[test]
fn the_image_copies_existing_files_and_runs_the_daemon() {
    let text = std::fs::read_to_string(root().join("Dockerfile")).unwrap();
    // The last stage is the one that is built by default.
    let text = &text[text.rfind("\nFROM ").unwrap()..];
    let lines: Vec<Vec<&str>> = text.lines().map(|line| line.split_whitespace().collect()).collect();
    let instructions =
        |word: &str| lines.iter().filter(|line| line.first() == Some(&word)).cloned().collect::<Vec<_>>();
    assert!(text.contains("COPY --from=programs"), "{text}");
    for copy in instructions("COPY").iter().filter(|copy| !copy[1].starts_with("--from")) {
        for source in &copy[1..copy.len() - 1] {
            assert!(root().join(source).exists(), "{source}");
        }
    }
    assert_eq!(instructions("ENTRYPOINT")[0].join(" "), "ENTRYPOINT [\"gatewayd\"]");
    assert!(text.contains("CMD [\"serve\", \"--config\", \"config/cluster/n1.toml\"]"));
    assert!(text.contains("USER gateway"), "the daemon does not run as root");
}
