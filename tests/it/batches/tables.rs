//! Tests `gateway batch run`, from a table file as users save it to the responses, regardless of what happens to the
//! terminal.

use crate::command::{command, output_text};
use crate::rig::{TEST_TIMEOUT, app, upstream_prompts};
use std::path::Path;
use std::process::{Output, Stdio};
use support::{Reply, TestApp};

fn batch_run_command(app: &TestApp, folder: &Path, more: &[&str]) -> tokio::process::Command {
    let mut run = command(&[&["batch", "run", "prompts.csv", "--model", "m", "--out", "answers.csv"], more].concat());
    run.current_dir(folder)
        .env("TOKLIGENCE_ENDPOINT", app.gateway.base_url())
        .env("TOKLIGENCE_API_KEY", app.client.key());
    run.stdout(Stdio::piped()).stderr(Stdio::piped());
    run
}

async fn run(app: &TestApp, folder: &Path, more: &[&str]) -> Output {
    tokio::time::timeout(2 * TEST_TIMEOUT, batch_run_command(app, folder, more).output()).await.unwrap().unwrap()
}

fn folder_with_prompts(content: &[u8]) -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("prompts.csv"), content).unwrap();
    folder
}

fn read_responses(folder: &Path) -> String {
    std::fs::read_to_string(folder.join("answers.csv")).unwrap().trim_start_matches('\u{feff}').to_owned()
}

#[tokio::test]
async fn a_table_in_any_saved_format_gets_its_responses_and_is_charged_once() {
    let app = app().pool("m", |pool| pool).script(Reply::tokens(1).text("=yes")).start().await.unwrap();
    let expected = "prompt,answer,error\n\"Größe, bitte\",'=yes,\nb,'=yes,\n";
    for content in [
        "prompt\n\"Größe, bitte\"\nb\n".as_bytes(),
        "Reviews of May\r\n\r\nPrompt\r\nGröße, bitte\r\n\r\nb\r\n".as_bytes(),
    ] {
        let folder = folder_with_prompts(content);
        let output = run(&app, folder.path(), &[]).await;
        assert!(
            output.status.success() && output_text(&output).contains("Wrote responses for 2 of 2 prompts"),
            "{}",
            output_text(&output)
        );
        assert_eq!((read_responses(folder.path()).as_str(), app.upstream.stats().requests), (expected, 2));
    }
    let output = run(&app, folder_with_prompts(b"prompt\nGr\xf6\xdfe\n").path(), &[]).await;
    let text = output_text(&output);
    assert!(output.status.code() == Some(2) && text.contains("line 2 is not valid UTF-8. Save the file"), "{text}");
    let folder = folder_with_prompts(b"id;Review Text\n7;a\n8;\n");
    let output = run(&app, folder.path(), &[]).await;
    assert!(output.status.code() == Some(2) && output_text(&output).contains("--column"), "{}", output_text(&output));
    run(&app, folder.path(), &["--column", "Review Text", "--system", "Be short."]).await;
    assert_eq!(read_responses(folder.path()), "id,review_text,answer,error\n7,a,'=yes,\n8,,,this row has no prompt\n");
    assert_eq!(upstream_prompts(&app.upstream)[2], "Be short.");
}

#[tokio::test]
async fn a_run_continues_after_its_terminal_closes_and_after_a_kill() {
    let app = app().pool("m", |pool| pool).script(Reply::tokens(1).text("yes").held()).start().await.unwrap();
    let folder = folder_with_prompts(b"prompt\na\nb\n");
    let mut first = batch_run_command(&app, folder.path(), &[]).spawn().unwrap();
    app.upstream.wait_in_flight(2).await;
    first.kill().await.unwrap();
    let mut second = batch_run_command(&app, folder.path(), &[]).spawn().unwrap();
    let mut stderr = tokio::io::BufReader::new(second.stderr.take().unwrap());
    tokio::io::AsyncBufReadExt::read_line(&mut stderr, &mut String::new()).await.unwrap();
    drop((stderr, second.stdout.take()));
    let pid = rustix::process::Pid::from_raw(second.id().unwrap().cast_signed()).unwrap();
    rustix::process::kill_process(pid, rustix::process::Signal::HUP).unwrap();
    app.upstream.open();
    tokio::time::timeout(TEST_TIMEOUT, second.wait()).await.unwrap().unwrap();
    assert_eq!(
        (read_responses(folder.path()).as_str(), app.upstream.stats().requests),
        ("prompt,answer,error\na,yes,\nb,yes,\n", 2)
    );
}

#[tokio::test]
async fn rerunning_with_a_higher_budget_after_a_rejection_sends_only_the_remaining_rows() {
    let app = super::budgets::start_with_prices().await;
    let folder =
        folder_with_prompts((0..200).fold("prompt\n".to_owned(), |all, at| format!("{all}p{at}\n")).as_bytes());
    let output = run(&app, folder.path(), &["--max-tokens", "10", "--budget-usd", "15"]).await;
    assert!(
        output.status.code() == Some(1) && output_text(&output).contains("would cost about $20."),
        "{}",
        output_text(&output)
    );
    let output = run(&app, folder.path(), &["--max-tokens", "10", "--budget-usd", "15"]).await;
    assert!(
        output_text(&output).contains("Wrote responses for 200 of 200 prompts to answers.csv. Total cost: $20.00."),
        "{}",
        output_text(&output)
    );
    assert_eq!(app.upstream.stats().requests, 200);
}
