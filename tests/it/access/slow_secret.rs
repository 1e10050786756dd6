//! A sign-in needs no credentials, so its secret command must not be able to delay other requests.

use super::issuer::Issuer;
use crate::rig::{app, sized_body, wait_until};
use reqwest::Method;
use serde_json::json;

/// The number of concurrent sign-ins, which exceeds the number of the node's async threads.
const SIGN_INS: usize = 8;

#[tokio::test]
async fn sign_ins_with_a_slow_failing_secret_command_do_not_delay_other_requests() {
    let dir = tempfile::tempdir().unwrap();
    let runs = dir.path().join("runs");
    let release = dir.path().join("release");
    // The command hangs until the test releases it. A node that waited for it would get its timeout instead of status 7.
    let command = format!(
        "command:echo run >> '{}'; while [ ! -e '{}' ] && [ -d '{}' ]; do sleep 0.05; done; exit 7",
        runs.display(),
        release.display(),
        dir.path().display()
    );
    let issuer = Issuer::start().await;
    let mut table = issuer.table("domains = ['example.com']");
    table["client_secret"] = command.into();
    let app = app().pool("m", |pool| pool).set("issuers.company", table).env("TOKIO_WORKER_THREADS", "2");
    let app = app.start().await.unwrap();

    let body = issuer.sign_in_body("company", &json!({ "sub": "ann", "email": "ann@example.com" }));
    let sign_in = |_| tokio::spawn(app.client.request(Method::POST, "/api/v1/sign-in").json(&body).send());
    let sign_ins: Vec<_> = (0..SIGN_INS).map(sign_in).collect();
    wait_until(async || runs.exists()).await;

    for _ in 0..3 {
        assert_eq!(app.client.request(Method::GET, "/health").send().await.unwrap().status(), 200);
        assert_eq!(app.client.chat(&sized_body("m", "x", 50)).await.unwrap().status, 200);
        assert_eq!(app.client.admin(Method::GET, "/keys", None).await.unwrap().0, 200);
    }
    assert!(sign_ins.iter().all(|sign_in| !sign_in.is_finished()), "the other requests waited for the command");

    std::fs::write(&release, "").unwrap();
    for sign_in in sign_ins {
        let response = sign_in.await.unwrap().unwrap();
        assert_eq!(response.status(), 403);
        let text = response.text().await.unwrap();
        assert!(text.contains("exit status: 7"), "{text}");
    }
    assert_eq!(std::fs::read_to_string(runs).unwrap(), "run\n", "the sign-ins share one run of the command");
}
