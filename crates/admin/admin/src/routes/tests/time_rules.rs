//! Rules by time over the admin routes; what they do is the ledger's.

use super::*;

#[tokio::test]
async fn what_is_not_named_of_a_rule_stays() {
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
