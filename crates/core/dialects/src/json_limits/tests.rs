//! Tests each limit at its boundary, and the counts against a parsed tree.

use super::*;
use proptest::prelude::*;

/// Replaces the `@` in a template with a list of `count` elements.
fn with(template: &str, element: &str, count: usize) -> String {
    template.replace('@', format!("{element},").repeat(count).trim_end_matches(','))
}

#[test]
fn each_limit_admits_its_value_and_rejects_one_more() {
    let chat = Input::Conversation;
    for (input, template, element, limit, expected, field) in [
        (chat, r#"{"messages":[@]}"#, "{}", 100_000, "100,000 messages", Some("messages")),
        (chat, r#"{"m\u0065ssages" : [@]}"#, "0", 100_000, "100,000 messages", Some("messages")),
        (chat, r#"{"input":[0],"input":[@]}"#, "0", 99_999, "100,000 messages", Some("input")),
        (chat, r#"{"contents":[{"parts":[0]},{"parts":[@]}]}"#, "0", 249_999, "250,000 content parts", Some("parts")),
        (chat, r#"{"tools":[@]}"#, "{}", 10_000, "10,000 tools", Some("tools")),
        (chat, r#"{"tools":[{"functions":[@]}]}"#, "{}", 9_999, "10,000 tools", Some("functions")),
        (chat, r#"{"other":[@]}"#, "0", 999_998, "1,000,000 JSON values", None),
        (Input::Texts, r#"{"input":["a",@]}"#, "0", 99_999, "100,000 inputs", Some("input")),
        (Input::RealtimeEvent, r#"{"item":[@]}"#, "0", 99_998, "100,000 JSON values", None),
    ] {
        assert!(check(input, with(template, element, limit).as_bytes()).is_ok(), "{template}");
        let Error::Invalid { message, param } =
            check(input, with(template, element, limit + 1).as_bytes()).unwrap_err();
        assert!(message.contains(expected), "{template}: {message}");
        assert_eq!(param.as_deref(), field, "{template}");
    }
}

#[test]
fn token_ids_are_neither_inputs_nor_values() {
    for template in [r#"{"input":[@]}"#, r#"{"prompt":[[1],[@]]}"#] {
        let bytes = check(Input::Texts, with(template, "50256", 1_100_000).as_bytes()).unwrap();
        assert!(bytes < 10 << 20, "{bytes}");
    }
    let long_numbers = Shape::measure(Input::Texts, br#"{"input":[1,1234567,"a",2]}"#).unwrap();
    assert_eq!((long_numbers.count(Item::TokenIds), long_numbers.count(Item::Inputs)), (2, 2));
}

#[test]
fn text_that_looks_like_structure_is_not_counted() {
    let body = with(r#"{"messages":[{"content":"@"}]}"#, r#"{\"a\":[]}"#, 200_000);
    assert_eq!(check(Input::Conversation, body.as_bytes()), Ok(0));
    let arguments = with(r#"{"messages":[{"content":[{"input":{"tools":[@]}}]}]}"#, "0", 20_000);
    assert!(check(Input::Conversation, arguments.as_bytes()).is_ok());
}

#[test]
fn values_after_an_invalid_string_are_counted() {
    assert_eq!(Shape::measure(Input::Admin, b"[\"\\x\\\"\xff\",1,2]").unwrap().count(Item::Values), 4);
}

#[test]
fn responses_and_trees_have_limits() {
    assert!(check(Input::Response, &vec![b'['; 2_000_000]).is_ok());
    // Guardrails also scan error bodies that are not JSON.
    for start in ["", "\u{feff}", "error "] {
        assert!(check(Input::Response, &[start.as_bytes(), &vec![b'['; 2_000_001]].concat()).is_err(), "{start}");
    }
    for token in [r#""" "#, r#""":"#, r#""":,"#] {
        assert!(check(Input::Response, token.repeat(20_000).as_bytes()).unwrap() > 19_000 * 256, "{token}");
    }
    assert!(parse_tree(&with("[@]", "0", 99_999)).is_some() && parse_tree(&with("[@]", "0", 100_000)).is_none());
}

#[test]
fn only_the_fractions_and_short_numbers_in_a_responses_arrays_are_cheap() {
    let bytes_per_value =
        |input, template, value| check(input, with(template, value, 20_000).as_bytes()).unwrap() / 20_000;
    for number in ["-0.0123456", "1e-07", "12345e-7", "255"] {
        assert_eq!(bytes_per_value(Input::Response, r#"{"embedding":[@]}"#, number), 8, "{number}");
        assert_eq!(bytes_per_value(Input::Admin, r#"{"embedding":[@]}"#, number), 256, "{number}");
    }
    for (template, value) in [("[@]", "1234567"), ("[@]", r#""a""#), ("{@}", r#""":0"#)] {
        assert_eq!(bytes_per_value(Input::Response, template, value), 256, "{value}");
    }
}

fn values(value: &Value) -> usize {
    1 + match value {
        Value::Array(elements) => elements.iter().map(values).sum(),
        Value::Object(members) => members.values().map(values).sum(),
        _ => 0,
    }
}

fn any_json() -> impl Strategy<Value = Value> {
    let text = || r#"[a"\\:,\[\]{}\n]{0,6}"#;
    let scalar = prop_oneof![Just(Value::Null), any::<i32>().prop_map(Value::from), text().prop_map(Value::from)];
    scalar.prop_recursive(6, 40, 4, move |inner| {
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..4).prop_map(Value::from),
            prop::collection::vec((text(), inner), 0..4).prop_map(Value::from_iter),
        ]
    })
}

proptest! {
    #[test]
    fn the_count_matches_the_parsed_tree(value in any_json()) {
        for text in [value.to_string(), format!("{value:#}")] {
            let shape = Shape::measure(Input::Conversation, text.as_bytes()).unwrap();
            prop_assert_eq!(shape.count(Item::Values), values(&value));
            prop_assert!(!has_at_most_values(text.as_bytes(), values(&value) - 1));
        }
    }
}
