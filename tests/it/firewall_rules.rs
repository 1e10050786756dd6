//! Tests that guardrail rules are identical on all three nodes, including on nodes that were down, after restarts, and
//! after two concurrent changes.

use crate::command::{cli_json, gateway, output_text};
use crate::rig::{GATEWAYD, TEST_TIMEOUT, wait_until};
use reqwest::Method;
use serde_json::{Value, json};
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;
use support::client::chat_body;
use support::{Cluster, ClusterBuilder, GatewayProcess};

const FILE: &str = "firewall.json";

async fn start_cluster() -> Cluster {
    ClusterBuilder::new(GATEWAYD, 3).pool("m", |pool| pool).start().await.unwrap()
}

/// Returns the rules that a node reports.
async fn rules(cluster: &Cluster, node: usize) -> Value {
    let (status, rules) = cluster.clients[node - 1].admin(Method::GET, "/firewall", None).await.unwrap();
    assert_eq!(status, 200, "{rules}");
    rules
}

fn mode(rules: &Value, name: &str) -> String {
    let rule = rules["rules"].as_array().unwrap().iter().find(|rule| rule["name"] == name);
    rule.map_or_else(String::new, |rule| rule["modes"][0]["mode"].as_str().unwrap().to_owned())
}

/// Sends a chat request to a node, and returns the response's status and body.
async fn send_chat(cluster: &Cluster, node: usize, text: &str) -> (u16, String) {
    let reply = cluster.clients[node - 1].chat(&chat_body("m", text, 20)).await.unwrap();
    (reply.status, reply.json().to_string())
}

async fn wait_for_rules_on_all(cluster: &Cluster) {
    wait_until(async || {
        let all = [rules(cluster, 1).await, rules(cluster, 2).await, rules(cluster, 3).await];
        all.iter().all(|rules| rules["behind"] == json!([]) && rules["rules"] == all[0]["rules"])
    })
    .await;
}

#[tokio::test]
#[ignore = "long"]
async fn a_rule_applies_on_all_nodes_including_after_downtime_and_restarts() {
    let mut cluster = start_cluster().await;
    let set = gateway(&cluster.nodes[0], &["guardrail", "set", "email"]).await;
    let text = output_text(&set);
    assert!(
        set.status.success() && text.contains("email: monitor") && text.contains("Active on 3 of 3 nodes"),
        "{text}"
    );
    for node in 1..=3 {
        assert_eq!(mode(&rules(&cluster, node).await, "email"), "monitor");
        let file = cluster.nodes[node - 1].data_dir().join(FILE);
        assert_eq!(std::fs::metadata(file).unwrap().permissions().mode() & 0o777, 0o600);
    }

    cluster.nodes[2].kill9().await.unwrap();
    let args = ["guardrail", "set", "ticket", "enforce", "--pattern", "ACME-[0-9]{4,6}"];
    let set = gateway(&cluster.nodes[1], &args).await;
    let text = output_text(&set);
    assert!(set.status.success() && text.contains("Active on 2 of 3 nodes") && text.contains("Node 3: "), "{text}");
    cluster.restart(3).await.unwrap();
    // The node never serves requests with the outdated rules.
    let response = async {
        loop {
            match send_chat(&cluster, 3, "see ACME-12345").await {
                (503, _) => tokio::time::sleep(Duration::from_millis(20)).await,
                response => return response,
            }
        }
    };
    let (status, said) = tokio::time::timeout(TEST_TIMEOUT, response).await.unwrap();
    assert!(
        status == 400 && said.contains("firewall_blocked") && said.contains(r#"Guardrail \"ticket\""#),
        "{status} {said}"
    );
    wait_for_rules_on_all(&cluster).await;
    assert_eq!(mode(&rules(&cluster, 3).await, "ticket"), "enforce");

    for node in 1..=3 {
        cluster.nodes[node - 1].kill9().await.unwrap();
    }
    for node in 1..=3 {
        cluster.nodes[node - 1].restart().await.unwrap();
    }
    cluster.refresh_clients();
    wait_for_rules_on_all(&cluster).await;
    let after = rules(&cluster, 1).await;
    assert_eq!((after["version"].as_u64(), mode(&after, "ticket").as_str()), (Some(2), "enforce"), "{after}");
    assert_rule_terms_not_leaked(&cluster).await;
}

#[tokio::test]
async fn stats_have_masked_examples_of_all_nodes() {
    let mut cluster = start_cluster().await;
    cli_json(&cluster.nodes[0], &["guardrail", "set", "phone"]).await;
    wait_for_rules_on_all(&cluster).await;
    assert_eq!(send_chat(&cluster, 2, "Okafor needs part no. 301-255-1180").await.0, 200);
    assert_eq!(send_chat(&cluster, 3, "call +44 20 7946 0958").await.0, 200);
    let shown = output_text(&gateway(&cluster.nodes[0], &["guardrail", "stats"]).await);
    for example in ["Xxxxxx xxxxx part no. [###-###-####]", "call [+## ## #### ####]"] {
        assert!(shown.contains(example), "{shown}");
    }
    cluster.nodes[2].kill9().await.unwrap();
    let stats = cluster.clients[0].admin(Method::GET, "/firewall/stats?by=key", None).await.unwrap().1;
    assert_eq!((stats["examples"].as_array().unwrap().len(), &stats["silent_nodes"]), (1, &json!([3])), "{stats}");
    assert!(stats["examples"][0]["key"].is_string(), "{stats}");
}

/// Asserts that neither the ledger's log nor the nodes' logs contain the terms that a rule matches.
async fn assert_rule_terms_not_leaked(cluster: &Cluster) {
    let mut outputs: Vec<String> = cluster.nodes.iter().map(GatewayProcess::log).collect();
    let root = cluster.clients[0].with_key(cluster.clients[0].admin_key());
    for path in ["audit", "events?last=100", "cluster/backup"] {
        let response = root.send(root.request(Method::GET, &format!("/api/v1/admin/{path}"))).await.unwrap();
        assert_eq!(response.status, 200, "{path}");
        outputs.push(String::from_utf8_lossy(&response.body).into_owned());
    }
    assert!(
        outputs[3].contains("firewall.set") && outputs[4].contains("set_firewall"),
        "{} {}",
        outputs[3],
        outputs[4]
    );
    assert_eq!(outputs.iter().find(|text| text.contains("ACME")), None);
}

#[tokio::test]
#[ignore = "long"]
async fn neither_of_two_concurrent_changes_is_lost() {
    let cluster = start_cluster().await;
    for round in 0..5 {
        let names = [format!("one_{round}"), format!("two_{round}"), format!("three_{round}")];
        let set = |node: usize| {
            let (node, name) = (&cluster.nodes[node], names[node].as_str());
            async move { gateway(node, &["guardrail", "set", name, "redact", "--pattern", "ACME-[0-9]{4}"]).await }
        };
        let (one, two, three) = tokio::join!(set(0), set(1), set(2));
        for output in [one, two, three] {
            assert!(output.status.success(), "{}", output_text(&output));
        }
    }
    wait_for_rules_on_all(&cluster).await;
    let after = rules(&cluster, 2).await;
    assert_eq!(after["version"], 15);
    let custom_rules = after["rules"].as_array().unwrap().iter().filter(|rule| rule["kind"] == "pattern");
    assert_eq!(custom_rules.count(), 15);

    // A client that specifies the version that it read is notified of the conflicting change.
    let put = |node: usize, name: &str| {
        let path = format!("/firewall/rules/{name}");
        let body = json!({ "mode": "disabled", "version": 15 });
        let client = &cluster.clients[node];
        async move { client.admin(Method::PUT, &path, Some(&body)).await.unwrap() }
    };
    let (one, other) = tokio::join!(put(0, "one_0"), put(1, "two_0"));
    let mut statuses = [one.0, other.0];
    statuses.sort_unstable();
    assert_eq!(statuses, [200, 412], "{} {}", one.1, other.1);
}

/// Simulates the state after a restore, because a backup contains none of the rules.
#[tokio::test]
#[ignore = "long"]
async fn rules_lost_on_all_nodes_can_be_restored_or_reset() {
    let mut cluster = start_cluster().await;
    cli_json(&cluster.nodes[0], &["guardrail", "set", "email", "redact"]).await;
    let kept = std::fs::read(cluster.nodes[0].data_dir().join(FILE)).unwrap();
    for node in &mut cluster.nodes {
        node.kill9().await.unwrap();
        std::fs::remove_file(node.data_dir().join(FILE)).unwrap();
    }
    for node in &mut cluster.nodes {
        node.restart().await.unwrap();
    }
    cluster.refresh_clients();
    wait_until(async || {
        let (status, rules) = cluster.clients[0].admin(Method::GET, "/firewall", None).await.unwrap();
        status == 200 && rules["behind"] == json!([1, 2, 3])
    })
    .await;
    // Every node knows that rules exist, but no node has their content.
    for node in 1..=3 {
        let (status, said) = send_chat(&cluster, node, "hello").await;
        assert!(status == 503 && said.contains("Guardrails are temporarily unavailable"), "{status} {said}");
    }
    let rejected = gateway(&cluster.nodes[0], &["guardrail", "set", "email", "monitor"]).await;
    assert!(
        rejected.status.code() == Some(6) && output_text(&rejected).contains("gateway guardrail delete all"),
        "{}",
        output_text(&rejected)
    );

    // Once one node has the rules again, all nodes receive them.
    cluster.nodes[1].kill9().await.unwrap();
    std::fs::write(cluster.nodes[1].data_dir().join(FILE), &kept).unwrap();
    cluster.restart(2).await.unwrap();
    wait_for_rules_on_all(&cluster).await;
    assert_eq!(mode(&rules(&cluster, 3).await, "email"), "redact");
    assert_eq!(send_chat(&cluster, 3, "hello").await.0, 200);

    for node in &mut cluster.nodes {
        node.kill9().await.unwrap();
        std::fs::remove_file(node.data_dir().join(FILE)).unwrap();
    }
    for node in &mut cluster.nodes {
        node.restart().await.unwrap();
    }
    cluster.refresh_clients();
    cluster.leader().await.unwrap();
    cli_json(&cluster.nodes[2], &["guardrail", "delete", "all", "--yes"]).await;
    wait_for_rules_on_all(&cluster).await;
    assert_eq!(mode(&rules(&cluster, 1).await, "email"), "disabled");
}
