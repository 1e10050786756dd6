//! Tests the service through its HTTP API, on both database types.

use crate::config::{Commission, Config};
use crate::{Market, openapi, router};
use axum::body::Body;
use axum::extract::ConnectInfo;
use base::clock::DAY_US;
use gateway_config::Secret;
use http::{Request, StatusCode};
use http_body_util::BodyExt;
use market_protocol::SigningKey;
use market_protocol::money::Tokens;
use market_protocol::pass::Pass;
use market_protocol::settlement::sign_receipt;
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::sync::Mutex;
use support::PostgresServer;
use tower::ServiceExt;

const ADMIN: &str = "mka_the-admin-of-the-tests";

struct Fixture {
    market: Market,
    /// The seeds of the signing keys of the users' gateways.
    seeds: Mutex<Vec<[u8; 32]>>,
    _dir: tempfile::TempDir,
}

/// An account and the signing key of its gateway.
struct User {
    id: String,
    key: String,
    signs: SigningKey,
}

impl Fixture {
    async fn new(database_url: Option<String>, change: impl FnOnce(&mut Config)) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let url = database_url.unwrap_or_else(|| format!("sqlite:{}", dir.path().join("m.db").display()));
        let mut config = Config {
            database_url: Secret::new(url),
            admin_key: Secret::new(ADMIN),
            signing_key: Secret::new("07".repeat(32)),
            private: true,
            commission_percent: Commission::Percent(5),
            ..Config::default()
        };
        change(&mut config);
        Self { market: Market::open(config).await.unwrap(), seeds: Mutex::default(), _dir: dir }
    }

    async fn call(&self, method: &str, path: &str, key: &str, body: Value) -> (StatusCode, Value) {
        let mut request = Request::builder().method(method).uri(path);
        if !key.is_empty() {
            request = request.header("authorization", format!("Bearer {key}"));
        }
        let body = if body.is_null() { Body::empty() } else { Body::from(body.to_string()) };
        let mut request = request.body(body).unwrap();
        request.extensions_mut().insert(ConnectInfo(SocketAddr::from(([10, 0, 0, 1], 5))));
        let answer = router(self.market.clone()).oneshot(request).await.unwrap();
        let status = answer.status();
        let bytes = answer.into_body().collect().await.unwrap().to_bytes();
        (status, serde_json::from_slice(&bytes).unwrap_or(Value::Null))
    }

    /// Sends a request, and asserts that it succeeds.
    async fn done(&self, method: &str, path: &str, key: &str, body: Value) -> Value {
        let (status, answer) = self.call(method, path, key, body).await;
        assert!(status.is_success(), "{method} {path}: {status} {answer}");
        answer
    }

    async fn user(&self, name: &str, usd: f64) -> User {
        let made = self.done("POST", "/users", ADMIN, json!({ "email": format!("{name}@example.org") })).await;
        let seed: [u8; 32] = std::array::from_fn(|at| name.as_bytes().get(at).copied().unwrap_or(1));
        let [id, key] = ["id", "api_key"].map(|field| made[field].as_str().unwrap().to_owned());
        self.seeds.lock().unwrap().push(seed);
        let user = User { id, key, signs: SigningKey::from_seed(&seed) };
        self.done("PUT", "/users/me/gateway-key", &user.key, json!({ "public_key": user.signs.public_key() })).await;
        if usd > 0.0 {
            let credit = json!({ "user_id": user.id, "usd": usd, "reference": format!("first of {name}") });
            self.done("POST", "/admin/credit", ADMIN, credit).await;
        }
        user
    }

    async fn sells(&self, user: &User, port: u16, usd_per_million: f64) -> Value {
        self.done("PUT", "/models/llama", ADMIN, Value::Null).await;
        let service = json!({
            "model": "llama", "endpoint": format!("http://10.0.0.7:{port}/"), "region": "eu",
            "input_usd_per_million": usd_per_million, "output_usd_per_million": usd_per_million, "capacity": 1_000,
        });
        self.done("POST", "/services", &user.key, service).await
    }

    async fn discover(&self, buyer: &User) -> (StatusCode, Value) {
        let wanted = json!({ "model": "llama", "region": "eu", "max_price": 10.0 });
        self.call("POST", "/v1/marketplace/discover", &buyer.key, wanted).await
    }

    /// Returns the pass for the best offer.
    async fn pass(&self, buyer: &User) -> Pass {
        let (status, found) = self.discover(buyer).await;
        assert_eq!(status, 200, "{found}");
        let best = &found["providers"][0];
        let endpoint = best["endpoint"].as_str().unwrap();
        let now_s = base::clock::wall_us() / 1_000_000;
        Pass::verify(best["pass"].as_str().unwrap(), &self.market.signing_key.public_key(), endpoint, now_s).unwrap()
    }

    /// Returns the buyer's signature for a request, in the form that a supplier reports it.
    fn asked(&self, pass: &Pass, request: &str) -> Value {
        let keys = self.seeds.lock().unwrap().iter().map(SigningKey::from_seed).collect::<Vec<_>>();
        let buyer = keys.iter().find(|key| key.public_key() == pass.buyer).unwrap();
        let asked = market_protocol::pass::Request { pass: &pass.id, id: request, body_hash: "00", at_s: 5 };
        json!({ "body": "00", "at_s": 5, "signature": asked.sign(buyer) })
    }

    async fn tells(&self, user: &User, pass: &Pass, request: &str, tokens: u64) -> String {
        let tokens = Tokens { prompt: tokens, completion: 0 };
        let row = json!({
            "request_id": request, "pass_id": pass.id, "model": "llama", "prompt_tokens": tokens.prompt, "completion_tokens": 0,
            "receipt": sign_receipt(&user.signs, request, &pass.id, tokens), "asked": self.asked(pass, request),
        });
        let answer = self.done("POST", "/v1/marketplace/usage", &user.key, json!({ "rows": [row] })).await;
        answer["rows"][0]["state"].as_str().unwrap().to_owned()
    }

    async fn money(&self, user: &User) -> [i64; 2] {
        let me = self.done("GET", "/users/me", &user.key, Value::Null).await;
        ["balance_nano_usd", "held_nano_usd"].map(|field| me[field].as_i64().unwrap())
    }

    async fn books_are_right(&self) -> Value {
        let books = self.done("GET", "/admin/books", ADMIN, Value::Null).await;
        assert_eq!((&books["sum_nano_usd"], &books["wrong_accounts"]), (&json!(0), &json!([])), "{books}");
        books
    }
}

async fn on_both(test: impl AsyncFn(Fixture)) {
    test(Fixture::new(None, |_| ()).await).await;
    let server = PostgresServer::start().unwrap();
    test(Fixture::new(Some(server.create_database("market").unwrap()), |_| ()).await).await;
}

#[tokio::test]
async fn a_response_reported_by_both_sides_is_paid_once_and_accounts_sum_to_zero() {
    on_both(async |scene| {
        let buyer = scene.user("buyer", 10.0).await;
        let seller = scene.user("seller", 0.0).await;
        scene.sells(&seller, 1, 8.0).await;
        let pass = scene.pass(&buyer).await;
        assert_eq!(scene.money(&buyer).await, [10_000_000_000, 1_000_000_000]);
        assert_eq!(scene.tells(&seller, &pass, "r1", 1_500).await, "waiting");
        assert_eq!(scene.tells(&seller, &pass, "r1", 1_500).await, "waiting");
        assert_eq!(scene.tells(&buyer, &pass, "r1", 1_500).await, "paid");
        for side in [&buyer, &seller] {
            assert_eq!(scene.tells(side, &pass, "r1", 9_000).await, "paid", "what is settled stays so");
        }
        assert_eq!(scene.money(&buyer).await, [9_987_400_000, 987_400_000]);
        assert_eq!(scene.money(&seller).await, [12_000_000, 0]);
        assert_eq!(scene.books_are_right().await["commission_nano_usd"], 600_000);
        let summary = scene.done("GET", "/usage/summary", &buyer.key, Value::Null).await;
        assert_eq!(
            (&summary["summary"][0]["answers"], &summary["summary"][0]["cost_nano_usd"]),
            (&json!(1), &json!(12_000_000))
        );
        assert_eq!(scene.done("GET", "/usage", &seller.key, Value::Null).await["usage"][0]["side"], "supplier");
        // Another discovery extends the same pass, and tops up its reservation by the amount that was spent.
        let again = scene.pass(&buyer).await;
        assert_eq!((&again.id, again.max_nano_usd), (&pass.id, 1_012_600_000));
        assert_eq!(scene.money(&buyer).await[1], 1_000_000_000);
        // A day after the pass expires, its unspent funds are released.
        scene.market.sweep(base::clock::wall_us() + 2 * DAY_US).await.unwrap();
        assert_eq!(scene.money(&buyer).await, [9_987_400_000, 0]);
        scene.books_are_right().await;
    })
    .await;
}

#[tokio::test]
async fn usage_pages_include_every_response_even_those_settled_together() {
    on_both(async |scene| {
        let buyer = scene.user("buyer", 10.0).await;
        let seller = scene.user("seller", 0.0).await;
        scene.sells(&seller, 1, 8.0).await;
        scene.pass(&buyer).await;
        let text = "WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 2010) \
                    INSERT INTO trades (pass_id, request_id, buyer_id, supplier_id, model, state, prompt_tokens, completion_tokens, \
                    cost_nano_usd, commission_nano_usd, at_us) \
                    SELECT p.id, 'r' || n.i, p.buyer_id, p.supplier_id, 'm', 'paid', 1, 1, 1, 0, 1000 + n.i / 7 FROM passes p, n";
        scene.market.database.run(store::db::sql::sql(text)).await.unwrap();
        let mut seen = std::collections::BTreeSet::new();
        let mut path = "/usage".to_owned();
        loop {
            let page = scene.done("GET", &path, &buyer.key, Value::Null).await;
            for row in page["usage"].as_array().unwrap() {
                assert!(seen.insert(row["request_id"].as_str().unwrap().to_owned()), "{row} comes twice");
            }
            let Some(before) = page["next"].as_u64() else { break };
            path = format!("/usage?before={before}");
        }
        assert_eq!(seen.len(), 2010);
    })
    .await;
}

#[tokio::test]
async fn mismatched_usage_is_not_paid_and_three_mismatches_stop_matching_until_an_admin_lifts_the_block() {
    on_both(async |scene| {
        let buyer = scene.user("buyer", 10.0).await;
        let seller = scene.user("seller", 0.0).await;
        scene.sells(&seller, 1, 8.0).await;
        let pass = scene.pass(&buyer).await;
        for request in ["a", "b", "c"] {
            assert_eq!(scene.discover(&buyer).await.1["providers"].as_array().unwrap().len(), 1);
            scene.tells(&buyer, &pass, request, 1_000).await;
            assert_eq!(scene.tells(&seller, &pass, request, 1_500).await, "frozen");
        }
        let path = format!("/admin/blocks/{}/{}", buyer.id, seller.id);
        let found = scene.discover(&buyer).await.1;
        assert!(found["providers"] == json!([]) && found["blocked"].as_str().unwrap().contains(&path), "{found}");
        assert_eq!(scene.done("GET", "/admin/blocks", ADMIN, Value::Null).await["blocks"][0]["buyer_id"], *buyer.id);
        assert!(scene.call("DELETE", &path, &buyer.key, Value::Null).await.0.is_client_error());
        scene.done("DELETE", &path, ADMIN, Value::Null).await;
        assert_eq!(scene.call("DELETE", &path, ADMIN, Value::Null).await.0, StatusCode::NOT_FOUND);
        // The earlier mismatches no longer count, but new ones do.
        for request in ["d", "e", "f"] {
            assert_eq!(scene.discover(&buyer).await.1["providers"].as_array().unwrap().len(), 1);
            scene.tells(&buyer, &pass, request, 1_000).await;
            assert_eq!(scene.tells(&seller, &pass, request, 1_500).await, "frozen");
        }
        assert_eq!(scene.discover(&buyer).await.1["providers"], json!([]));
        assert_eq!(scene.money(&seller).await, [0, 0]);
        scene.books_are_right().await;
    })
    .await;
}

#[tokio::test]
async fn truncated_responses_are_paid_at_the_lower_count_unless_too_frequent() {
    on_both(async |scene| {
        let buyer = scene.user("buyer", 10.0).await;
        let seller = scene.user("seller", 0.0).await;
        scene.sells(&seller, 1, 8.0).await;
        let pass = scene.pass(&buyer).await;
        for number in 0..25 {
            assert_eq!(scene.discover(&buyer).await.1["providers"].as_array().unwrap().len(), 1, "{number}");
            let request = format!("r{number}");
            let tokens = Tokens { prompt: 1_000, completion: 0 };
            let cut = json!({
                "request_id": request, "pass_id": pass.id, "prompt_tokens": 1_000, "completion_tokens": 0, "cut": true,
                "receipt": sign_receipt(&buyer.signs, &request, &pass.id, tokens),
            });
            scene.done("POST", "/usage", &buyer.key, cut).await;
            assert_eq!(scene.tells(&seller, &pass, &request, 1_500).await, "cut");
        }
        assert_eq!(scene.money(&seller).await, [25 * 8_000_000, 0]);
        assert_eq!(
            scene.discover(&buyer).await.1["providers"],
            json!([]),
            "who always leaves early does so to pay less"
        );
        scene.books_are_right().await;
    })
    .await;
}

#[tokio::test]
async fn a_supplier_cannot_report_unrequested_responses() {
    on_both(async |scene| {
        let buyer = scene.user("buyer", 10.0).await;
        let seller = scene.user("seller", 0.0).await;
        scene.sells(&seller, 1, 8.0).await;
        let pass = scene.pass(&buyer).await;
        let told = async |asked: Value| {
            let row = json!({ "request_id": "made-up", "pass_id": pass.id, "prompt_tokens": 9, "completion_tokens": 9, "asked": asked });
            let answer = scene.done("POST", "/v1/marketplace/usage", &seller.key, row).await;
            answer["rows"][0]["state"].clone()
        };
        let of_another = scene.asked(&pass, "real");
        let own = market_protocol::pass::Request { pass: &pass.id, id: "made-up", body_hash: "00", at_s: 5 }.sign(&seller.signs);
        for asked in [Value::Null, of_another, json!({ "body": "00", "at_s": 5, "signature": own })] {
            assert_eq!(told(asked).await, "refused");
        }
        assert_eq!(told(scene.asked(&pass, "made-up")).await, "waiting");
        let usage = scene.done("GET", "/usage", &buyer.key, Value::Null).await;
        assert_eq!((&usage["usage"], &usage["waiting"][0]["told_by"]), (&json!([]), &json!("supplier")));
    })
    .await;
}

#[tokio::test]
async fn payment_needs_the_buyers_report_and_non_reporting_buyers_get_no_passes() {
    on_both(async |scene| {
        let buyer = scene.user("buyer", 10.0).await;
        let seller = scene.user("seller", 0.0).await;
        scene.sells(&seller, 1, 8.0).await;
        let pass = scene.pass(&buyer).await;
        let forged = json!({ "request_id": "x", "pass_id": pass.id, "prompt_tokens": 5, "completion_tokens": 0, "receipt": "AAAA" });
        let refused = scene.done("POST", "/usage", &buyer.key, forged).await;
        assert_eq!(refused["rows"][0]["state"], "refused");
        for number in 0..100 {
            scene.tells(&seller, &pass, &format!("r{number}"), 10).await;
            if number > 1 {
                scene.tells(&buyer, &pass, &format!("r{number}"), 10).await;
            }
        }
        assert_eq!(scene.discover(&buyer).await.0, 200);
        scene.market.sweep(base::clock::wall_us() + DAY_US + 1).await.unwrap();
        let (status, said) = scene.discover(&buyer).await;
        assert_eq!((status.as_u16(), &said["error"]["code"]), (403, &json!("unsigned")));
        assert_eq!(scene.tells(&buyer, &pass, "r0", 10).await, "unsigned");
        assert_eq!(scene.money(&seller).await[0], 98 * 80_000);
        scene.books_are_right().await;
    })
    .await;
}

#[tokio::test]
async fn own_offers_are_excluded_and_holds_never_exceed_the_balance() {
    on_both(async |scene| {
        let both = scene.user("both", 10.0).await;
        let poor = scene.user("poor", 1.5).await;
        for port in 1..4 {
            scene.sells(&both, port, 8.0).await;
        }
        assert_eq!(scene.discover(&both).await.1, json!({ "providers": [] }));
        assert_eq!(
            scene.discover(&poor).await.1["providers"].as_array().unwrap().len(),
            1,
            "one dollar fits, a second does not"
        );
        let spent = json!({ "user_id": poor.id, "usd": 1.0, "reference": "back" });
        assert_eq!(scene.call("POST", "/admin/payout", ADMIN, spent).await.0, 400, "what is held back is not paid out");
        let nobody = scene.user("nobody", 0.0).await;
        assert_eq!(scene.discover(&nobody).await.0, 402);
        scene.books_are_right().await;
    })
    .await;
}

#[tokio::test]
async fn only_paying_buyers_rate_a_supplier() {
    on_both(async |scene| {
        let seller = scene.user("seller", 0.0).await;
        scene.sells(&seller, 1, 8.0).await;
        let report = json!({
            "provider_id": seller.id, "endpoint": "http://10.0.0.7:1", "latency_ms": 100, "latency_p99_ms": 300, "success_rate": 0.95,
        });
        let tell = async |user: &User| scene.done("POST", "/v1/marketplace/health", &user.key, report.clone()).await;
        let known = async || scene.done("GET", "/services?model=llama", ADMIN, Value::Null).await["services"][0]["health"].clone();
        assert_eq!(tell(&seller).await, json!({ "acknowledged": true, "counts": false }));
        assert_eq!(known().await, Value::Null);
        for number in 0..5 {
            let buyer = scene.user(&format!("b{number}"), 10.0).await;
            assert_eq!(tell(&buyer).await["counts"], false);
            let pass = scene.pass(&buyer).await;
            scene.tells(&seller, &pass, "r", 1_000).await;
            assert_eq!(scene.tells(&buyer, &pass, "r", 1_000).await, "paid");
            assert_eq!(tell(&buyer).await["counts"], true);
        }
        assert_eq!(known().await, json!({ "latency_p50_ms": 100, "latency_p99_ms": 300, "success_rate": 0.95 }));
        let wrong = scene.call("GET", "/services?max_price=abc", ADMIN, Value::Null).await;
        assert_eq!((wrong.0.as_u16(), &wrong.1["error"]["code"]), (400, &json!("invalid")));
        let providers = scene.done("GET", "/providers", &seller.key, Value::Null).await;
        assert_eq!(providers["providers"][0]["services"][0]["input_usd_per_million"], 8.0);
    })
    .await;
}

#[tokio::test]
async fn a_public_marketplace_verifies_an_address_with_a_code() {
    let mails = tempfile::tempdir().unwrap();
    let mail = mails.path().join("mail");
    let scene = Fixture::new(None, |config| {
        config.private = false;
        config.mail_command = format!("tee {}", mail.display());
    })
    .await;
    let asked = scene.done("POST", "/users", "", json!({ "email": "Ann@Example.org" })).await;
    let text = std::fs::read_to_string(&mail).unwrap();
    let code = text.split("The code is ").nth(1).unwrap().split('.').next().unwrap();
    assert!(text.starts_with("To: ann@example.org\n"), "{text}");
    let path = format!("/users/{}/proof", asked["id"].as_str().unwrap());
    assert_eq!(scene.call("POST", &path, "", json!({ "code": "000000000000" })).await.0, 403);
    let key = scene.done("POST", &path, "", json!({ "code": code })).await["api_key"].as_str().unwrap().to_owned();
    assert_eq!(scene.call("POST", &path, "", json!({ "code": code })).await.0, 404, "a code is good once");
    assert_eq!(scene.call("POST", "/users", "", json!({ "email": "ann@example.org" })).await.0, 409);
    // An unverified account is deleted after a day, but a verified account is kept.
    let late = scene.done("POST", "/users", "", json!({ "email": "bob@example.org" })).await;
    scene.market.sweep(base::clock::wall_us() + DAY_US + 1).await.unwrap();
    let path = format!("/users/{}/proof", late["id"].as_str().unwrap());
    assert_eq!(scene.call("POST", &path, "", json!({ "code": "000000000000" })).await.0, 404);
    scene.done("PUT", "/models/llama", ADMIN, Value::Null).await;
    assert_eq!(scene.done("PUT", "/models/meta/llama", ADMIN, Value::Null).await["name"], "meta/llama");
    let service = |endpoint: &str| json!({ "model": "llama", "endpoint": endpoint, "region": "eu", "input_usd_per_million": 1, "output_usd_per_million": 1 });
    assert_eq!(scene.call("POST", "/services", &key, service("https://llm.other.org")).await.0, 400);
    scene.done("POST", "/services", &key, service("https://llm.example.org")).await;
    // A colleague has the same domain, and so cannot trade with this supplier.
    let colleague = scene.user("colleague", 10.0).await;
    assert_eq!(scene.discover(&colleague).await.1, json!({ "providers": [] }));
}

#[tokio::test]
async fn telemetry_counts_installations_and_reports_a_newer_version() {
    on_both(async |scene| {
        let beat = |id: &str| json!({ "install_id": id, "version": "0.1.0", "platform": "linux-x86_64", "database": "sqlite", "nodes": 3 });
        for id in ["a", "b", "a"] {
            assert_eq!(scene.done("POST", "/v1/telemetry", "", beat(id)).await, json!({ "newest_version": "" }));
        }
        assert_eq!(scene.call("POST", "/v1/telemetry", "", beat("<script>")).await.0, 400);
        let stats = scene.done("GET", "/v1/telemetry/stats", ADMIN, Value::Null).await;
        assert_eq!((&stats["days"][0]["active"], &stats["weeks"][0]["active"]), (&json!(2), &json!(2)));
        assert_eq!(scene.call("GET", "/v1/telemetry/stats", "", Value::Null).await.0, 401);
    })
    .await;
}

#[tokio::test]
async fn every_route_is_documented_and_requires_its_key() {
    let scene = Fixture::new(None, |_| ()).await;
    let described = scene.done("GET", "/openapi.json", "", Value::Null).await;
    let mut open = Vec::new();
    for openapi::Route(method, path, ..) in &openapi::ROUTES {
        let (status, said) = scene
            .call(&method.to_uppercase(), &path.replace("{id}", "x").replace("{name}", "x"), "", Value::Null)
            .await;
        assert_ne!(
            (status.as_u16(), &said["error"]["message"]),
            (404, &json!("The endpoint was not found.")),
            "{method} {path}"
        );
        assert_ne!(status, 405, "{method} {path}");
        assert_eq!(status == 401, described["paths"][path][method]["security"].is_array(), "{method} {path}: {status}");
        if status != 401 {
            open.push(*path);
        }
    }
    assert_eq!(open, ["/health", "/openapi.json", "/users", "/users/{id}/proof", "/v1/telemetry"]);
    let routes = include_str!("routes.rs").matches(".route(").count();
    let paths = described["paths"].as_object().unwrap().len();
    assert_eq!(routes, paths, "a route is missing in the document, or the other way round");
}

#[tokio::test]
async fn the_statement_lists_buyers_and_suppliers_and_internal_trades_have_no_fee() {
    let test = async |scene: Fixture| {
        let buyer = scene.user("buyer", 10.0).await;
        let seller = scene.user("=seller", 0.0).await;
        scene.sells(&seller, 1, 8.0).await;
        let pass = scene.pass(&buyer).await;
        for request in ["a", "b"] {
            scene.tells(&seller, &pass, request, 1_500).await;
            assert_eq!(scene.tells(&buyer, &pass, request, 1_500).await, "paid");
        }
        assert_eq!(scene.money(&seller).await[0] + scene.money(&buyer).await[0], 10_000_000_000);
        let month = store::format::format_day(base::clock::wall_us() / DAY_US)[..7].to_owned();
        let path = format!("/admin/statement?month={month}");
        let said = scene.done("GET", &path, ADMIN, Value::Null).await;
        let line = &said["statement"][0];
        assert_eq!((&line["buyer"], &line["supplier"]), (&json!("buyer@example.org"), &json!("=seller@example.org")));
        assert_eq!((&line["answers"], &line["total_usd"]), (&json!(2), &json!("0.024000000")));
        let file = crate::statement_of(&scene.market.config, &month).await.unwrap();
        let row = file.lines().nth(1).unwrap();
        let expected = ",buyer@example.org,buyer@example.org,'=seller@example.org,'=seller@example.org,llama,2,3000,0,0.024000000,0.000000000,0.024000000";
        assert_eq!(row, format!("{month}{expected}"));
        assert_eq!(scene.call("GET", &path, &buyer.key, Value::Null).await.0, 403);
        assert_eq!(scene.call("GET", "/admin/statement?month=may", ADMIN, Value::Null).await.0, 400);
        let summary = scene.done("GET", "/usage/summary", ADMIN, Value::Null).await;
        assert_eq!(summary["summary"][0]["buyer"], "buyer@example.org");
        scene.books_are_right().await;
    };
    let within_a_company = |config: &mut Config| config.commission_percent = Commission::Auto;
    test(Fixture::new(None, within_a_company).await).await;
    let server = PostgresServer::start().unwrap();
    test(Fixture::new(Some(server.create_database("finance").unwrap()), within_a_company).await).await;
}

#[tokio::test]
async fn an_offline_gateway_is_not_offered_and_holds_no_credit() {
    on_both(async |scene| {
        let buyer = scene.user("buyer", 1.5).await;
        let gone = scene.user("gone", 0.0).await;
        let here = scene.user("here", 0.0).await;
        scene.sells(&gone, 1, 5.0).await;
        let alive = |port: u16| json!({ "endpoint": format!("http://10.0.0.7:{port}/") });
        assert_eq!(scene.done("POST", "/services/alive", &gone.key, alive(1)).await["services"], 1);
        let pass = scene.pass(&buyer).await;
        scene.tells(&gone, &pass, "r", 1_000).await;
        assert_eq!(scene.money(&buyer).await, [1_500_000_000, 1_000_000_000]);
        // Simulate more than a minute without a heartbeat.
        let text = "UPDATE services SET seen_us = seen_us - 61000000";
        scene.market.database.run(store::db::sql::sql(text)).await.unwrap();
        scene.sells(&here, 2, 8.0).await;
        assert_eq!(scene.done("GET", "/services", ADMIN, Value::Null).await["services"].as_array().unwrap().len(), 1);
        let (status, rejection) = scene.call("POST", "/services", &here.key, "x".repeat(1 << 20).into()).await;
        assert!(status == 413 && rejection.to_string().contains("1 MiB"), "{rejection}");
        let found = scene.discover(&buyer).await.1;
        assert_eq!(found["providers"].as_array().unwrap().len(), 1);
        assert_eq!(found["providers"][0]["provider_id"], here.id.as_str());
        assert_eq!(scene.money(&buyer).await, [1_500_000_000, 1_000_000_000], "it holds for the one that is there");
        // The earlier response is still paid.
        assert_eq!(scene.tells(&buyer, &pass, "r", 1_000).await, "paid");
        assert_eq!(scene.money(&gone).await[0], 5_000_000);
        scene.books_are_right().await;
        // The supplier comes back.
        scene.done("POST", "/services/alive", &gone.key, alive(1)).await;
        assert_eq!(scene.pass(&buyer).await.id, pass.id);
        scene.market.sweep(base::clock::wall_us() + 3 * DAY_US).await.unwrap();
        assert_eq!(scene.money(&buyer).await, [1_494_750_000, 0]);
        scene.books_are_right().await;
    })
    .await;
}

#[tokio::test]
async fn a_buyer_with_less_than_a_full_pass_spends_the_remaining_balance() {
    on_both(async |scene| {
        let poor = scene.user("poor", 0.5).await;
        let seller = scene.user("seller", 0.0).await;
        scene.sells(&seller, 1, 8.0).await;
        for _ in 0..2 {
            let pass = scene.pass(&poor).await;
            assert_eq!((pass.max_nano_usd, scene.money(&poor).await), (500_000_000, [500_000_000; 2]));
        }
    })
    .await;
}

#[tokio::test]
async fn a_rotated_or_revoked_key_is_rejected_immediately() {
    on_both(async |scene| {
        let user = scene.user("ann", 0.0).await;
        let key_of = |said: Value| said["api_key"].as_str().unwrap_or_default().to_owned();
        let second = key_of(scene.done("POST", "/users/me/key", &user.key, Value::Null).await);
        assert_eq!(scene.call("GET", "/users/me", &user.key, Value::Null).await.0, 401);
        let path = format!("/users/{}/key", user.id);
        scene.done("GET", "/users/me", &second, Value::Null).await;
        assert_eq!(scene.call("DELETE", &path, &second, Value::Null).await.0, 403);
        assert_eq!(scene.done("DELETE", &path, ADMIN, Value::Null).await["api_key"], Value::Null);
        assert_eq!(scene.call("GET", "/users/me", &second, Value::Null).await.0, 401);
        let third = key_of(scene.done("POST", &path, ADMIN, Value::Null).await);
        assert_eq!(scene.done("GET", "/users/me", &third, Value::Null).await["id"], user.id.as_str());
        assert_eq!(scene.call("POST", "/users/trials/key", ADMIN, Value::Null).await.0, 404);
    })
    .await;
}

#[tokio::test]
async fn an_open_company_marketplace_gives_any_client_an_account() {
    let open = Fixture::new(None, |config| config.open_accounts = true).await;
    assert_eq!(open.done("GET", "/health", "", Value::Null).await["accounts"], "open");
    let made = open.done("POST", "/users", "", json!({ "email": "ann@example.org" })).await;
    assert_eq!(
        open.done("GET", "/users/me", made["api_key"].as_str().unwrap(), Value::Null).await["balance_nano_usd"],
        0
    );
    let closed = Fixture::new(None, |_| ()).await;
    assert_eq!(closed.done("GET", "/health", "", Value::Null).await["accounts"], "by_admin");
    assert_eq!(closed.call("POST", "/users", "", json!({ "email": "ann@example.org" })).await.0, 403);
}

/// Starts the service before its database, as can happen when machines boot at the same time.
#[tokio::test]
#[ignore = "long"]
async fn tables_are_created_when_the_database_starts_late() {
    let mut server = PostgresServer::start().unwrap();
    let url = server.create_database("late").unwrap();
    server.kill().unwrap();
    let scene = Fixture::new(Some(url), |_| ()).await;
    assert_eq!(scene.call("GET", "/users", ADMIN, Value::Null).await.0, 503);
    scene.market.start_sweeps(&jobs::Jobs::default());
    server.restart().unwrap();
    let begun = base::clock::boot();
    while scene.call("GET", "/users", ADMIN, Value::Null).await.0 != 200 {
        assert!(base::clock::boot() - begun < std::time::Duration::from_secs(30), "the tables are not made");
        tokio::time::sleep(std::time::Duration::from_millis(100)).await;
    }
}

#[tokio::test]
async fn only_an_account_can_send_a_large_body() {
    let scene = Fixture::new(None, |_| ()).await;
    let user = scene.user("ann", 0.0).await;
    let status = async |path, key, bytes: usize| scene.call("POST", path, key, "x".repeat(bytes - 2).into()).await.0;
    for path in ["/users", "/users/nothing/proof", "/v1/telemetry"] {
        assert_eq!(status(path, "", (16 << 10) + 1).await, 413, "{path}");
        assert_ne!(status(path, "", 16 << 10).await, 413, "{path}");
    }
    for path in ["/usage", "/v1/marketplace/usage", "/services", "/admin/credit"] {
        assert_eq!(status(path, "unknown", 2 << 20).await, 401, "{path}");
    }
    assert_eq!(status("/usage", &user.key, 1 << 20).await, 400);
    assert_eq!(status("/usage", &user.key, (1 << 20) + 1).await, 413);
}
