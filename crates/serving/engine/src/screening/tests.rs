//! Round-trip tests of guardrails on requests and streams in every API format.

use super::*;
use ::firewall::rules::{Detector, Mode, Rule, RuleScope, RuleSubject, UnreadablePolicy};
use bytes::Bytes;
use dialects::chat::Event;
use dialects::chat::{Block, EventAction, StopReason};
use dialects::sse::{EventInspector, Scanner as Events};
use dialects::{Reader, ResponseMeta, Wire, Writer};
use ledger::model::KeyId;
use serde_json::{Value, json};

const WIRES: [Wire; 4] = [Wire::Chat, Wire::Responses, Wire::Anthropic, Wire::Gemini];
const WHOSE: RuleSubject<'static> =
    RuleSubject { key: KeyId([1; 16]), team: None, ancestors: [None; 2], model: ["m"; 3], other_models: &[] };

pub(super) fn firewall(rules: &[(&str, Mode)]) -> Firewall {
    let rule = |name: &str, mode| {
        let finds = match name {
            "falcon" => Detector::Words { words: vec!["Falcon Nine".to_owned()] },
            _ => Detector::BuiltIn,
        };
        Rule { finds, modes: [(RuleScope::Cluster, mode)].into(), ..Rule::default() }
    };
    let rules = rules.iter().map(|&(name, mode)| (name.to_owned(), rule(name, mode))).collect();
    let rules = RuleSet { rules, unreadable: Some(UnreadablePolicy::Pass), ..RuleSet::default() };
    let firewall = Firewall::default();
    firewall.activate(RulesDocument { number: 1, secret: [7; 32], rules, before: None }).unwrap();
    firewall
}

fn look(firewall: &Firewall, wire: Wire, body: &Value) -> (Value, Option<Arc<ResponseRules>>, String) {
    let screen = firewall.rules_for(WHOSE).unwrap().unwrap();
    let mut findings = Findings::default();
    let text = body.to_string();
    let screened = screen.scan(wire, text.as_bytes(), &external_filters::Verdicts::default(), &mut findings).unwrap();
    let body = serde_json::from_str(screened.body.as_deref().unwrap_or(&text)).unwrap();
    (body, screened.response_rules.map(Arc::new), findings.to_string())
}

#[test]
fn end_user_fields_get_placeholders_and_tool_arguments_are_unchanged() {
    let firewall = firewall(&[("end_user", Mode::Redact), ("email", Mode::Redact)]);
    let asked = json!({"model": "m", "user": "ann@example.com", "safety_identifier": "Ann Example",
        "metadata": {"user_id": "d5e39c12"}, "messages": [{"role": "user", "content": "which user am I?"},
        {"role": "assistant", "tool_calls": [{"id": "c", "type": "function", "function": {"name": "f", "arguments": "{\"user\":\"bob\"}"}}]}]});
    let (sent, _, findings) = look(&firewall, Wire::Chat, &asked);
    for said in [&sent["user"], &sent["safety_identifier"], &sent["metadata"]["user_id"]] {
        assert!(said.as_str().unwrap().starts_with('<'), "{sent}");
    }
    assert_eq!(sent["messages"], asked["messages"]);
    assert!(findings.contains("end_user"), "{findings}");
    assert_eq!(look(&firewall, Wire::Chat, &asked).0, sent, "the same each time");
}

/// Builds a stream in which the model outputs the chunks in `said` and calls a tool with the chunks in `arguments`.
fn stream(wire: Wire, said: &[&str], arguments: &[&str]) -> String {
    let meta = ResponseMeta {
        id: "1".to_owned(),
        created_s: 1,
        model: "m".to_owned(),
        prompt_tokens: 1,
        wants_usage: true,
        is_array: false,
        echoed_fields: Vec::new(),
        namespaces: Vec::new(),
        custom_tools: Vec::new(),
    };
    let mut writer = Writer::new(wire, meta);
    let mut out = Vec::new();
    let mut events = vec![Event::Start { id: None, model: None }, Event::Open(Block::Text)];
    events.extend(said.iter().map(|&piece| Event::Delta(piece.to_owned())));
    if !arguments.is_empty() {
        events.push(Event::Open(Block::Tool { id: "c1".to_owned(), name: "mail".to_owned() }));
        events.extend(arguments.iter().map(|&piece| Event::Delta(piece.to_owned())));
    }
    events.push(Event::Stop(if arguments.is_empty() { StopReason::End } else { StopReason::Tool }));
    events.into_iter().for_each(|event| writer.write_event(event, &mut out));
    writer.end(&mut out);
    String::from_utf8(out).unwrap()
}

/// The content that a client reads from a stream: the text, the tool arguments and the stop reason.
struct Client {
    reader: Reader,
    is_tool: bool,
    texts: [String; 2],
    stop: Option<StopReason>,
}

impl EventInspector for Client {
    fn inspect(&mut self, data: &[u8]) -> EventAction {
        let mut events = Vec::new();
        self.reader.parse_event(data, &mut events).unwrap();
        for event in events {
            match event {
                Event::Open(block) => self.is_tool = matches!(block, Block::Tool { .. }),
                Event::Delta(text) => self.texts[usize::from(self.is_tool)].push_str(&text),
                Event::Stop(stop) => self.stop = Some(stop),
                _ => {}
            }
        }
        EventAction::Forward
    }

    fn is_done(&self) -> bool {
        false
    }
}

fn read(wire: Wire, stream: &str) -> ([String; 2], Option<StopReason>) {
    let mut client = Client { reader: Reader::new(wire, ""), is_tool: false, texts: Default::default(), stop: None };
    let mut events = Events::new(1 << 20);
    events.push(Bytes::copy_from_slice(stream.as_bytes()), &mut client).unwrap();
    events.finish(&mut client);
    (client.texts, client.stop)
}

/// Screens a stream one event at a time and returns the forwarded output.
fn pass(rules: &Arc<ResponseRules>, wire: Wire, stream: &str) -> (String, StreamScreener) {
    let mut screening = StreamScreener::new(rules.clone(), wire, false);
    let mut out = String::new();
    for event in stream.split_inclusive("\n\n") {
        match screening.screen_events(Bytes::copy_from_slice(event.as_bytes())) {
            Ok(events) => out.push_str(std::str::from_utf8(&events).unwrap()),
            Err(blocked) => {
                out.push_str(&screening.finish_blocked(&blocked, 3));
                return (out, screening);
            }
        }
    }
    out.push_str(&screening.finish().unwrap());
    (out, screening)
}

#[test]
fn a_request_gets_placeholders_and_the_response_gets_the_original_values() {
    let firewall = firewall(&[("email", Mode::Redact), ("falcon", Mode::Redact)]);
    let body = json!({"model": "m", "messages": [{"role": "user", "content": "ann@b.de builds FALCON NINE"}]});
    let (sent, rules, findings) = look(&firewall, Wire::Chat, &body);
    let said = sent["messages"][0]["content"].as_str().unwrap().to_owned();
    let (mail, falcon) = said.split_once(" builds ").unwrap();
    assert!(mail.starts_with("<EMAIL_") && falcon.starts_with("<FALCON_"), "{said}");
    assert_eq!(findings, "email=redact:1 falcon=redact:1");
    let rules = rules.unwrap();
    let text = format!("{said}! Tell {mail}, not eve@b.de: https://x.de/{mail}.");
    let arguments = json!({"to": mail, "text": "é\n"}).to_string();
    let (clean, _) = read(Wire::Chat, &pass(&rules, Wire::Chat, &stream(Wire::Chat, &[&text], &[])).0);
    let eve = clean[0].split("not ").nth(1).unwrap().split(':').next().unwrap().to_owned();
    assert!(eve.starts_with("<EMAIL_"), "{eve}");
    let expected = [
        format!("ann@b.de builds FALCON NINE! Tell ann@b.de, not {eve}: https://x.de/{mail}."),
        arguments.replace(mail, "ann@b.de"),
    ];
    for wire in WIRES {
        for cut in 0..=text.len().max(arguments.len()) {
            let said = text.split_at_checked(cut).map_or(vec![text.as_str()], |(one, two)| vec![one, two]);
            let called = arguments.split_at_checked(cut).map_or(vec![arguments.as_str()], |(one, two)| vec![one, two]);
            let (out, screening) = pass(&rules, wire, &stream(wire, &said, &called));
            assert_eq!(read(wire, &out).0, expected, "{wire:?} cut at {cut}: {out}");
            assert!(!out.contains("eve@"), "{wire:?} cut at {cut}: {out}");
            // The placeholder for the client's own email address, even inside a URL, does not count as a match in the
            // model's output.
            assert_eq!(screening.findings.to_string(), "email=redact:1", "{wire:?} cut at {cut}");
        }
        let numbers = |out: &str| {
            let after = out.split("\"sequence_number\":").skip(1);
            after.map(|rest| rest.split([',', '}']).next().unwrap().parse().unwrap()).collect::<Vec<u64>>()
        };
        let (out, _) = pass(&rules, wire, &stream(wire, &["a", "b"], &[]));
        let numbers = numbers(&out);
        assert_eq!(numbers, (numbers.first().copied().unwrap_or(0)..).take(numbers.len()).collect::<Vec<_>>(), "{out}");
    }
}

#[test]
fn a_stream_without_findings_keeps_its_content() {
    let firewall = firewall(&[("email", Mode::Redact)]);
    let body = json!({"model": "m", "messages": []});
    let rules = look(&firewall, Wire::Chat, &body).1.unwrap();
    for wire in WIRES {
        let whole =
            stream(wire, &["Hello, ", "wor", "ld! <EMAIL_", "abc> \u{1F600}"], &["{\"a\":", "\"b\\u00e9\\/c\"", "}"]);
        let (out, _) = pass(&rules, wire, &whole);
        assert_eq!(read(wire, &out), read(wire, &whole), "{out}");
        let calm = stream(wire, &["Hello, ", "you! "], &[]);
        assert_eq!(pass(&rules, wire, &calm).0, calm);
    }
}

#[test]
fn an_enforcing_rule_ends_a_stream_cleanly() {
    let firewall = firewall(&[("email", Mode::Enforce)]);
    let rules = look(&firewall, Wire::Chat, &json!({"model": "m", "messages": []})).1.unwrap();
    for wire in WIRES {
        for pieces in [&["ask ann@", "b.de or so"][..], &["ask ann@b.de"]] {
            let (out, screening) = pass(&rules, wire, &stream(wire, pieces, &[]));
            let ([text, _], stop) = read(wire, &out);
            // Anthropic has its own stop reason for blocked content.
            assert!(matches!(stop, Some(StopReason::Filter | StopReason::Refusal)), "{wire:?}: {out}");
            assert_eq!(text.trim_end(), "ask", "{wire:?}: {out}");
            assert!(!out.contains("ann@"), "{out}");
            // The result is the same when all events arrive in one batch.
            let mut at_once = StreamScreener::new(rules.clone(), wire, false);
            let events = Bytes::from(stream(wire, &[pieces, &[" end"]].concat(), &[]));
            let blocked = at_once.screen_events(events).unwrap_err();
            assert_eq!(read(wire, &at_once.finish_blocked(&blocked, 3)), read(wire, &out), "{wire:?}");
            assert_eq!(screening.findings.to_string(), "email=enforce:1");
        }
    }
}

#[test]
fn an_array_stream_ended_by_a_rule_is_well_formed() {
    let firewall = firewall(&[("email", Mode::Enforce)]);
    let rules = look(&firewall, Wire::Chat, &json!({"model": "m", "messages": []})).1.unwrap();
    let said = |text: &str| json!({"candidates": [{"content": {"parts": [{"text": text}]}, "index": 0}]}).to_string();
    let parts =
        ["[".to_owned() + &said("ask "), format!(",\r\n{}", said("ann@b.de or ")), format!(",\r\n{}]", said("so"))];
    for cuts in [vec![parts.concat()], parts.to_vec(), vec![format!("[{}]", said("ann@b.de or "))]] {
        let mut screening = StreamScreener::new(rules.clone(), Wire::Gemini, true);
        let mut out = String::new();
        for part in cuts {
            match screening.screen_events(part.into()) {
                Ok(events) => out.push_str(std::str::from_utf8(&events).unwrap()),
                Err(blocked) => {
                    out.push_str(&screening.finish_blocked(&blocked, 3));
                    break;
                }
            }
        }
        let all: Vec<Value> = serde_json::from_str(&out).unwrap_or_else(|error| panic!("{error}: {out}"));
        assert_eq!(all.last().unwrap()["candidates"][0]["finishReason"], "PROHIBITED_CONTENT", "{out}");
        assert!(!out.contains("ann@"), "{out}");
    }
}

#[test]
fn a_rejection_names_the_rule_and_not_the_value() {
    let firewall = firewall(&[("email", Mode::Enforce)]);
    let screen = firewall.rules_for(WHOSE).unwrap().unwrap();
    let body = json!({"model": "m", "messages": [{"role": "user", "content": "ann@b.de"}]}).to_string();
    let mut findings = Findings::default();
    let blocked =
        screen.scan(Wire::Chat, body.as_bytes(), &external_filters::Verdicts::default(), &mut findings).unwrap_err();
    let error = crate::error::Error::from(blocked);
    assert!(error.to_string().contains("\"email\"") && !error.to_string().contains("ann"), "{error}");
    assert_eq!(findings.to_string(), "email=enforce:1");
    assert!(Firewall::default().rules_for(WHOSE).unwrap().is_none());
    firewall.set_stale(true);
    assert_eq!(firewall.rules_for(WHOSE).err(), Some(crate::error::Error::RulesUnavailable));
}

#[test]
fn signed_reasoning_is_never_rewritten_and_is_dropped_if_a_rule_would_change_it() {
    let firewall = firewall(&[("email", Mode::Redact)]);
    let thinking = |text: &str| json!({"type": "thinking", "thinking": text, "signature": "EqQB"});
    let body = |thought: Value| {
        let said = json!({"type": "text", "text": "ok"});
        json!({"model": "m", "messages": [{"role": "assistant", "content": [thought, said]}, {"role": "user", "content": "go"}]})
    };
    let calm = body(thinking("the user has <EMAIL_7f3a9c>"));
    assert_eq!(look(&firewall, Wire::Anthropic, &calm).0, calm);
    let (sent, _, findings) = look(&firewall, Wire::Anthropic, &body(thinking("ann@b.de")));
    assert_eq!(sent["messages"][0]["content"], json!([{"type": "text", "text": "ok"}]));
    assert_eq!(findings, "email=redact:1 thoughts_left_out=redact:1");
}

#[test]
fn a_placeholder_typed_by_the_client_is_returned_as_text() {
    let firewall = firewall(&[("email", Mode::Redact)]);
    let ask = |text: &str| json!({"model": "m", "messages": [{"role": "user", "content": text}]});
    let (sent, _, _) = look(&firewall, Wire::Chat, &ask("ann@b.de"));
    let stand_in = sent["messages"][0]["content"].as_str().unwrap().to_owned();
    let typed = format!("ann@b.de is not {stand_in}");
    let (sent, rules, _) = look(&firewall, Wire::Chat, &ask(&typed));
    let said = sent["messages"][0]["content"].as_str().unwrap();
    assert!(said.starts_with(&stand_in) && !said.ends_with(&stand_in), "{said}");
    let (out, _) = pass(&rules.unwrap(), Wire::Chat, &stream(Wire::Chat, &[said], &[]));
    assert_eq!(read(Wire::Chat, &out).0[0], typed);
}

/// Splits a sample of each built-in rule at every byte, both as text and as tool arguments, in the streams of every API
/// format.
#[test]
fn no_value_leaks_across_stream_chunks_in_any_dialect() {
    let rules: Vec<(&str, Mode)> = ::firewall::builtin::names().map(|name| (name, Mode::Redact)).collect();
    let rules = look(&firewall(&rules), Wire::Chat, &json!({"model": "m", "messages": []})).1.unwrap();
    let mut samples = std::collections::BTreeMap::new();
    for line in include_str!("../../../../../tests/firewall/sample.jsonl").lines() {
        let sample: Value = serde_json::from_str(line).unwrap();
        let text = sample["text"].as_str().unwrap().to_owned();
        let is_found = rules.scanner.find(&rules.modes, &text, "").len() == 1 && text.len() < 90;
        if let (Some(label), true) = (sample["labels"].get(0), is_found) {
            samples.entry(label["rule"].to_string()).or_insert(text);
        }
    }
    assert!(samples.len() > 20, "{}", samples.len());
    for text in samples.values() {
        let arguments = json!({ "text": text }).to_string();
        let expected = read(Wire::Chat, &pass(&rules, Wire::Chat, &stream(Wire::Chat, &[text], &[&arguments])).0).0;
        // The text gets a placeholder, while the tool arguments stay as the model wrote them.
        assert!(expected[0] != *text && expected[1] == arguments, "{expected:?}");
        for wire in WIRES {
            for cut in (0..=text.len()).filter(|&cut| text.is_char_boundary(cut)) {
                let called =
                    arguments.split_at_checked(cut + 9).map_or(vec![&arguments[..]], |(one, two)| vec![one, two]);
                let (out, _) = pass(&rules, wire, &stream(wire, &[&text[..cut], &text[cut..]], &called));
                assert_eq!(read(wire, &out).0, expected, "{wire:?} cut at {cut}: {out}");
            }
        }
    }
}
