//! A team lead reads and changes the limits, end users and reports of only their own team.

use super::{COST, END_USER, column, preview, run_preview, start, wait_for_value};
use serde_json::{Value, json};

#[tokio::test]
async fn a_report_filter_does_not_show_a_lead_whether_a_name_exists_in_another_team() {
    let company = start().await;
    let root = &company.root;
    let lea = company.sign_in("lea", &["red", "leads"]).await;
    let tom = super::blue_member_of_red(&company).await;
    company.sign_in("bob", &["blue"]).await;
    root.send_ok("POST ~/keys", json!({ "name": "blue-app", "team": "blue" })).await;
    assert_eq!([tom.chat("small", &super::BILL_RED).await, tom.chat("large", &[]).await], [200, 200]);
    wait_for_value(root, "~/usage/summary?by=user", "/sums/0/calls", json!(2)).await;

    for report in ["usage/summary?by=model", "usage/summary?format=focus", "usage/trend?by=model"] {
        for (filter, name, status) in
            [("key", "blue-app", 404), ("user", "bob", 404), ("user", "bob@example.com", 404), ("team", "blue", 403)]
        {
            let response = async |name: &str| {
                let reply = lea.send(&format!("GET ~/{report}&{filter}={name}"), &Value::Null, &[]).await;
                (reply.status, reply.json()["error"]["message"].to_string().replace(name, "NAME"))
            };
            let existing = response(name).await;
            assert_eq!(existing, response("unknown").await, "{report} {filter}");
            assert_eq!(existing.0, status, "{report} {filter}");
        }
    }
    let shared_user = lea.get("~/usage/summary?by=model&user=tom&team=red").await;
    assert_eq!(column(&shared_user["sums"], "of"), ["small"]);
}

#[tokio::test]
async fn a_lead_reaches_the_limits_end_users_and_previews_of_only_their_own_team() {
    let company = start().await;
    let root = &company.root;
    let lea = company.sign_in("lea", &["red", "leads"]).await;
    root.send_ok("PATCH ~/teams/red", json!({ "member_priority": 5, "member_models": ["small"] })).await;
    for team in ["red", "blue"] {
        let key = json!({ "name": format!("{team}-chat"), "team": team, "people_by": "x-person" });
        assert_eq!(root.key("POST ~/keys", key).await.chat("small", &END_USER).await, 200);
    }
    assert_eq!(column(&lea.get("~/users").await["users"], "name"), ["eve@example.com (red-chat)", "lea"]);

    let limits = json!({ "rpm": 60, "budget_nano_usd": COST, "session_tokens": 500 });
    let budget = json!({ "budget_nano_usd": COST });
    for (route, body) in [
        ("PATCH ~/keys/TEAM-chat", &limits),
        ("PATCH ~/users/eve@example.com%20(TEAM-chat)", &limits),
        ("PUT ~/quotas/key:TEAM-chat", &budget),
        ("GET ~/quotas/team:TEAM", &Value::Null),
        ("GET ~/quotas/user:eve@example.com%20(TEAM-chat)", &Value::Null),
        ("POST ~/preview", &preview("PATCH", "/keys/TEAM-chat", &limits)),
    ] {
        for (team, status) in [("red", 200), ("blue", 403)] {
            let body = serde_json::from_str(&body.to_string().replace("TEAM", team)).unwrap();
            let reply = lea.send(&route.replace("TEAM", team), &body, &[]).await;
            assert_eq!(reply.status, status, "{route} for {team}: {}", reply.json());
        }
    }
    for (route, body) in [
        ("PATCH ~/keys/red-chat", json!({ "priority": 0 })),
        ("PATCH ~/keys/red-chat", json!({ "priority_ceiling": 0 })),
        ("PATCH ~/keys/red-chat", json!({ "models": ["large"] })),
        ("PUT ~/quotas/team:red", budget),
        ("POST ~/preview", preview("PUT", "/pools/small", &json!({ "rpm": 6 }))),
    ] {
        let reply = lea.send(route, &body, &[]).await;
        assert_eq!(reply.status, 403, "{route} {body}: {}", reply.json());
    }

    let change = preview("PATCH", "/teams/red", &json!({ "rpm": 6 }));
    assert_eq!(column(&run_preview(root, &change, 2).await["keys"], "key"), ["blue-chat", "red-chat"]);
    let own = run_preview(&lea, &change, 1).await;
    assert!(column(&own["keys"], "key") == ["red-chat"] && !own.to_string().contains("blue"), "{own}");
}
