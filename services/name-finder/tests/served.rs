//! Tests the program with its default model over HTTP.
#![cfg(test)]

use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Read};
use std::process::{Child, Command, Stdio};
use std::sync::Mutex;

const PROGRAM: &str = env!("CARGO_BIN_EXE_tokligence-names");

struct RunningService {
    process: Child,
    url: String,
}

impl RunningService {
    /// Starts the server. Returns `None` if the model hub is unreachable.
    fn start(arguments: &[&str]) -> Option<Self> {
        // Start one server at a time, so that the first downloads the model for all tests.
        static STARTING: Mutex<()> = Mutex::new(());
        let _alone = STARTING.lock();
        let mut command = Command::new(PROGRAM);
        let command = command.args(["--listen", "127.0.0.1:0"]).args(arguments);
        let process = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("it is built");
        let mut served = Self { process, url: String::new() };
        let mut line = String::new();
        BufReader::new(served.process.stdout.as_mut()?).read_line(&mut line).expect("it writes text");
        if let Some(url) = line.split(' ').nth(2) {
            served.url = url.to_owned();
            return Some(served);
        }
        served.process.stderr.as_mut()?.read_to_string(&mut line).expect("it writes text");
        assert!(line.contains("from the model hub; check the model name"), "{line}");
        eprintln!("skipped: {line}");
        None
    }

    fn ask(&self, question: &Value) -> (u16, Value) {
        let request = ureq::post(format!("{}/analyze", self.url)).config().http_status_as_error(false).build();
        let answer = request.content_type("application/json").send(question.to_string()).expect("it answers");
        (answer.status().as_u16(), serde_json::from_reader(answer.into_body().into_reader()).expect("with JSON"))
    }
}

impl Drop for RunningService {
    fn drop(&mut self) {
        let _ = (self.process.kill(), self.process.wait());
    }
}

fn shown(text: &str, found: &Value) -> Vec<String> {
    let part = |one: &Value| -> Option<String> {
        let [begin, end] = [one["start"].as_u64()? as usize, one["end"].as_u64()? as usize];
        Some(format!("{}:{}", one["entity_type"].as_str()?, text.chars().take(end).skip(begin).collect::<String>()))
    };
    found.as_array().into_iter().flatten().filter_map(part).collect()
}

/// The expected probabilities come from `transformers` 5.27 for the same sentence.
#[test]
fn the_model_says_what_it_says_in_the_library_of_its_makers() {
    for (precision, within) in [("float32", 0.001), ("int8", 0.12)] {
        let Some(served) = RunningService::start(&["--precision", precision]) else { return };
        let text = "May met Jordan in Paris";
        let (_, found) = served.ask(&json!({ "text": text }));
        assert_eq!(shown(text, &found), ["PERSON:May", "PERSON:Jordan", "LOCATION:Paris"]);
        for (at, expected) in [0.9555, 0.7874, 0.9970].into_iter().enumerate() {
            assert!(found[at]["score"].as_f64().is_some_and(|score| (score - expected).abs() < within), "{found}");
        }
    }
}

#[test]
fn all_kinds_are_found_in_their_places_and_what_was_seen_is_not_new() {
    let Some(served) = RunningService::start(&[]) else { return };
    let letter = "😀 We met Priya Raghunathan in Glasgow.\nborn 3 May 1980, passport X1234567, 4 Mill Road";
    let (_, found) = served.ask(&json!({ "text": [letter, "", "1984-03-02"], "members": ["", "", "birthDate"] }));
    let expected = [
        "PERSON:Priya Raghunathan",
        "LOCATION:Glasgow",
        "BIRTH_DATE:3 May 1980",
        "DOCUMENT_NUMBER:X1234567",
        "ADDRESS:4 Mill Road",
    ];
    assert_eq!(shown(letter, &found[0]), expected);
    assert_eq!((&found[1], &found[2][0]["entity_type"]), (&json!([]), &json!("BIRTH_DATE")));

    let longer = format!("Ask Harold Finch.\n{letter}");
    let ask = |most: u64, beyond| {
        served.ask(&json!({ "text": longer, "entities": ["PERSON"], "new_characters_max": most, "beyond": beyond }))
    };
    assert_eq!(
        ask(16, "refuse"),
        (
            413,
            json!({ "error": "The request contains 17 characters that are not cached, and the limit is 16. Send less text." })
        )
    );
    assert_eq!(shown(&longer, &ask(16, "pass").1), ["PERSON:Priya Raghunathan", "NOT_READ:Ask Harold Finch."]);
    assert_eq!(shown(&longer, &ask(17, "refuse").1), ["PERSON:Harold Finch", "PERSON:Priya Raghunathan"]);
    assert_eq!(served.ask(&json!({ "text": "x", "entities": ["PEOPLE"] })).0, 400);
}

#[test]
fn a_folder_without_a_model_is_said_to_be_none() {
    let ended = Command::new(PROGRAM).args(["--listen", "127.0.0.1:0", "--model", env!("CARGO_MANIFEST_DIR")]).output();
    let said = ended.map(|ended| String::from_utf8_lossy(&ended.stderr).into_owned()).unwrap_or_default();
    assert!(said.contains("failed to read config.json"), "{said}");
}
