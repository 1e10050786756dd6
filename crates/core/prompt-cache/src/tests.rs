//! Tests the hashes of each API format, and the comparison of turns.

use super::*;

const LONG: &str = "A response that is long enough to identify the conversation that it belongs to.";

fn key() -> HashKey {
    HashKey::new([7; 32])
}

fn hash(body: &str) -> PromptHashes {
    PromptHashes::from_bodies(key(), body.as_bytes(), body.as_bytes()).unwrap()[0]
}

#[test]
fn a_turn_points_to_the_end_of_the_previous_turn_in_every_format() {
    for (first, second) in [
        (
            r#"{"n":1.5e3,"messages":[{"role":"user","content":[{"type":"text","text":"a","cache_control":{}}]}]}"#,
            r#" { "messages": [ {"role": "user", "content": "a"}, {"content": null, "role": "assistant"}, {} ] }"#,
        ),
        (
            r#"{"input":"a","store":false}"#,
            r#"{"input":[{"role":"user","content":"a"},{"type":"reasoning"},{"type":"function_call"},
                {"type":"function_call_output"}]}"#,
        ),
        (r#"{"contents":[{"parts":["a"]}]}"#, r#"{"contents":[{"parts":["a"]},{"role":"model"},{"parts":["b"]}]}"#),
        (
            r#"{"messages":[{"role":"user","content":[{"text":"a"},{"cachePoint":{"type":"default"}}]}]}"#,
            r#"{"messages":[{"role":"user","content":[{"text":"a"}]},{"role":"assistant"},{"role":"user"}]}"#,
        ),
    ] {
        assert_eq!((hash(first).previous, hash(second).previous), (None, Some(hash(first).end)), "{first}");
        assert_ne!(hash(&second.replace("\"a\"", "\"x\"")).previous, Some(hash(first).end), "{first}");
    }
}

#[test]
fn each_part_has_its_own_hash_and_the_anchor_survives_edits() {
    let body = format!(
        r#"{{"input":[{{"type":"additional_tools","role":"developer","tools":["T1"]}},
            {{"role":"developer","content":["x-anthropic-billing-header: B1","S1"]}},{{"role":"user","content":"H1"}},
            {{"role":"assistant","content":"{LONG}"}},{{"role":"system","content":"H2"}}],"tools":["T2"]}}"#
    );
    let before = hash(&body);
    for word in ["T1", "T2", "S1", "H1", "H2", "B1"] {
        let edited = body.replace(word, "other");
        let [client, after] = PromptHashes::from_bodies(key(), body.as_bytes(), edited.as_bytes()).unwrap();
        let changes = [after.tools != before.tools, after.system != before.system, after.end != before.end];
        assert_eq!(changes, ['T', 'S', 'H'].map(|part| word.starts_with(part)), "{word}");
        assert_eq!((client, after.end.anchor), (before, before.end.anchor));
    }
}

#[test]
fn hashes_depend_on_the_secret_and_the_caller() {
    let body = br#"{"tools":["t"],"system":"s","messages":["m"]}"#;
    let team = |id| [Some([id; 16]), None, None];
    let keys = [key().for_caller(team(1)), key().for_caller(team(2)), HashKey::new([8; 32]).for_caller(team(1))];
    let hashes = keys.map(|key| PromptHashes::from_bodies(key, body, body).unwrap()[0]);
    let all = hashes.iter().flat_map(|one| [one.tools, one.system, one.end.history]);
    assert_eq!(all.collect::<std::collections::BTreeSet<_>>().len(), 9);
}

#[test]
fn only_a_mark_on_recent_messages_counts_and_the_shortest_lifetime_applies() {
    for (body, expected) in [
        (r#"{"system":[{"cache_control":{"ttl":"1h"}}],"messages":[{}]}"#, (false, 3_600)),
        (r#"{"messages":[{"cache_control":{}}],"system":[{"cache_control":{"ttl":"1h"}}]}"#, (true, 0)),
        (r#"{"messages":[{"cache_control":{}},{},{"role":"assistant"},{}]}"#, (false, 0)),
        (r#"{"messages":[{"content":["cache_control",{}],"cache_control":null}]}"#, (false, 0)),
        (r#"{"cache_control":{"ttl":"5m"},"messages":[{}]}"#, (true, 300)),
        (r#"{"prompt_cache_retention":"24h","input":"a"}"#, (false, 86_400)),
    ] {
        assert_eq!((hash(body).is_marked, hash(body).lifetime_s), expected, "{body}");
    }
}

#[test]
fn truncated_and_deeply_nested_bodies_are_handled_without_recursion() {
    let body = br#"{"a":1,"messages":[{"role":"user","content":[{"text":"\"\\","cache_control":{"ttl":"1h"}}]}]}"#;
    for end in 0..body.len() {
        assert_eq!(PromptHashes::from_bodies(key(), &body[..end], body), None);
        assert_eq!(PromptHashes::from_bodies(key(), body, &body[..end]), None);
    }
    hash(&format!(r#"{{"tools":{}1{}}}"#, r#"{"cache_control":"#.repeat(100_000), "}".repeat(100_000)));
}

/// Compares two turns after `edit` has changed them. The second writes the first turn's 10,000 tokens again.
fn compare(edit: impl Fn(&mut Turn, &mut Turn)) -> Option<Miss> {
    let turn = |tokens, previous| {
        let prompt = PromptHashes { previous, is_marked: true, ..PromptHashes::default() };
        let written = Premium { tokens, nano_usd: tokens * 115 };
        let usage = TurnUsage { written, long_write_nano_usd: Some(tokens * 75), ..TurnUsage::default() };
        Turn { client: prompt, sent: prompt, marking: Marking::Gateway, lifetime_s: 300, usage, ..Turn::default() }
    };
    let mut first = turn(10_000, None);
    let mut second = turn(11_000, Some(Position::default()));
    edit(&mut first, &mut second);
    second.find_miss(&first)
}

#[test]
fn a_longer_lifetime_avoids_only_a_plain_expiry_within_an_hour() {
    for (pause_s, lifetime_s, target, expected) in [
        (300, 300, 0, (Cause::Unknown, 0)),
        (301, 300, 0, (Cause::Expired, 1_900_000)),
        (301, 300, 1, (Cause::Expired, 0)),
        (3_601, 300, 0, (Cause::Expired, 0)),
        (3_601, 0, 0, (Cause::Unknown, 0)),
    ] {
        let miss = compare(|first, second| {
            first.lifetime_s = lifetime_s;
            second.started_us = pause_s * 1_000_000;
            second.route.target = target;
        });
        let miss = miss.unwrap();
        assert_eq!(((miss.cause, miss.avoided_nano_usd), miss.loss_nano_usd), (expected, 1_150_000));
    }
}

#[test]
fn a_miss_without_a_discount_counts_only_if_the_price_is_unknown() {
    for is_unpriced in [false, true] {
        let miss = compare(|_, second| {
            second.usage.written.nano_usd = 0;
            second.usage.is_unpriced = is_unpriced;
        });
        assert_eq!(miss.is_some(), is_unpriced);
    }
}

#[test]
fn a_prompt_below_the_providers_minimum_is_no_miss() {
    let usage = TurnUsage { uncached: Premium { tokens: 2_000, nano_usd: 1 }, ..TurnUsage::default() };
    assert_eq!(compare(|first, _| first.usage = usage), None);
}
