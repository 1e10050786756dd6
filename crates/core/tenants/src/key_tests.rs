//! Tests the validation and defaults of key settings.

use super::*;

fn field(key: &KeySettings) -> Option<&'static str> {
    match key.check(1_000) {
        Ok(()) => None,
        Err(SettingsError::Invalid { field, .. }) => Some(field),
        Err(other) => panic!("{other}"),
    }
}

fn with(change: impl FnOnce(&mut KeySettings)) -> KeySettings {
    let mut key = KeySettings::named("app");
    change(&mut key);
    key
}

#[test]
fn a_validation_error_names_the_invalid_field() {
    assert_eq!(field(&KeySettings::named("team a: batch-1_x.y@z")), None);
    for name in ["", " a", "a/b", "a\nb", "tok_abc", "..", &"x".repeat(65), &"ab".repeat(16)] {
        assert_eq!(field(&KeySettings::named(name)), Some("name"), "{name:?}");
    }
    assert_eq!(field(&with(|key| key.priority = Priority(10))), Some("priority"));
    assert_eq!(field(&with(|key| key.ceiling = Priority(6))), Some("priority_ceiling"));
    assert_eq!(field(&with(|key| key.ceiling = Priority(0))), None);
    assert_eq!(field(&with(|key| key.expires_at = Some(1_000))), Some("expires"));
    assert_eq!(field(&with(|key| key.expires_at = Some(u64::MAX))), Some("expires"));
    assert_eq!(field(&with(|key| key.models = vec!["a*b*".into()])), Some("models"));
    assert_eq!(field(&with(|key| key.models = vec![String::new()])), Some("models"));
    assert_eq!(field(&with(|key| key.models = vec!["m".into(); 101])), Some("models"));
    assert_eq!(field(&with(|key| key.limits.rps = crate::limits::LIMIT_MAX + 1)), Some("rps"));
    assert_eq!(field(&with(|key| (key.limits.rps, key.limits.rpm) = (1, 1))), Some("rpm"));
    assert_eq!(field(&with(|key| key.limits.burst_requests = 1)), Some("burst_requests"));
    assert_eq!(field(&with(|key| key.limits.burst_tokens = 1)), Some("burst_tokens"));
}

#[test]
fn priority_comes_from_the_tier_unless_the_key_has_its_own() {
    let partner = KeyPatch { tier: Some(Tier::Partner), ..KeyPatch::default() };
    assert_eq!(partner.create("app", 0).priority, Priority(3));
    let own = KeyPatch { priority: Some(Priority(8)), ..partner }.create("app", 0);
    assert_eq!((own.priority, own.ceiling), (Priority(8), Priority(8)));
}

#[test]
fn a_key_is_referenced_by_id_prefix_or_name_but_never_by_its_secret() {
    assert_eq!(KeyRef::parse(&"ab".repeat(16)).unwrap(), KeyRef::Id(KeyId([0xab; 16])));
    assert_eq!(KeyRef::parse("tok_12345678").unwrap(), KeyRef::Prefix("tok_12345678".into()));
    assert_eq!(KeyRef::parse("batch").unwrap(), KeyRef::Name("batch".into()));
    let whole = format!("tok_{}", "x".repeat(40));
    let error = KeyRef::parse(&whole).unwrap_err();
    assert!(!error.to_string().contains(&whole));
}

#[test]
fn names_accept_real_personal_names() {
    for name in ["Sinéad O'Brien", "ณัฐพงษ์", "Nguyễn, An", "R&D (Köln)", "李小龍", "山田\u{3000}太郎", "C++ & C#"]
    {
        assert!(check_name(name).is_ok(), "{name}");
    }
    // These names contain decomposed letters, joiners and non-joiners.
    for name in ["Jose\u{301}", "हिन्दी", "علی\u{200c}رضا", "ශ\u{dca}\u{200d}රී"] {
        assert!(check_name(name).is_ok(), "{name}");
    }
    for name in [
        "",
        " a",
        "a\nb",
        "a/b",
        "<b>",
        "a\u{202e}b",
        "a\u{200b}",
        "a\u{200d}b",
        "é\u{200c}",
        "é\u{200d}\u{200d}é",
        "tok_a",
        "..",
    ] {
        assert!(check_name(name).is_err(), "{name:?}");
    }
}
