//! Tests what the CLI's lists show, and that renamed commands keep their output.

use crate::command::{gateway, output_text};
use crate::rig::{app, usage_rows};
use support::client::chat_body;

#[tokio::test]
async fn lists_show_spend_within_100_columns_and_old_names_print_the_same_json() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    let run = async |line: &str| {
        let output = gateway(&app.gateway, &line.split(' ').collect::<Vec<_>>()).await;
        assert!(output.status.success(), "{line}: {}", output_text(&output));
        String::from_utf8(output.stdout).unwrap()
    };
    for line in [
        "model price set m --input-price 1000 --output-price 1000",
        "team create search",
        "user create ann --team search",
        "key create outsider",
        "budget set --team search --budget-usd 500",
    ] {
        run(line).await;
    }
    let secret = run("key create laptop --user ann --quiet").await;
    let client = app.client.with_key(secret.strip_suffix('\n').unwrap());
    assert_eq!(client.chat(&chat_body("m", "hello", 20)).await.unwrap().status, 200);
    let cost = usage_rows(&app.client, 1).await[0]["cost_nano_usd"].as_u64().unwrap();
    assert!(cost > 0);

    let lists = ["key list --team search", "user list --team search", "team list", "budget list"];
    for line in lists.into_iter().chain(["key show laptop", "user show ann", "team show search"]) {
        let text = run(line).await;
        assert!(text.contains(&base::format::money(cost)) && !text.contains("outsider"), "{line}: {text}");
        assert!(text.lines().all(|line| line.chars().count() <= 100), "{text}");
    }
    for line in ["provider list", "audit --limit 2"] {
        assert_eq!(run(&format!("{line} --output json")).await, run(&format!("{line} -o json")).await);
    }
}
