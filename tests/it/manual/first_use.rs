//! Checks of what a new user sees: the first log lines, and commands that are typed slightly differently than in the guides.

use crate::command::{cli_json, gateway, output_text, run};
use crate::rig::GATEWAYD;
use support::GatewayBuilder;
use support::mcp::{Generation, McpServer};

#[tokio::test]
async fn the_log_does_not_contain_the_text_of_migrations() {
    // At this level, the driver logs every statement in the way that it otherwise logs a slow one.
    let node = GatewayBuilder::dev(GATEWAYD).env("RUST_LOG", "info,sqlx::query=debug").start().await.unwrap();
    let log = node.log();
    assert!(log.contains("db.statement"), "no statement was logged");
    assert!(!log.contains("CREATE TABLE mcp_servers"), "a migration was logged");
}

#[tokio::test]
async fn commands_accept_the_forms_that_other_commands_accept() {
    let node = GatewayBuilder::dev(GATEWAYD).start().await.unwrap();
    let server = McpServer::start(Generation::Both).await;
    let succeed = async |line: &str| {
        let output = gateway(&node, &line.split(' ').collect::<Vec<_>>()).await;
        assert!(output.status.success(), "{line}: {}", output_text(&output));
        output_text(&output)
    };

    // `none` removes a limit from a model or an MCP server, as it does from a key.
    succeed("model limits update loopback --rpm 777").await;
    assert!(succeed("model limits list").await.contains("777"));
    succeed("model limits update loopback --rpm none").await;
    assert!(!succeed("model limits list").await.contains("777"));
    succeed(&format!("mcp create wiki --url {} --rpm 2k --budget-usd 5", server.url())).await;
    assert!(succeed("mcp show wiki").await.contains("$5"));
    let updated = succeed("mcp update wiki --rpm none --budget-usd none").await;
    assert!(!updated.contains("calls/min") && !updated.contains("per month"), "{updated}");

    // The file's extension selects the workbook format.
    let folder = tempfile::tempdir().unwrap();
    let report = folder.path().join("report.xlsx");
    succeed(&format!("usage export --by team --out {}", report.display())).await;
    assert!(std::fs::read(&report).unwrap().starts_with(b"PK"));

    succeed("user create fin --role finance").await;
    let key = cli_json(&node, &["key", "create", "fin", "--user", "fin", "--scope", "admin"]).await;
    let key = key["key"].as_str().unwrap();
    let denied = output_text(&run(&["model", "list", "--endpoint", &node.base_url(), "--admin-key", key]).await);
    assert!(denied.contains("roles: gateway_admin, root_admin, auditor. Your role is finance."), "{denied}");
}
