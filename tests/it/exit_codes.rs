//! What `gateway` ends with: a code for each way in which a command can go, against real nodes.

use crate::command::{gateway, run, said};
use crate::rig::{GATEWAYD, until};
use support::ClusterBuilder;

/// Runs a command and checks its exit code, and that it says one sentence that helps.
async fn ends(args: &[&str], code: i32, sentence: &str) {
    let ran = run(args).await;
    assert_eq!(ran.status.code(), Some(code), "{args:?}: {}", said(&ran));
    assert!(said(&ran).contains(sentence), "{args:?}: {}", said(&ran));
}

#[tokio::test]
async fn every_exit_code_stands_for_one_way_in_which_a_command_goes() {
    let mut cluster = ClusterBuilder::new(GATEWAYD, 3).pool("m", |pool| pool.rps(100)).start().await.unwrap();
    let urls: Vec<String> = cluster.nodes.iter().map(support::GatewayProcess::base_url).collect();
    let key = cluster.nodes[0].admin_key().unwrap();
    let at = |args: &[&'static str], endpoints: &str| {
        let args: Vec<String> = args.iter().map(|&arg| arg.to_owned()).collect();
        [args, vec!["--endpoint".into(), endpoints.to_owned(), "--admin-key".into(), key.clone()]].concat()
    };
    let ends_at = async |args: &[&'static str], endpoints: &str, code: i32, sentence: &str| {
        let args = at(args, endpoints);
        ends(&args.iter().map(String::as_str).collect::<Vec<_>>(), code, sentence).await;
    };
    let nobody = "http://127.0.0.1:1";

    // 0: a write finds the leader from any endpoint, and the next endpoint when one is down.
    for url in &urls {
        ends_at(&["pool", "set", "m", "--rps", "90"], &format!("{nobody},{url}"), 0, "90/s").await;
    }
    ends_at(&["pool", "set", "n", "--rps", "90"], &urls[0], 1, "no pool of the configuration is called `n`").await;
    ends_at(&["pool", "rm", "m"], &urls[0], 1, "not confirmed, nothing was changed").await;
    ends_at(&["pool", "set", "m"], &urls[0], 2, "--rps").await;
    ends_at(&["pool", "list"], "127.0.0.1:8081", 2, "is not an http:// or https:// address").await;
    ends_at(&["pool", "list"], nobody, 4, "no gateway at http://127.0.0.1:1").await;
    ends_at(&["key", "create", "--name", "twice"], &urls[1], 0, "twice").await;
    ends_at(&["key", "create", "--name", "twice"], &urls[2], 6, "name").await;
    ends(&["pool", "list", "--endpoint", &urls[0], "--admin-key", "adm_wrong"], 7, "this needs the admin key").await;

    // 8: the node took the request, and said nothing in time.
    cluster.nodes[1].pause().unwrap();
    let late = ["pool", "set", "m", "--rps", "80", "--timeout", "300ms"];
    ends_at(&late, &urls[1], 8, "the outcome is unknown: no answer within 300ms; look before you try again").await;
    // What only reads is unreachable then.
    ends_at(&["pool", "list", "--timeout", "300ms"], &urls[1], 4, "no answer within 300ms").await;
    cluster.nodes[1].resume().unwrap();

    // 3: one of three is down. 5: two are, and nothing can be decided.
    cluster.nodes[2].kill9().await.unwrap();
    let status = async |code| gateway(&cluster.nodes[0], &["cluster", "status"]).await.status.code() == Some(code);
    until(async || status(3).await).await;
    ends_at(&["cluster", "status"], &urls[0], 3, "does not answer: node 3; start it again").await;
    cluster.nodes[1].kill9().await.unwrap();
    let status = async |code| gateway(&cluster.nodes[0], &["cluster", "status"]).await.status.code() == Some(code);
    until(async || status(5).await).await;
    ends_at(&["pool", "set", "m", "--rps", "70"], &urls[0], 5, "`gateway cluster status` shows who is there").await;
}
