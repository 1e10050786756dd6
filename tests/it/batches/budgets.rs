//! Batches and money: the estimate, a refusal with what it would cost, and a pause until there is more.

use super::{address, create, create_with, ended, lines, results, when};
use crate::people::done;
use crate::rig::{app, client_with};
use serde_json::{Value, json};
use support::{Reply, TestApp};

pub(super) const CENT: u64 = 10_000_000;

/// A gateway at which a line costs a dollar at worst, and ten cents as it is answered.
pub(super) async fn priced() -> TestApp {
    let app =
        app().pool("m", |pool| pool.concurrent(50)).script(Reply::tokens(5).prompt_tokens(5)).start().await.unwrap();
    done(&app, &["price", "set", "m", "--input-usd-per-million", "10000", "--output-usd-per-million", "10000"]).await;
    app
}

fn is_paused(batch: &Value) -> bool {
    batch["tokligence"]["paused"].is_string()
}

#[tokio::test]
async fn one_that_cannot_fit_at_its_estimate_is_refused_with_what_it_would_cost_and_one_that_can_runs() {
    let app = priced().await;
    let client = client_with(&app, json!({ "name": "evals", "budget_usd": 25 })).await;
    let batch = ended(&client, &create(&client, &lines(400)).await).await;
    let message = batch["errors"]["data"][0]["message"].as_str().unwrap();
    assert!(message.contains("would cost about $40.") && message.contains("your API key has $15."), "{message}");
    assert_eq!((&batch["status"], app.upstream.stats().requests), (&json!("failed"), 100));
    let [answers, errors] = results(&client, &batch).await;
    assert_eq!((answers.len(), &errors[0]["error"]["code"]), (100, &json!("insufficient_quota")));

    // At worst it would need $130.
    let batch = ended(&client, &create(&client, &lines(130)).await).await;
    let own = &batch["tokligence"];
    assert_eq!(
        (&batch["status"], &own["cost_nano_usd"], &own["estimate_nano_usd"]),
        (&json!("completed"), &json!(1_300 * CENT), &json!(1_300 * CENT))
    );
}

#[tokio::test]
async fn a_spent_budget_of_its_own_pauses_it_with_whole_answers_until_there_is_more() {
    let app = priced().await;
    let made = create_with(&app.client, &lines(60), "24h", &[("x-tokligence-session-budget-usd", "3")]).await;
    let (batch, name) = (address(&made), made.json()["id"].as_str().unwrap().to_owned());
    // What is left then does not cover the longest answer of another line.
    let paused = when(&app.client, &batch, |batch| {
        is_paused(batch) && batch["request_counts"]["completed"].as_u64() >= Some(21)
    })
    .await;
    assert!(paused["tokligence"]["paused"].as_str().unwrap().contains("gateway session extend"), "{paused}");
    assert_eq!((&paused["status"], app.upstream.stats().requests), (&json!("in_progress"), 21));
    assert_eq!(done(&app, &["session", "show", &name]).await["budget_nano_usd"]["used"], 210 * CENT);
    done(&app, &["session", "extend", &name, "--budget-usd", "10"]).await;
    let batch = ended(&app.client, &batch).await;
    assert_eq!((&batch["request_counts"]["completed"], is_paused(&batch)), (&json!(60), false));
    assert!(app.upstream.calls().iter().all(|call| call.max_tokens >= Some(85)), "no answer was cut short");
}

#[tokio::test]
async fn it_waits_for_the_budget_of_its_key_and_for_the_key_itself_also_under_a_new_secret() {
    let app = priced().await;
    let client = client_with(&app, json!({ "name": "evals", "budget_usd": 2 })).await;
    let batch = create(&client, &lines(30)).await;
    let paused = when(&client, &batch, is_paused).await;
    assert!(
        paused["tokligence"]["paused"].as_str().unwrap().contains("you exceeded your current quota of $2"),
        "{paused}"
    );
    done(&app, &["key", "suspend", "evals"]).await;
    done(&app, &["quota", "set", "key:evals", "--budget-usd", "10"]).await;
    let says_so = async || {
        done(&app, &["batch", "list", "--all-keys"]).await[0]["tokligence"]["paused"].to_string().contains("suspended")
    };
    crate::rig::until(says_so).await;
    assert_eq!(app.upstream.stats().requests, 11);
    let secret = done(&app, &["key", "rotate", "evals", "--overlap", "0s"]).await;
    done(&app, &["key", "resume", "evals"]).await;
    let client = client.with_key(secret["key"].as_str().unwrap());
    assert_eq!(ended(&client, &batch).await["request_counts"]["completed"], 30);
}

#[tokio::test]
async fn an_agent_gets_around_neither_the_budget_of_its_run_nor_the_number_of_its_sessions() {
    let app = priced().await;
    let client = client_with(&app, json!({ "name": "agents", "session_budget_usd": 2, "sessions_per_day": 1 })).await;
    let of_run =
        async |count| address(&create_with(&client, &lines(count), "24h", &[("x-tokligence-session", "run")]).await);
    assert_eq!(ended(&client, &of_run(10).await).await["status"], "completed");
    when(&client, &of_run(10).await, is_paused).await;
    assert_eq!(app.upstream.stats().requests, 11);
    let refused = create_with(&client, &lines(1), "24h", &[]).await;
    assert!(refused.status == 402 && refused.json().to_string().contains("sessions_per_day"), "{}", refused.json());
}
