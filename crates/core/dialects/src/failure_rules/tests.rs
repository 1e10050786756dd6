//! Tests the classification of real and unknown errors and finish reasons.

use super::*;
use crate::{Family, Reader, Wire, detect_failed_response};
use serde::Deserialize;
use serde_json::json;
use std::collections::BTreeMap;

#[derive(Deserialize)]
struct RealError {
    provider: String,
    format: String,
    status: u16,
    body: String,
    class: FailureClass,
    source: String,
}

fn rules(text: &str, provider: Option<&str>) -> Result<FailureRules, &'static str> {
    let own: BTreeMap<String, Vec<FailureRule>> = toml::from_str(&format!("own = [{text}]")).unwrap();
    FailureRules::new(&own["own"], provider)
}

fn class_of(rules: &FailureRules, status: u16, message: &str) -> (FailureClass, bool) {
    let failure =
        rules.parse_error(Family::Openai, status, json!({"error": {"message": message}}).to_string().as_bytes());
    (failure.class, failure.is_unclassified)
}

fn stop_of(rules: &FailureRules, reason: &str) -> StopReason {
    let chunk = json!({"choices": [{"delta": {"content": "Half a"}, "finish_reason": reason}]}).to_string();
    let mut events = Vec::new();
    Reader::new(Wire::Chat, "").with_rules(rules.clone()).parse_event(chunk.as_bytes(), &mut events).unwrap();
    let Some(Event::Stop(stop)) = events.pop() else { panic!("{events:?}") };
    stop
}

#[test]
fn the_built_in_rules_are_valid() {
    for rule in
        crate::rules::providers().values().flat_map(|provider| &provider.failures).chain(crate::rules::failures())
    {
        assert_eq!(rule.problem(), None, "{rule:?}");
        assert!(rule.message.iter().all(|phrase| *phrase == phrase.to_lowercase()), "{rule:?}");
    }
}

#[test]
fn real_errors_have_their_classes() {
    let file: BTreeMap<String, Vec<RealError>> =
        toml::from_str(include_str!("../../tests/fixtures/provider_errors.toml")).unwrap();
    let mut wrong = Vec::new();
    for RealError { provider, format, status, body, class, source } in &file["error"] {
        let rules = FailureRules::new(&[], Some(provider)).unwrap();
        let wire = match &**format {
            "anthropic" => Wire::Anthropic,
            "gemini" => Wire::Gemini,
            _ if body.contains("\"response.failed\"") => Wire::Responses,
            _ => Wire::Chat,
        };
        let in_stream = || {
            let mut events = Vec::new();
            Reader::new(wire, "").with_rules(rules.clone()).parse_event(body.as_bytes(), &mut events).ok()?;
            events.into_iter().find_map(|event| if let Event::Failed(failure) = event { Some(failure) } else { None })
        };
        let failure =
            if *status == 200 { in_stream() } else { Some(rules.parse_error(wire.family(), *status, body.as_bytes())) };
        let found = failure.map(|failure| (failure.class, failure.is_unclassified));
        if found != Some((*class, false)) {
            wrong.push(format!("{provider} {status} {body} is {found:?}, not {class:?} ({source})"));
        }
    }
    assert!(file["error"].len() >= 60 && wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn an_unknown_error_is_marked_and_fails_over_unless_its_status_blames_the_request() {
    let rules = FailureRules::default();
    for (status, fails_over) in [(302, true), (400, false), (403, true), (409, true), (422, false), (451, true)] {
        let (class, is_unclassified) = class_of(&rules, status, "Quite new.");
        assert_eq!((class.fails_over(), is_unclassified), (fails_over, true), "{status}");
    }
}

#[test]
fn an_operators_rules_come_before_the_providers_and_the_common_rules() {
    let own = rules(r#"{ class = "spend_cap", status = [400], message = ["Invalid PLAN"] }"#, Some("zai")).unwrap();
    assert_eq!(class_of(&own, 400, "invalid plan for today"), (FailureClass::SpendCap, false));
    assert_eq!(class_of(&own, 422, "invalid plan for today"), (FailureClass::Request, false));
    let body = br#"{"error":{"code":"1113","message":"?"}}"#;
    assert_eq!(own.parse_error(Family::Openai, 429, body).class, FailureClass::Credit);
    assert_eq!(FailureRules::default().parse_error(Family::Openai, 429, body).class, FailureClass::RateLimit);
    for invalid in [
        r#"{ class = "key" }"#,
        "{ status = [400] }",
        r#"{ class = "key", message = [" "] }"#,
        r#"{ class = "success", status = [500] }"#,
        r#"{ class = "key", status = [400], finish_reason = ["x"] }"#,
    ] {
        assert!(rules(invalid, None).is_err(), "{invalid}");
    }
}

#[test]
fn only_a_known_finish_reason_is_a_normal_end() {
    let common = FailureRules::default();
    let other = |reason: &str| StopReason::Other(reason.into());
    for (reason, stop) in [
        ("eos_token", StopReason::End),
        ("STOP", StopReason::End),
        ("max_tokens", StopReason::Length),
        ("model_length", StopReason::Context),
        ("sensitive", StopReason::Filter),
        ("network_error", other("network_error")),
        ("bored", other("bored")),
    ] {
        assert_eq!(stop_of(&common, reason), stop);
    }
    let own = rules(r#"{ class = "success", finish_reason = ["bored"] }"#, None).unwrap();
    assert_eq!((stop_of(&own, "bored"), own.finish_failure("bored")), (StopReason::End, None));
    assert!(common.finish_failure("bored").unwrap().is_unclassified);
    assert_eq!(common.finish_failure("a\n<b>").unwrap().code.unwrap(), "a__b_");
}

#[test]
fn an_unknown_finish_reason_is_found_in_every_format() {
    for text in ["", "Half a"] {
        let item = json!({"type": "message", "content": [{"type": "output_text", "text": text}]});
        for (wire, body) in [
            (Wire::Chat, json!({"choices": [{"message": {"content": text}, "finish_reason": "bored"}]})),
            (
                Wire::Anthropic,
                json!({"type": "message", "content": [{"type": "text", "text": text}], "stop_reason": "bored"}),
            ),
            (Wire::Gemini, json!({"candidates": [{"content": {"parts": [{"text": text}]}, "finishReason": "bored"}]})),
            (Wire::Responses, json!({"status": "bored", "output": [item]})),
            (
                Wire::Responses,
                json!({"status": "incomplete", "incomplete_details": {"reason": "bored"}, "output": [item]}),
            ),
            (Wire::Converse, json!({"output": {"message": {"content": [{"text": text}]}}, "stopReason": "bored"})),
        ] {
            let failed = detect_failed_response(wire, wire, body.to_string().as_bytes(), &FailureRules::default());
            let found = failed.map(|failed| (failed.failure.code.unwrap(), failed.has_output));
            assert_eq!(found, Some(("bored".to_owned(), !text.is_empty())), "{body}");
        }
    }
}
