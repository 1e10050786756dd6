//! Tests budgets for one model, or a group of models, within a key, a user or a team.

use crate::command::{cli_json, gateway, output_text};
use crate::rig::{prompt_tokens, sized_body, wait_until};
use futures_util::future::join_all;
use support::{ClusterBuilder, Reply};

#[tokio::test]
async fn a_per_model_budget_holds_across_nodes_and_does_not_affect_other_models() {
    let cluster = ClusterBuilder::new(crate::rig::GATEWAYD, 3).set("aliases.best", "costly-1");
    let mut cluster = cluster.script(Reply::tokens(100 - prompt_tokens("x")).prompt_tokens(prompt_tokens("x")));
    for model in ["costly-1", "costly-2", "cheap"] {
        // A token costs one cent, so a request costs one dollar.
        cluster =
            cluster.pool(model, |pool| pool).set(&format!("prices.{model}.input_nano_usd_per_1k"), 10_000_000_000_i64);
        cluster = cluster.set(&format!("prices.{model}.output_nano_usd_per_1k"), 10_000_000_000_i64);
    }
    let cluster = cluster.start().await.unwrap();
    let node = &cluster.nodes[0];
    cli_json(node, &["team", "create", "core", "--budget-usd-per-day", "100"]).await;
    cli_json(node, &["budget", "set", "team:core", "--models", "costly-*", "--budget-usd", "5"]).await;
    let key = cli_json(node, &["key", "create", "app", "--team", "core"]).await;
    let key = key["key"].as_str().unwrap();
    let ask = async |node: usize, model: &str| {
        cluster.clients[node % 3].with_key(key).chat(&sized_body(model, "x", 100)).await.unwrap()
    };

    let all = join_all((0..18).map(|turn| ask(turn, ["costly-1", "costly-2", "best"][turn / 6]))).await;
    assert_eq!(all.iter().filter(|reply| reply.status == 200).count(), 5);
    let rejected = ask(1, "best").await;
    let message = rejected.json()["error"]["message"].as_str().unwrap().to_owned();
    assert!(
        message.contains("Team \"core\" (on model \"best\") has exhausted the monthly budget of $5.00"),
        "{rejected:?}"
    );
    assert_eq!(ask(2, "cheap").await.status, 200);
    assert_eq!(cli_json(node, &["usage", "verify"]).await["agree"], true);
    for args in [&["budget", "show", "team:core"][..], &["budget", "show"], &["me", "--api-key", key]] {
        let shown = output_text(&gateway(node, args).await);
        assert!(
            shown.lines().any(|line| line.contains("core") && line.contains("budget_usd for costly-*  $5.00")),
            "{shown}"
        );
    }

    // A raised budget keeps the existing spend. Once the budget is removed, no limit applies.
    cli_json(node, &["budget", "set", "team:core", "--models", "costly-*", "--budget-usd", "6"]).await;
    wait_until(async || ask(2, "costly-2").await.status == 200).await;
    assert_eq!(ask(1, "costly-1").await.status, 429);
    cli_json(node, &["budget", "set", "team:core", "--models", "costly-*", "--budget-usd", "none"]).await;
    wait_until(async || ask(1, "costly-1").await.status == 200).await;
    assert!(!output_text(&gateway(node, &["budget", "show"]).await).contains("costly"));
}
