//! Tests for the guardrail routes: how changes are merged, displayed and audited.

use super::*;
fn rule(answer: &Value) -> &Value {
    assert_eq!(answer["rules"].as_array().map(Vec::len), Some(1), "{answer}");
    &answer["rules"][0]
}

#[tokio::test]
async fn a_new_rule_only_counts_and_unspecified_settings_are_kept() {
    let fixture = Fixture::new().await;
    let (_, before) = fixture.get("/firewall").await;
    let email = before["rules"].as_array().unwrap().iter().find(|rule| rule["name"] == "email").unwrap();
    assert_eq!((&email["modes"][0]["mode"], &email["longest"]), (&json!("disabled"), &json!(254)));
    assert_eq!(before["version"], 0);

    let (status, set) = fixture.call("PUT", "/firewall/rules/email", json!({ "allow": ["*@example.com"] })).await;
    assert_eq!(
        (status, &rule(&set)["modes"]),
        (200, &json!([{ "for": "cluster", "name": null, "mode": "monitor" }])),
        "{set}"
    );
    let (_, team) = fixture.call("POST", "/teams", json!({ "name": "research" })).await;
    let body = json!({ "mode": "redact", "for": "team:research" });
    let (_, set) = fixture.call("PUT", "/firewall/rules/email", body).await;
    let for_team = format!("team:{}", team["id"].as_str().unwrap());
    assert_eq!(rule(&set)["modes"][1], json!({ "for": for_team, "name": "research", "mode": "redact" }));
    assert_eq!(rule(&set)["allow"], json!(["*@example.com"]));
    let (_, set) = fixture.call("PUT", "/firewall/rules/email", json!({ "mode": null, "for": "team:research" })).await;
    assert_eq!(rule(&set)["modes"].as_array().unwrap().len(), 1);

    let body = json!({ "pattern": "ACME-[0-9]{4,6}", "mode": "redact" });
    let (_, set) = fixture.call("PUT", "/firewall/rules/ticket", body).await;
    assert_eq!((&rule(&set)["longest"], &rule(&set)["pattern"]), (&json!(11), &json!("ACME-[0-9]{4,6}")));
    let (_, left) = fixture.call("DELETE", "/firewall/rules/ticket", Value::Null).await;
    assert_eq!(left["rules"], json!([]));
    assert_eq!(fixture.call("DELETE", "/firewall/rules/ticket", Value::Null).await.0, 404);
}

#[tokio::test]
async fn a_rules_match_settings_are_merged_within_its_kind() {
    let fixture = Fixture::new().await;
    let set = async |body: Value| {
        let (status, set) = fixture.call("PUT", "/firewall/rules/x", body).await;
        assert_eq!(status, 200, "{set}");
        rule(&set).clone()
    };
    let new = set(json!({ "presidio": "http://127.0.0.1:5002", "entities": ["PERSON"], "deadline_ms": 300 })).await;
    assert_eq!(new["looks_at"], "requests", "answers are looked at where somebody wants that");
    assert_eq!(set(json!({ "looks_at": "both" })).await["looks_at"], "both");
    let moved = set(json!({ "presidio": "http://127.0.0.1:5003" })).await;
    assert_eq!(moved["looks_at"], "both");
    let service = &moved["service"];
    assert_eq!((&service["url"], &service["entities"]), (&json!("http://127.0.0.1:5003"), &json!(["PERSON"])));
    let later = set(json!({ "deadline_ms": 400 })).await;
    assert_eq!((&later["service"]["deadline_ms"], &later["service"]["language"]), (&json!(400), &json!("en")));
    let other = set(json!({ "guardrail": "http://127.0.0.1:5004" })).await;
    assert_eq!((&other["kind"], &other["service"]["entities"]), (&json!("guardrail"), &json!([])));
    let pattern = set(json!({ "pattern": "ACME-[0-9]+", "longest": 20 })).await;
    assert_eq!((&pattern["kind"], &pattern["longest"]), (&json!("pattern"), &json!(20)));
    assert_eq!(set(json!({ "longest": 12 })).await["longest"], 12);
    assert_eq!(set(json!({ "words": [" Falcon ", "Falcon", ""] })).await["words"], 1);
}

#[tokio::test]
async fn all_rules_get_a_mode_and_a_policy_for_unreadable_input() {
    let fixture = Fixture::new().await;
    let (status, set) =
        fixture.call("PUT", "/firewall/rules/all", json!({ "mode": "enforce", "unreadable": "pass" })).await;
    assert_eq!((status, &set["unreadable"]), (200, &Value::Null));
    let rules = set["rules"].as_array().unwrap();
    assert_eq!(rules.len(), ::firewall::builtin::names().count());
    assert!(rules.iter().all(|rule| rule["modes"][0]["mode"] == "enforce" && rule["unreadable"] == "pass"), "{set}");
    let body = json!({ "unreadable": "refuse", "trusted_tools": ["read_file"] });
    let (_, set) = fixture.call("PUT", "/firewall/settings", body).await;
    assert_eq!((&set["unreadable"], &set["trusted_tools"]), (&json!("refuse"), &json!(["read_file"])));
    let (status, _) = fixture.call("PUT", "/firewall/settings", json!({ "unreadable": "pass", "version": 1 })).await;
    assert_eq!(status, 412);
    let (_, gone) = fixture.call("DELETE", "/firewall/rules/all", Value::Null).await;
    assert!(gone["rules"].as_array().unwrap().iter().all(|rule| rule["modes"][0]["mode"] == "disabled"), "{gone}");
}

#[tokio::test]
async fn an_invalid_change_is_reported_with_its_field() {
    let fixture = Fixture::new().await;
    for (name, body, problem) in [
        ("nothing", json!({}), "Guardrail \"nothing\" is invalid: no built-in rule has this name"),
        ("x", json!({ "pattern": "(" }), "Guardrail \"x\" is invalid: "),
        ("x", json!({ "pattern": "a*" }), "Guardrail \"x\" is invalid: the pattern matches the empty string"),
        ("x", json!({ "pattern": "a", "words": ["b"] }), "A guardrail cannot use both `pattern` and `words`."),
        ("x", json!({ "words": ["b"], "longest": 5 }), "`longest` applies only to guardrails that have a `pattern`."),
        ("x", json!({ "words": [" "] }), "Guardrail \"x\" is invalid: `words` must list"),
        ("email", json!({ "words": ["b"] }), "Guardrail \"email\" is invalid: this name belongs to a built-in rule"),
        ("email", json!({ "mode": "on" }), "`mode` must be one of disabled, monitor, redact, enforce."),
        ("email", json!({ "for": "user:ann", "mode": "monitor" }), "`for` must be `cluster`, `team:NAME`"),
        ("email", json!({ "service_key": "env:K" }), "The request has settings for an external"),
        ("all", json!({ "mode": "monitor", "near": ["x"] }), "To update all guardrails in one request, specify"),
        ("email", json!({ "moed": "monitor" }), "`moed` is not a known field."),
    ] {
        let (status, refused) = fixture.call("PUT", &format!("/firewall/rules/{name}"), body.clone()).await;
        let said = refused["error"]["message"].as_str().unwrap_or_default();
        assert!(status == 400 && said.starts_with(problem), "{body}: {status} {said}");
    }
    assert_eq!(fixture.get("/firewall").await.1["version"], 0);
}

#[tokio::test]
async fn the_audit_log_counts_words_without_storing_them() {
    let fixture = Fixture::new().await;
    let body = json!({ "words": ["Falcon", "Ostwind"], "near": ["project"], "allow": ["falconry"] });
    assert_eq!(fixture.call("PUT", "/firewall/rules/names", body).await.0, 200);
    assert_eq!(fixture.call("PUT", "/firewall/rules/secret", json!({ "pattern": "hunter2" })).await.0, 200);
    let body = json!({ "presidio": "http://ann:hunter2@127.0.0.1:5002/x" });
    assert_eq!(fixture.call("PUT", "/firewall/rules/persons", body).await.0, 200);
    let (_, audit) = fixture.get("/audit").await;
    let text = audit.to_string();
    for hidden in ["alcon", "stwind", "project", "hunter2"] {
        assert!(!text.contains(hidden), "{hidden} is in {text}");
    }
    let events = audit["events"].as_array().unwrap();
    assert_eq!((&events[2]["action"], &events[2]["detail"]["words"]), (&json!("firewall.set"), &json!(2)), "{audit}");
    assert_eq!(events[0]["detail"]["service"], "http://127.0.0.1:5002");
    assert!(!fixture.get("/firewall").await.1.to_string().contains("Ostwind"));
}

#[tokio::test]
async fn a_text_can_be_tested_against_active_and_other_rules() {
    let fixture = Fixture::new().await;
    let body = json!({ "text": "größer: ann@example.com, ACME-1234" });
    let (status, tried) = fixture.call("POST", "/firewall/test", body.clone()).await;
    assert_eq!(status, 200, "{tried}");
    assert_eq!(tried["found"], json!([{ "rule": "email", "mode": "disabled", "begin": 8, "end": 23 }]));
    assert_eq!((&tried["text"], &tried["refused_by"]), (&body["text"], &Value::Null));

    fixture.call("POST", "/teams", json!({ "name": "research" })).await;
    let set = json!({ "mode": "redact", "for": "team:research" });
    assert_eq!(fixture.call("PUT", "/firewall/rules/email", set).await.0, 200);
    let mut body = body;
    body["as"] = json!("team:research");
    body["rules"] = json!([{ "name": "ticket", "pattern": "ACME-[0-9]{4}" }]);
    let (_, tried) = fixture.call("POST", "/firewall/test", body).await;
    let text = tried["text"].as_str().unwrap();
    assert!(text.starts_with("größer: <EMAIL_") && text.ends_with(">, ACME-1234"), "{tried}");
    assert_eq!(tried["found"][1], json!({ "rule": "ticket", "mode": "monitor", "begin": 25, "end": 34 }));
    assert!(!fixture.get("/firewall").await.1.to_string().contains("ticket"));
    assert!(!fixture.get("/audit").await.1.to_string().contains("ann@"));
}
