//! After a team, key or user moves, each lead sees the requests that were the lead's when they arrived, on every route.

use super::company::{Caller, without_sso};
use crate::cache_misses::conversation::{Conversation, models};
use crate::cache_misses::provider::Provider;
use crate::rig::{all_rows, wait_until};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::ops::Range;
use std::time::{Duration, SystemTime};
use support::{TestApp, WallClock};

/// The requests before the move. The last one shares a minute with the move.
const EARLIER: Range<usize> = 0..3;
const LATER: Range<usize> = 3..7;
const ALL: Range<usize> = 0..7;

/// A company in which the key `app` of the user `ann` sent [`ALL`] requests, at first for `ads` below `engineering`.
struct History {
    _app: TestApp,
    _clock: WallClock,
    root: Caller,
    requests: Vec<String>,
    costs: Vec<u64>,
    /// The query parameters for the start and the end of the history.
    time: String,
}

impl History {
    /// Sends the requests, and calls the admin route `route` with `change` between [`EARLIER`] and [`LATER`].
    async fn with_move(route: &str, change: Value) -> Self {
        let clock = WallClock::new().unwrap();
        let now = || SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs();
        let ten_tomorrow = (now() / 86_400 + 1) * 86_400 + 10 * 3_600;
        let set_minute =
            |minute: u64| clock.set_ahead(Duration::from_secs(ten_tomorrow + minute * 60 - now())).unwrap();
        set_minute(10);
        let provider = Provider::start().await;
        let [models, prices] = models(&provider);
        let (app, root) = without_sso(|_| {
            let app = crate::rig::app().clock(&clock).set("seal.key", "sixteen characters and more");
            app.set("provider.local", models).set("prices", prices)
        })
        .await;
        for (name, parent) in [("engineering", None), ("sales", None), ("ads", Some("engineering"))] {
            root.send_ok("POST ~/teams", json!({ "name": name, "parent": parent })).await;
        }
        root.send_ok("POST ~/users", json!({ "name": "ann", "team": "ads" })).await;
        let key = root
            .key("POST ~/keys", json!({ "name": "app", "user": "ann", "rpm": 1_000, "session_tokens": 1_000_000 }))
            .await;
        root.send_ok("PUT ~/capture/policies/key:app", json!({})).await;
        let mut conversation = Conversation::new("agent", "sonnet");
        for number in ALL {
            if number == EARLIER.end - 1 {
                set_minute(20);
            }
            if number == LATER.start {
                root.send_ok(route, change.clone()).await;
                set_minute(31);
                // Turns of different teams are never matched.
                conversation = Conversation::new("later", "sonnet");
            }
            // Each turn after the first misses the prompt cache.
            conversation.system.push('!');
            conversation.send(&key.0, &provider).await;
        }
        let day = jiff::Timestamp::from_second(ten_tomorrow.cast_signed()).unwrap().strftime("%F").to_string();
        let time = format!("from={day}T00:00:00Z&to={day}T23:00:00Z");
        wait_until(async || {
            let counts = [
                request_ids(&root.get("~/logs").await).len().into(),
                request_ids(&root.get("~/capture/requests").await).len().into(),
                all_rows(&app.client).await.len().into(),
                root.get("~/cache-misses").await["turns"].take(),
                root.get("~/stats").await["total"]["succeeded"].take(),
            ];
            counts.iter().all(|count: &Value| *count == ALL.len())
        })
        .await;
        let log = root.get("~/logs").await;
        let costs =
            log["requests"].as_array().unwrap().iter().rev().map(|entry| entry["cost_nano_usd"].as_u64().unwrap());
        Self {
            costs: costs.collect(),
            requests: request_ids(&log).into_iter().collect(),
            _app: app,
            _clock: clock,
            root,
            time,
        }
    }

    /// Returns a key of a new lead of `team`, who can read captured content.
    async fn lead(&self, team: &str) -> Caller {
        self.root.send_ok("POST ~/users", json!({ "name": team, "team": team, "role": "team_lead" })).await;
        let lead = self.root.key("POST ~/keys", json!({ "name": team, "user": team, "scopes": ["admin"] })).await;
        self.root.send_ok(&format!("PUT ~/capture/readers/key:{team}"), json!({})).await;
        lead
    }

    /// Checks that `lead` sees exactly the requests `visible`, and the requests `in_totals` where only totals are stored.
    async fn expect(&self, lead: &Caller, visible: Range<usize>, in_totals: Range<usize>, more_filters: &[&str]) {
        let ids = BTreeSet::from_iter(self.requests[visible.clone()].iter().cloned());
        let time = &self.time;
        for filter in ["", "key=app", "user=ann"].iter().chain(more_filters) {
            for list in ["logs", "logs/tail", "capture/requests", "capture/export"] {
                assert_eq!(request_ids(&lead.get(&format!("~/{list}?{filter}")).await), ids, "{list}?{filter}");
            }
            let get = async |path: &str| lead.get(&format!("~/{path}&{filter}")).await;
            assert_eq!(get("usage/summary?by=model").await["sums"][0]["calls"], visible.len(), "{filter}");
            assert_eq!(get("cache-misses?last_s=3600").await["turns"], visible.len(), "{filter}");
            for range in ["last_s=3600", time] {
                assert_eq!(
                    get(&format!("stats?by=key&{range}")).await["total"]["succeeded"],
                    in_totals.len(),
                    "{filter}"
                );
            }
            let trend = get("usage/trend?by=key&metric=calls").await;
            assert_eq!(Vec::from_iter(trend["series"][0]["values"].as_object().unwrap().values()), [in_totals.len()]);
        }
        for (number, id) in self.requests.iter().enumerate() {
            for route in ["logs/", "capture/requests/", "why?id="] {
                let status = if visible.contains(&number) { 200 } else { 404 };
                assert_eq!(lead.status(&format!("GET ~/{route}{id}")).await, status, "{route} of request {number}");
            }
        }
        let session = self.root.get(&format!("~/logs/{}", self.requests[0])).await["session_id"].take();
        assert_eq!(request_ids(&lead.get(&format!("~/logs?session={}", session.as_str().unwrap())).await), ids);
        let why = lead.get(&format!("~/why?key=app&at={}T10:20:00Z", self.day())).await;
        assert!(ids.contains(why["id"].as_str().unwrap()), "{why}");

        let cost = self.costs[visible.clone()].iter().sum::<u64>();
        let days = lead.get(&format!("/spend/logs?start_date={0}&end_date={0}", self.day())).await;
        assert_eq!(days[0]["spend"], cost as f64 / 1e9);
        let name = format!("own-{}-{}", visible.start, visible.end);
        lead.send_ok("POST ~/keys", json!({ "name": name })).await;
        let change = json!({ "method": "PATCH", "path": format!("/keys/{name}"), "body": { "rpm": 1 } });
        let preview = lead.send_ok("POST ~/preview", json!({ "changes": [change] })).await;
        assert_eq!(preview["all"]["requests"], visible.len(), "{preview}");
    }

    /// Checks the routes that only the key's current lead can use.
    async fn expect_for_key(&self, lead: &Caller, visible: Range<usize>) {
        let cost = self.costs[visible.clone()].iter().sum::<u64>();
        assert_eq!(lead.get("~/keys?spend=true&sort=-spend").await["keys"][0]["month_spend_nano_usd"], cost);
        assert_eq!(lead.get("/key/info?key=app").await["info"]["spend"], cost as f64 / 1e9);
        let limits = lead.get("~/stats/limits?of=key:app&step_s=60").await;
        let used =
            limits["limits"][0]["points"].as_array().unwrap().iter().map(|point| point["used"].as_f64().unwrap());
        assert_eq!(used.sum::<f64>().round() as usize, visible.len(), "{limits}");
    }

    fn day(&self) -> &str {
        &self.time["from=".len()..][.."2027-01-31".len()]
    }
}

fn request_ids(page: &Value) -> BTreeSet<String> {
    let id = |request: &Value| request.get("request_id").unwrap_or(&request["id"]).as_str().unwrap().to_owned();
    page["requests"].as_array().unwrap().iter().map(id).collect()
}

#[tokio::test]
async fn a_moved_teams_requests_stay_with_the_parent_that_it_had() {
    let history = History::with_move("PATCH ~/teams/ads", json!({ "parent": "sales" })).await;
    let [engineering, sales, ads] =
        [history.lead("engineering").await, history.lead("sales").await, history.lead("ads").await];
    history.expect(&engineering, EARLIER, 0..EARLIER.end - 1, &["team=ads", "team=engineering"]).await;
    history.expect(&sales, LATER, LATER, &["team=ads", "team=sales"]).await;
    history.expect(&ads, ALL, ALL, &["team=ads"]).await;
    history.expect_for_key(&sales, LATER).await;
    history.expect_for_key(&ads, ALL).await;
    let teams = sales.get("~/teams?spend=true&sort=name").await;
    assert_eq!(teams["teams"][0]["month_spend_nano_usd"], history.costs[LATER].iter().sum::<u64>());
    for route in ["keys?team=ads", "users?team=ads", "stats/limits?of=key:app", "logs?team=sales"] {
        assert_eq!(engineering.status(&format!("GET ~/{route}")).await, 403, "{route}");
    }
    for route in ["refusals", "damage", "advice", "usage", "firewall/stats"] {
        assert_eq!(sales.status(&format!("GET ~/{route}")).await, 403, "{route}");
    }

    let rotated = sales.key("POST ~/keys/app/rotate", json!({})).await;
    let later = BTreeSet::from_iter(history.requests[LATER].iter().cloned());
    assert_eq!(request_ids(&rotated.get("/api/v1/me/logs").await), later, "the lead knows this secret");
    assert_eq!(rotated.get("/api/v1/me/stats").await["total"]["succeeded"], LATER.len());

    // The explanation of a later rejection names only the later requests among those that used the quota.
    history.root.send_ok("PATCH ~/keys/app", json!({ "requests_per_day": 1 })).await;
    let key = history.root.key("POST ~/keys/app/rotate", json!({})).await;
    let send = async || key.0.chat(&crate::rig::sized_body("sonnet", "x", 30)).await.unwrap();
    let [served, rejected] = [send().await, send().await];
    assert_eq!([served.status, rejected.status], [200, 429]);
    let why = format!("~/why?id={}", rejected.header("x-request-id"));
    wait_until(async || sales.status(&format!("GET {why}")).await == 200).await;
    let shares = async || {
        let explanation = sales.get(&why).await;
        Value::from_iter(explanation["held_by"].as_array().unwrap().iter().map(|it| json!([it["key"], it["requests"]])))
    };
    wait_until(async || shares().await == json!([["app", LATER.len() + 1], [null, EARLIER.len()]])).await;
}

#[tokio::test]
async fn a_moved_keys_or_users_requests_stay_with_the_team_that_was_billed() {
    for route in ["PATCH ~/keys/app", "PATCH ~/users/ann"] {
        let history = History::with_move(route, json!({ "team": "sales" })).await;
        let [engineering, sales] = [history.lead("engineering").await, history.lead("sales").await];
        history.expect(&engineering, EARLIER, EARLIER, &["team=ads"]).await;
        history.expect(&sales, LATER, LATER, &["team=sales"]).await;
        history.expect_for_key(&sales, LATER).await;
    }
}
