//! Tests that lines are claimed, lost and completed in the same way on both databases, without full table scans.

use super::*;
use crate::db::query_plans::assert_no_scans;

const ID: Id = [7; 16];

async fn on_both(test: impl AsyncFn(&BatchStore)) {
    let dir = tempfile::tempdir().unwrap();
    let server = support::PostgresServer::start().unwrap();
    let postgres = format!("{}?options[enable_seqscan]=off", server.create_database("batches").unwrap());
    for url in [format!("sqlite:{}", dir.path().join("i.db").display()), postgres] {
        let identity = Identity::open(&url).await.unwrap();
        test(&BatchStore::new(identity.clone())).await;
        assert_no_scans(identity.database()).await;
    }
}

async fn begin(store: &BatchStore, lines: u64) {
    let terms = BatchParams { lines, bytes: 10 * lines, expires_at: 1_000, ..BatchParams::default() };
    let line = |at: u64| NewLine { custom_id: format!("\"{at}\""), offset: 10 * at, bytes: 10 };
    let lines: Vec<_> = (0..lines).map(line).collect();
    store
        .create(&Batch { id: ID, input_file: [1; 16], params: terms, ..Batch::default() }, &lines, None)
        .await
        .unwrap();
}

fn joins(worker: u64, wanted: u64) -> Report {
    let joins = Some(Worker { node: worker, process: worker, beat: 0 });
    Report { worker, joining_worker: joins, claim_count: wanted, claim_before: u64::MAX, ..Report::default() }
}

fn answers(worker: u64, lines: impl IntoIterator<Item = u64>) -> Report {
    let totals = Totals { answered: 1, cost: 5, ..Totals::default() };
    let result = |number| LineResult { number, totals, text: format!("by {worker}").into_bytes() };
    Report { worker, results: lines.into_iter().map(result).collect(), ..Report::default() }
}

async fn turn(store: &BatchStore, report: Report) -> WorkAssignment {
    store.apply_report(ID, &report).await.unwrap().unwrap()
}

fn numbers(turn: &WorkAssignment) -> Vec<u64> {
    turn.claimed_lines.iter().map(|line| line.number).collect()
}

async fn sent(store: &BatchStore, worker: u64, lines: &[u64], is_sent: bool) -> Vec<u64> {
    let mut noted = store.mark_sent(ID, worker, lines, is_sent).await.unwrap();
    noted.sort_unstable();
    noted
}

#[tokio::test]
async fn a_line_keeps_its_first_result_and_is_retried_once_when_lost() {
    on_both(async |store| {
        begin(store, 503).await;
        assert_eq!(numbers(&turn(store, joins(1, 3)).await), [0, 1, 2]);
        let unheard = turn(store, Report { held_lines: Some([0].into()), joining_worker: None, ..joins(1, 2) }).await;
        assert_eq!(numbers(&unheard), [1, 2]);
        store.mark_worker_dead(ID, 1, 1).await.unwrap();
        assert_eq!(numbers(&turn(store, joins(2, 1)).await), [3], "it has had a turn since");
        assert_eq!(sent(store, 1, &[0, 1, 2], true).await, [0, 1, 2]);
        assert_eq!(sent(store, 1, &[2], false).await, [2]);
        store.mark_worker_dead(ID, 1, 2).await.unwrap();
        let again = turn(store, joins(3, 3)).await;
        assert_eq!(numbers(&again), [0, 1, 2]);
        assert!(sent(store, 1, &[1], true).await.is_empty());
        assert_eq!(sent(store, 3, &(1..20).collect::<Vec<_>>(), true).await, [1, 2]);
        // The first worker was not dead, only slow.
        let late = turn(store, Report { claim_count: 5, claim_before: 9, ..answers(1, [0]) }).await;
        assert!(late.claimed_lines.is_empty());
        assert_eq!(turn(store, answers(3, [0])).await.batch.progress.totals.cost, 5);
        // When node 3 restarts, line 1 has been sent twice and line 2 once.
        let next = Report { joining_worker: Some(Worker { node: 3, process: 9, beat: 0 }), ..joins(4, 600) };
        let rest = turn(store, next).await;
        assert_eq!((numbers(&rest)[..2].to_vec(), rest.batch.progress.totals.failed), (vec![2, 4], 1));
        assert_eq!(turn(store, answers(4, numbers(&rest))).await.batch.status(), "in_progress");
        assert_eq!(turn(store, answers(2, [3])).await.batch.status(), "finalizing");

        let results = store.results(ID, 0).await.unwrap();
        let written: Vec<_> = results[..3].iter().map(|result| result.outcome.clone()).collect();
        assert_eq!(
            written,
            [StoredOutcome::Response(b"by 1".to_vec()), StoredOutcome::Lost, StoredOutcome::Response(b"by 4".to_vec())]
        );
        assert_eq!((results.len(), results[502].custom_id.as_str()), (503, "\"502\""));
        assert!(
            store.end(ID, &[None, None], 5, 50).await.unwrap() && !store.end(ID, &[None, None], 6, 60).await.unwrap()
        );
        assert!(store.results(ID, 0).await.unwrap().is_empty() && store.next_batches(8, 64).await.unwrap().is_empty());
        assert_eq!(store.batch(ID, 50).await.unwrap().unwrap().status(), "completed");
        assert_eq!(store.batch(ID, 51).await.unwrap(), None);
    })
    .await;
}

#[tokio::test]
async fn an_expiring_batch_waits_for_running_and_provider_side_lines() {
    on_both(async |store| {
        begin(store, 5).await;
        store.update_progress(ID, |progress| progress.service = Some("there".to_owned())).await.unwrap();
        assert_eq!(numbers(&turn(store, Report { claim_before: 3, ..joins(1, 9) }).await), [0, 1, 2]);
        store.set_remote_id(ID, &[1, 2], "b").await.unwrap();
        turn(store, Report { is_leaving: true, ..answers(1, [0]) }).await;
        let late = turn(store, Report { now: 1_000, ..joins(2, 9) }).await;
        assert_eq!((numbers(&late), late.batch.progress.finalizing_at), (vec![1, 2], None));
        assert_eq!(late.claimed_lines[0].remote_batch_id.as_deref(), Some("b"));
        let last =
            turn(store, Report { lines_without_response: vec![2], claim_count: 9, now: 1_001, ..answers(2, [1]) })
                .await;
        assert_eq!((numbers(&last), last.batch.progress.finalizing_at), (vec![], Some(1_001)));
        assert!(store.end(ID, &[None, None], 1_002, 5_000).await.unwrap());
        let listed =
            store.batches(Some((Id::default(), Dialect::Openai)), Page { limit: 5, ..Page::default() }, 0).await;
        assert_eq!(listed.unwrap()[0].status(), "expired");
        assert!(store.interactive_usage(&["m".to_owned()], 0..24).await.unwrap().is_empty());
    })
    .await;
}

#[tokio::test]
async fn a_file_belongs_to_its_owner_until_expiry_and_is_purged_when_unused() {
    on_both(async |store| {
        let file = File { id: [1; 16], owner: [2; 16], purpose: "batch".into(), expires_at: 100, ..File::default() };
        store.register_file(&file).await.unwrap();
        assert_eq!(store.file(file.owner, file.id, 0).await.unwrap(), None, "it is being written");
        store.complete_file(&file).await.unwrap();
        let page = Page { limit: 5, ..Page::default() };
        assert_eq!(store.files(file.owner, &["batch", "vision"], page, 99).await.unwrap(), std::slice::from_ref(&file));
        assert_eq!(store.bytes_used_by(KeyId(file.key_id.0), 99).await.unwrap(), 65_536);
        assert_eq!(store.file([3; 16], file.id, 0).await.unwrap(), None);
        assert_eq!(store.file(file.owner, file.id, 100).await.unwrap(), None);
        begin(store, 1).await;
        assert_eq!(store.files_to_purge(100).await.unwrap(), []);
        store.end(ID, &[None, None], 100, 200).await.unwrap();
        assert_eq!(store.files_to_purge(100).await.unwrap(), [(file.id, Some(0))]);
        assert_eq!(store.purged_among(&[file.id]).await.unwrap().len(), 0);
        store.mark_purged(file.id, 100).await.unwrap();
        assert_eq!(store.purged_among(&[file.id, ID]).await.unwrap(), [file.id]);
        assert_eq!((store.delete_purged_files(101).await.unwrap(), store.delete_expired(201).await.unwrap()), (1, 1));
    })
    .await;
}

#[test]
fn the_estimate_uses_prompt_length_and_response_count() {
    let here = Costs { prompts: 100, answers: 200 };
    let at_service = Costs { prompts: 50, answers: 100 };
    let totals =
        Totals { answered: 100, bytes: 1_000, answered_bytes: 1_000, cost: 300, here, at_service, ..Totals::default() };
    let terms = BatchParams { lines: 300, bytes: 11_000, ..BatchParams::default() };
    let mut batch = Batch { params: terms, progress: Progress { totals, ..Progress::default() }, ..Batch::default() };
    assert_eq!(batch.estimated_cost(), Some(300 + 1_000 + 400));
    batch.progress.service = Some("there".to_owned());
    assert_eq!(batch.estimated_cost(), Some(300 + 500 + 200));
    batch.progress.totals.answered = 99;
    assert_eq!(batch.estimated_cost(), None);
}

#[tokio::test]
async fn open_batches_are_counted_limited_and_paged_and_keys_take_turns() {
    on_both(async |store| {
        // Key 1 has an ended batch and five open ones. Key 2 has the newest batch.
        for (id, key) in (1..=6).map(|id| (id, 1)).chain([(7, 2)]) {
            let batch = Batch { id: [id; 16], key_id: KeyId([key; 16]), ..Batch::default() };
            store.create(&batch, &[], (id == 1).then_some(9)).await.unwrap();
        }
        let ids = |batches: &[Batch]| batches.iter().map(|batch| batch.id[0]).collect::<Vec<_>>();
        assert_eq!(store.count_open(KeyId([1; 16])).await.unwrap(), 5);
        assert_eq!(store.count_open(KeyId([3; 16])).await.unwrap(), 0);
        assert_eq!(ids(&store.next_batches(3, 64).await.unwrap()), [2, 3, 4, 7]);
        assert_eq!(ids(&store.next_batches(3, 2).await.unwrap()), [2, 7]);
        let (first, next) = store.open_batches(Id::default(), 4).await.unwrap();
        let (second, end) = store.open_batches(next.unwrap(), 4).await.unwrap();
        assert_eq!((ids(&first), ids(&second), end), (vec![2, 3, 4, 5], vec![6, 7], None));
        assert_eq!(store.batch([1; 16], 9).await.unwrap().unwrap().id, [1; 16]);
        assert_eq!(store.mark_expired([2; 16]).await.unwrap(), 0, "an open batch cannot be deleted");
        assert_eq!(store.delete_expired(10).await.unwrap(), 1);
    })
    .await;
}

#[tokio::test]
async fn a_resumable_upload_needs_its_token_and_is_hidden_until_it_is_complete() {
    on_both(async |store| {
        let file = File { id: [1; 16], owner: [2; 16], purpose: "vision".into(), expires_at: 100, ..File::default() };
        store.start_upload(&file, None, [9; 16]).await.unwrap();
        assert_eq!(store.bytes_used_by(KeyId(file.key_id.0), 0).await.unwrap(), File::BYTES_MAX);
        assert_eq!(store.declare_upload_size(file.id, 70_000).await.unwrap(), 1);
        assert_eq!(store.declare_upload_size(file.id, 5).await.unwrap(), 0, "the size cannot change");
        assert_eq!(store.bytes_used_by(KeyId(file.key_id.0), 0).await.unwrap(), 70_000);
        assert_eq!(store.upload(file.id, [8; 16], 0).await.unwrap(), None);
        assert_eq!(store.upload(file.id, [9; 16], 100).await.unwrap(), None);
        let mut upload = Upload { file: File { bytes: 70_000, ..file }, size: Some(70_000), is_complete: false };
        assert_eq!(store.update_upload(&upload, 100).await.unwrap(), 0, "it has expired");
        assert_eq!(store.update_upload(&upload, 0).await.unwrap(), 1);
        assert_eq!(store.upload([1; 16], [9; 16], 0).await.unwrap().as_ref(), Some(&upload));
        assert_eq!(store.files_among([2; 16], &[[1; 16]], 0).await.unwrap(), []);

        upload.is_complete = true;
        upload.file.media_type = "image/png".into();
        assert_eq!(store.update_upload(&upload, 0).await.unwrap(), 1);
        assert_eq!(store.update_upload(&upload, 0).await.unwrap(), 0, "a complete file never changes");
        assert_eq!(store.files_among([2; 16], &[[1; 16], ID], 99).await.unwrap(), [upload.file]);
        assert_eq!(store.files_among([3; 16], &[[1; 16]], 99).await.unwrap(), []);
        assert_eq!(store.files_among([2; 16], &[[1; 16]], 100).await.unwrap(), []);
    })
    .await;
}
