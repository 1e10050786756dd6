//! Checks the files in `deploy/` without a cluster, Grafana or systemd.
//!
//! The metrics, sections and files that they reference must exist, and the programs must accept the nodes'
//! configuration.

use crate::command::GATEWAY;
use crate::rig::GATEWAYD;
use repository::root;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::{Command, Output};
use yaml_rust2::{Yaml, YamlLoader};

fn read(file: &str) -> String {
    std::fs::read_to_string(root().join(file)).unwrap()
}

/// Returns the link anchor that GitHub generates for a heading: lowercase, with `-` for spaces and other punctuation
/// removed.
fn anchor(heading: &str) -> String {
    let kept = heading.trim().chars().filter(|letter| letter.is_alphanumeric() || [' ', '-', '_'].contains(letter));
    kept.map(|letter| if letter == ' ' { '-' } else { letter.to_ascii_lowercase() }).collect()
}

/// Returns the anchors of a page's headings, or an empty set if the page does not exist.
fn anchors(page: &str) -> BTreeSet<String> {
    let text = std::fs::read_to_string(root().join(page)).unwrap_or_default();
    let headings = text.lines().filter(|line| line.starts_with('#'));
    headings.map(|line| anchor(line.trim_start_matches('#'))).collect()
}

#[test]
fn every_alert_links_to_a_help_section() {
    let alerts = YamlLoader::load_from_str(&read("deploy/monitoring/alerts.yml")).unwrap();
    let groups = alerts[0]["groups"].as_vec().unwrap();
    let rules: Vec<&Yaml> = groups.iter().flat_map(|group| group["rules"].as_vec().unwrap()).collect();
    assert!(rules.len() > 10, "only {} alerts were read", rules.len());
    for rule in rules {
        let runbook = rule["annotations"]["runbook"].as_str().unwrap();
        let is_there = runbook
            .split_once('#')
            .is_some_and(|(page, section)| page.starts_with("docs/") && anchors(page).contains(section));
        assert!(is_there, "{:?}: no section {runbook}", rule["alert"]);
    }
}

#[test]
fn the_dashboard_and_alerts_query_only_existing_metrics() {
    let sources: String = repository::files(&[".rs"])
        .into_iter()
        .filter(|(path, _)| {
            ["crates/serving/engine/src/", "raft/src/", "crates/platform/store/src/"]
                .iter()
                .any(|folder| path.starts_with(folder))
        })
        .map(|(_, text)| text)
        .collect();
    for file in ["deploy/monitoring/dashboard.json", "deploy/monitoring/alerts.yml"] {
        let text = read(file);
        let names: BTreeSet<&str> = text
            .split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_')
            .filter(|word| word.starts_with("tokligence_"))
            .map(|name| name.trim_end_matches("_bucket"))
            .collect();
        assert!(names.len() > 10, "{file}: {names:?}");
        for name in names {
            assert!(sources.contains(&format!("\"{name}\"")), "{file}: there is no metric {name}");
        }
    }
}

/// Runs a pod's startup script, but prints and checks the configuration instead of starting the daemon.
fn run_pod_script(name: &str, script: &str, environment: &BTreeMap<String, String>, folder: &Path) -> Output {
    let serve = "exec gatewayd serve --config /etc/gateway/gateway.toml";
    assert!(script.contains(serve), "{script}");
    let checked = format!("env; exec '{GATEWAYD}' config check --config '{}'", folder.join("gateway.toml").display());
    let mut shell = Command::new("/bin/sh");
    shell.args(["-c", &script.replace(serve, &checked)]).env_clear().envs(environment);
    // These variables come from the pod's Secret.
    shell.envs([("POD", name), ("TOKLIGENCE_ADMIN_KEY", "adm_any"), ("DATABASE_URL", "postgres://db/gateway")]);
    shell.output().unwrap()
}

#[test]
fn every_pod_gets_its_node_id_from_its_ordinal_and_a_valid_configuration() {
    let manifests = YamlLoader::load_from_str(&read("deploy/kubernetes/gateway.yaml")).unwrap();
    let find_manifest = |kind: &str| manifests.iter().find(|manifest| manifest["kind"].as_str() == Some(kind)).unwrap();
    let config = &find_manifest("ConfigMap")["data"];
    let set = &find_manifest("StatefulSet")["spec"];
    let pods = &set["template"]["spec"];
    let container = &pods["containers"][0];
    let variables = container["env"].as_vec().unwrap().iter();
    let environment: BTreeMap<String, String> = variables
        .filter_map(|variable| Some((variable["name"].as_str()?.to_owned(), variable["value"].as_str()?.to_owned())))
        .collect();

    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("gateway.toml"), config["gateway.toml"].as_str().unwrap()).unwrap();
    let first = set["ordinals"]["start"].as_i64().unwrap();
    assert_eq!((first, set["replicas"].as_i64()), (1, Some(3)));
    for number in 1..=3 {
        let output = run_pod_script(
            &format!("gateway-{number}"),
            config["start"].as_str().unwrap(),
            &environment,
            folder.path(),
        );
        let shown = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.success(), "pod {number}: {}", String::from_utf8_lossy(&output.stderr));
        let has =
            |line: String| assert!(shown.lines().any(|shown| shown == line), "pod {number} lacks {line}:\n{shown}");
        has(format!("TOKLIGENCE_NODE__ID={number}"));
        has(format!("TOKLIGENCE_PEER__CERT=/certificates/node-{number}.pem"));
        let members = environment["FIRST_MEMBERS"].split(',').collect::<Vec<_>>();
        assert_eq!(members[number - 1], format!("{number}=gateway-{number}.gateway-nodes:7081"));
    }

    // The grace period must cover the whole shutdown: the drain notice, the running requests, and 5 s for usage
    // records.
    let milliseconds = |name: &str| environment[name].parse::<i64>().unwrap();
    let stops =
        milliseconds("TOKLIGENCE_HTTP__DRAIN_NOTICE_MS") + milliseconds("TOKLIGENCE_HTTP__DRAIN_TIMEOUT_MS") + 5_000;
    assert!(pods["terminationGracePeriodSeconds"].as_i64().unwrap() * 1_000 > stops);
    // Kubernetes would otherwise inject service variables such as TOKLIGENCE_PORT, which are not valid configuration
    // keys.
    assert_eq!(pods["enableServiceLinks"].as_bool(), Some(false));
}

#[test]
fn the_systemd_unit_creates_a_configuration_once_and_serves_it() {
    let unit = read("deploy/systemd/tokligence-gateway.service");
    let value = |key: &str| unit.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix('=')).unwrap();
    let folder = tempfile::tempdir().unwrap();
    let run = |command: &str| {
        let command = command
            .replace("/usr/local/bin/gatewayd", GATEWAYD)
            .replace("/usr/local/bin/gateway ", &format!("{GATEWAY} "));
        let output = Command::new("/bin/sh").args(["-c", &command]).current_dir(folder.path()).output().unwrap();
        assert!(output.status.success(), "{command}: {}", String::from_utf8_lossy(&output.stderr));
        std::fs::read_to_string(folder.path().join("admin-key")).unwrap()
    };
    let first = value("ExecStartPre").strip_prefix("/bin/sh -c '").unwrap().trim_end_matches('\'');
    let key = run(first);
    assert_eq!(run(first), key, "a second start changes nothing");
    assert!(value("ExecStart").contains("gatewayd serve --config"));
    run(&value("ExecStart").replace("serve", "config check"));
}
