//! Runs the fixtures under `fixtures/`, each of which has an input in one API format and the expected translations.
//!
//! `UPDATE_FIXTURES=1` regenerates the expectations. Review them before committing.

use super::super::fuzzing::{Case, NAMES, merge_case, parse_cases};
use super::super::*;
use super::meta;
use crate::chat::{Event, EventAction, ModelResponse, RequestChanges};
use crate::sse::{EventInspector, Scanner};
use bytes::Bytes;
use serde_json::Value;
use std::fmt::Write as _;
use std::path::Path;

/// Checks every case in a fixture file, or rewrites the expectations if `UPDATE_FIXTURES` is set.
fn check(file: &str, run: impl Fn(&Case) -> Vec<(String, String)>) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/tests/fixtures").join(file);
    let text = std::fs::read_to_string(&path).unwrap();
    let mut written = String::new();
    let mut wrong = Vec::new();
    for case in parse_cases(&text) {
        let got = if case.name == "base" { Vec::new() } else { run(&case) };
        write!(written, "== {}\n{}", case.name, case.input).unwrap();
        for (who, text) in &got {
            writeln!(written, "-- {who}\n{}", text.trim_end()).unwrap();
        }
        let is_so = got.len() == case.expected.len()
            && got.iter().zip(&case.expected).all(|(a, b)| a.0 == b.0 && a.1.trim_end() == b.1.trim_end());
        if !is_so {
            wrong.push(case.name);
        }
    }
    if std::env::var_os("UPDATE_FIXTURES").is_some() {
        std::fs::write(&path, written).unwrap();
        return;
    }
    assert!(wrong.is_empty(), "{file}: {wrong:?} changed; UPDATE_FIXTURES=1 shows how, in the diff");
}

fn others(own: Wire) -> impl Iterator<Item = (&'static str, Wire)> {
    NAMES.into_iter().filter(move |(_, wire)| *wire != own)
}

#[test]
fn requests_match_their_fixtures() {
    for (name, wire) in NAMES {
        let file = format!("requests/{name}.txt");
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/tests/fixtures").join(&file);
        let base = parse_cases(&std::fs::read_to_string(path).unwrap()).remove(0).input;
        check(&file, |case| {
            let body = Bytes::from(merge_case(&base, &case.input));
            let model = (wire == Wire::Gemini).then(|| "m".to_owned());
            let asked = crate::parse_outline(&Route { model, ..Route::from_wire(wire) }, &body).unwrap();
            let output_max = Some(asked.params.output_max.unwrap_or(1_024));
            let say = |(name, to): (&str, Wire)| {
                let profile = super::reasoning_profile(to);
                let changes = RequestChanges {
                    model: "up",
                    output_max,
                    output_field: "max_tokens",
                    profile,
                    caching: chat::PromptCaching::Off,
                };
                let text = match build_upstream_body(&asked, &body, to, changes) {
                    Ok(out) => String::from_utf8(out.body.to_bytes().to_vec()).unwrap(),
                    Err(Error::Invalid { param, .. }) => format!("! {}", param.unwrap_or_default()),
                };
                assert!(text.starts_with('!') || serde_json::from_str::<Value>(&text).is_ok(), "{text}");
                (name.to_owned(), text)
            };
            others(wire).map(say).collect()
        });
    }
}

#[test]
fn responses_match_their_fixtures() {
    for (name, wire) in NAMES {
        check(&format!("answers/{name}.txt"), |case| {
            let mut events = Vec::new();
            let outcome = Reader::new(wire, "s").parse_response(case.input.trim_end().as_bytes(), &mut events);
            let failed = events.iter().find_map(|event| match event {
                Event::Failed(failure) => Some(format!("! {} {}", failure.status, failure.message)),
                _ => None,
            });
            let broken = outcome.err().map(|cause| format!("! {cause}"));
            let say = |(name, to): (&str, Wire)| {
                let answer = ModelResponse::from_events(events.clone());
                let text = broken.clone().or_else(|| failed.clone());
                let text = text.unwrap_or_else(|| String::from_utf8(write_response(to, &answer, &meta())).unwrap());
                (name.to_owned(), text)
            };
            others(wire).map(say).collect()
        });
    }
}

/// A stream consumer that parses events in the same way as the relay.
struct Listening {
    reader: Reader,
    events: Vec<Event>,
    broken: Option<&'static str>,
}

impl EventInspector for Listening {
    fn inspect(&mut self, data: &[u8]) -> EventAction {
        if self.broken.is_none() {
            self.broken = self.reader.parse_event(data, &mut self.events).err();
        }
        EventAction::Forward
    }

    fn is_done(&self) -> bool {
        self.events.contains(&Event::Done)
    }
}

#[test]
fn streams_match_their_fixtures() {
    for (name, wire) in NAMES {
        check(&format!("streams/{name}.txt"), |case| {
            let mut listening = Listening { reader: Reader::new(wire, "s"), events: Vec::new(), broken: None };
            let mut scanner = Scanner::new(1 << 20);
            scanner.push(Bytes::copy_from_slice(case.input.as_bytes()), &mut listening).unwrap();
            scanner.finish(&mut listening);
            let say = |(name, to): (&str, Wire)| {
                let mut writer = Writer::new(to, meta());
                let mut out = Vec::new();
                let mut is_whole = true;
                for event in listening.events.clone() {
                    if let Event::Failed(failure) = &event {
                        out.extend_from_slice(format!("! {} {}\n", failure.status, failure.message).as_bytes());
                        is_whole = false;
                    }
                    writer.write_event(event, &mut out);
                }
                match listening.broken {
                    Some(cause) => out.extend_from_slice(format!("! {cause}\n").as_bytes()),
                    None if is_whole => writer.end(&mut out),
                    None => {}
                }
                (name.to_owned(), String::from_utf8(out).unwrap())
            };
            others(wire).map(say).collect()
        });
    }
}

/// The ID of the rejected request.
const ID: &str = "req_00000000000000000000000000000000";

#[test]
fn errors_match_their_fixtures() {
    let families = [("openai", Family::Openai), ("anthropic", Family::Anthropic), ("gemini", Family::Gemini)];
    for (name, family) in families {
        check(&format!("errors/{name}.txt"), |case| {
            let status = case.name.split(' ').next().unwrap().parse().unwrap();
            let failure = parse_error(family, status, case.input.trim_end().as_bytes());
            let say = |(name, to): (&str, Family)| {
                let status = error_body::client_status(failure.status, to);
                let body = error_body::from_failure(&failure, to, ID);
                let after = failure.retry_after_s.map_or_else(String::new, |seconds| seconds.to_string());
                (name.to_owned(), format!("{status} {after}\n{body}"))
            };
            families.into_iter().filter(|(_, to)| *to != family).map(say).collect()
        });
    }
}
