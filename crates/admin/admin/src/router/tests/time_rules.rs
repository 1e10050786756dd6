//! Tests for the schedule routes. The effects of schedules belong to the ledger.

use super::*;

#[tokio::test]
async fn unspecified_rule_fields_are_kept() {
    let fixture = Fixture::new().await;
    let set = json!([{ "of": "m", "max_rpm": 5 }]);
    let rule = json!({ "from": "22:00", "to": "06:00", "days": ["mon"], "set": set });
    assert_eq!(fixture.call("PUT", "/time-rules/night", rule).await.0, 200);
    let (status, changed) = fixture.call("PUT", "/time-rules/night", json!({ "to": "07:00", "days": [] })).await;
    let shown = [&changed["from"], &changed["to"], &changed["days"], &changed["set"]];
    assert_eq!((status, shown), (200, [&json!("22:00"), &json!("07:00"), &json!([]), &set]));
    let (status, refused) = fixture.call("PUT", "/time-rules/night", json!({ "until": "07:00" })).await;
    assert_eq!((status, &refused["error"]["field"]), (400, &json!("until")));
    assert_eq!(fixture.call("DELETE", "/time-rules/night", Value::Null).await.0, 200);
    assert_eq!(fixture.get("/time-rules/night").await.0, 404);
}
