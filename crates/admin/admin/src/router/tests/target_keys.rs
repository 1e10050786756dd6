//! Tests for the provider API key routes: which values reach the change, and which are audited.

use super::*;

#[tokio::test]
async fn a_new_key_reaches_its_target_and_nothing_else() {
    let fixture = Fixture::new().await;
    let body = json!({ "key": "sk-hunter2", "only": true, "untested": true });
    let (status, set) = fixture.call("PUT", "/target-keys/gpt-4@east", body).await;
    assert_eq!((status, &set["tested"]), (200, &json!(false)), "{set}");
    let key = &set["target_keys"][0];
    assert_eq!(
        (&key["target"], &key["source"], &key["nodes"][0]["has_it"]),
        (&json!("east"), &json!("command"), &json!(true))
    );
    assert_eq!(fixture.get("/target-keys").await.1["target_keys"], set["target_keys"]);
    // No server responds at this target's address.
    let (status, refused) = fixture.call("PUT", "/target-keys/east", json!({ "key": "sk-other" })).await;
    assert_eq!((status, &refused["error"]["field"]), (400, &json!("key")), "{refused}");
    let (status, unset) = fixture.call("DELETE", "/target-keys/east?untested=true", Value::Null).await;
    assert_eq!((status, &unset["target_keys"][0]["source"]), (200, &json!("configuration")), "{unset}");
    let (_, audit) = fixture.get("/audit").await;
    let audit = audit.to_string();
    assert!(audit.contains("target_key.set") && audit.contains("target_key.unset"), "{audit}");
    assert!(audit.contains("gpt-4@east") && !audit.contains("hunter2"), "{audit}");
    for (body, problem) in [
        (json!({}), "Specify the new provider API key in `key`."),
        (json!({ "key": 7 }), "`key` must be a string."),
        (json!({ "key": "sk-hunter2", "ky": 1 }), "`ky` is not a known field."),
    ] {
        let (status, refused) = fixture.call("PUT", "/target-keys/east", body).await;
        assert_eq!((status, refused["error"]["message"].as_str()), (400, Some(problem)));
    }
}
