//! Guards the amount of memory that a node allocates before it has any load.

use crate::rig::{app, report, usage_rows};
use support::client::chat_body;

/// The limit on anonymous memory, in kilobytes. It excludes the pages of the executable, whose number depends on the
/// build profile and the page cache.
const BASE_KB_MAX: u64 = 28 << 10;
/// The allowance for the two threads that a node starts for each CPU, in kilobytes.
const CPU_KB_MAX: u64 = 512;

#[tokio::test]
async fn a_node_that_has_used_both_tokenizers_allocates_little_memory() {
    let tokenizers = ["o200k_base", "cl100k_base"];
    let builder = tokenizers.iter().fold(app(), |app, &name| app.pool(name, move |pool| pool.set("tokenizer", name)));
    let app = builder.start().await.unwrap();
    for model in tokenizers {
        assert_eq!(app.client.chat(&chat_body(model, "How far away is the Moon?", 5)).await.unwrap().status, 200);
    }
    usage_rows(&app.client, tokenizers.len()).await;

    let status = std::fs::read_to_string(format!("/proc/{}/status", app.gateway.pid().unwrap())).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:")).unwrap();
    let used_kb: u64 = line.trim().trim_end_matches(" kB").parse().unwrap();
    let limit_kb = BASE_KB_MAX + CPU_KB_MAX * std::thread::available_parallelism().unwrap().get() as u64;
    report(&format!("anonymous memory: {used_kb} kB of at most {limit_kb} kB"));
    assert!(used_kb <= limit_kb, "the node uses {used_kb} kB of anonymous memory, but the limit is {limit_kb} kB");
}
