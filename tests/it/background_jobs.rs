//! Background jobs report their successes and failures in metrics, in the log and in `gateway doctor`.

use crate::batches::{create, lines, wait_for_end};
use crate::command::{cli_json, gateway, output_text};
use crate::doctor::wait_for_first_issue;
use crate::rig::{TEST_TIMEOUT, app};
use store::db::Database;
use store::db::sql::sql;

const LAST_SUCCESS: &str = "tokligence_job_last_success_timestamp_seconds";

#[tokio::test]
async fn a_batch_that_cannot_be_finalized_is_reported_until_it_completes() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    let url = format!("sqlite:{}", app.gateway.data_dir().join("identity.db").display());
    let database = Database::open(&url).await.unwrap();
    let trigger = "CREATE TRIGGER broken BEFORE UPDATE OF kept_until ON batches \
                   BEGIN SELECT RAISE(ABORT, 'the table is broken'); END";
    database.run(sql(trigger)).await.unwrap();

    let batch = create(&app.client, &lines(2)).await;
    let finding = wait_for_first_issue(&app.gateway, "job_failing").await;
    let description = finding["what"].as_str().unwrap();
    let id = batch.rsplit('/').next().unwrap();
    for part in ["`batch-finalization`", id, "the table is broken", "Last success: none"] {
        assert!(description.contains(part), "{description}");
    }
    let log = app.gateway.log();
    assert!(log.lines().any(|line| line.contains("WARN") && line.contains("the table is broken")), "{log}");

    let working = ["key-changes", "usage-records", "batch-scheduler", "batch-worker"];
    let all_succeeded = |metrics: &support::Metrics| {
        working.into_iter().all(|name| metrics.get(LAST_SUCCESS, &[("name", name)]).is_some())
    };
    let metrics = app.client.metrics_until(TEST_TIMEOUT, all_succeeded).await.unwrap();
    assert_eq!(metrics.get(LAST_SUCCESS, &[("name", "batch-finalization")]), None);
    assert!(metrics.sum("tokligence_job_failures_total", &[("name", "batch-finalization")]) >= 3.0);
    assert_eq!(metrics.get("tokligence_job_panics_total", &[("name", "lease-holder")]), Some(0.0));

    let jobs = cli_json(&app.gateway, &["doctor", "--jobs"]).await;
    let key_changes = jobs.as_array().unwrap().iter().find(|job| job["name"] == "key-changes").unwrap();
    assert!(key_changes["last_success"].is_string() && key_changes["leader_only"] == true, "{key_changes}");

    database.run(sql("DROP TRIGGER broken")).await.unwrap();
    assert_eq!(wait_for_end(&app.client, &batch).await["status"], "completed");
    crate::rig::wait_until(async || {
        !output_text(&gateway(&app.gateway, &["doctor"]).await).contains("batch-finalization")
    })
    .await;
}
