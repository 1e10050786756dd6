//! Tests the console: access control, how pages display user input, and the main task of each page in a real browser.

use crate::browser::Browser;
use crate::rig::{GATEWAYD, app, client_with, sized_body, usage_rows, wait_until};
use reqwest::header::{COOKIE, LOCATION, SET_COOKIE};
use reqwest::redirect::Policy;
use reqwest::{Client, Method, Response};
use serde_json::{Value, json};
use support::{ClusterBuilder, Distance, GatewayProcess, PostgresServer, TestApp};

/// Markup that would run as a script on a page without escaping. User and key names can contain only some of these
/// characters.
const MARKUP: &str = "<img src=x onerror=document.title='run'>&\"'";
const NAME: &str = "Tom & 'Jerry' (R&D)";

pub(crate) struct ConsoleClient {
    client: Client,
    base_url: String,
    cookie: String,
}

impl ConsoleClient {
    pub(crate) async fn new(node: &GatewayProcess, key: &str) -> (u16, Self) {
        let client = Client::builder().redirect(Policy::none()).build().unwrap();
        let visitor = Self { client, base_url: node.base_url(), cookie: String::new() };
        let response = visitor.post("/console/sign-in", &[("key", key), ("to", "/console/usage")], "same-origin").await;
        let cookie = response.headers().get(SET_COOKIE).map(|cookie| cookie.to_str().unwrap().to_owned());
        let cookie = cookie.unwrap_or_default();
        assert!(cookie.is_empty() || cookie.contains("HttpOnly; SameSite=Lax") && !cookie.contains(key), "{cookie}");
        let cookie = cookie.split(';').next().unwrap_or_default().to_owned();
        (response.status().as_u16(), Self { cookie, ..visitor })
    }

    pub(crate) async fn post_json(&self, path: &str, body: &Value, site: &str) -> Response {
        let request = self.client.post(format!("{}{path}", self.base_url)).header(COOKIE, &self.cookie);
        request.header("sec-fetch-site", site).body(body.to_string()).send().await.unwrap()
    }

    pub(crate) async fn get(&self, path: &str) -> (u16, String) {
        let response =
            self.client.get(format!("{}{path}", self.base_url)).header(COOKIE, &self.cookie).send().await.unwrap();
        assert!(response.headers()["content-security-policy"].to_str().unwrap().starts_with("default-src 'none'"));
        (response.status().as_u16(), response.text().await.unwrap())
    }

    pub(crate) async fn post(&self, path: &str, fields: &[(&str, &str)], site: &str) -> Response {
        let coded = |text: &str| text.bytes().map(|byte| format!("%{byte:02x}")).collect::<String>();
        let body: Vec<_> = fields.iter().map(|(name, value)| format!("{}={}", coded(name), coded(value))).collect();
        let request = self.client.post(format!("{}{path}", self.base_url)).header(COOKIE, &self.cookie);
        let request =
            request.header("sec-fetch-site", site).header("content-type", "application/x-www-form-urlencoded");
        request.body(body.join("&")).send().await.unwrap()
    }
}

pub(crate) async fn signed_in(app: &TestApp) -> ConsoleClient {
    ConsoleClient::new(&app.gateway, &app.gateway.admin_key().unwrap()).await.1
}

#[tokio::test]
async fn only_admins_can_access_the_console() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    for key in ["", "wrong"] {
        let (status, visitor) = ConsoleClient::new(&app.gateway, key).await;
        assert!([401, 403].contains(&status) && visitor.cookie.is_empty(), "{key}: {status}");
        let (status, page) = visitor.get("/console/keys").await;
        assert!(status == 401 && page.contains("Sign in") && !page.contains("Create key"), "{page}");
    }
    // Any other key shows only what that key is allowed to see.
    let (_, person) = ConsoleClient::new(&app.gateway, app.client.key()).await;
    assert!(person.get("/console/me").await.1.contains("Available models"));
    assert!(!person.get("/console/keys").await.1.contains("tok_"));
    assert_eq!(
        person.post("/console/call", &[("_call", "post /teams"), ("name", "x")], "same-origin").await.status(),
        403
    );
    let admin = signed_in(&app).await;
    let pages = ["", "/keys", "/teams", "/models", "/models/m", "/usage", "/logs", "/audit", "/playground"];
    for page in pages {
        assert_eq!(admin.get(&format!("/console{page}")).await.0, 200, "{page}");
    }
    assert_eq!(admin.get("/console/nothing").await.0, 404);
    // A cross-site change is rejected, and a same-origin change is applied.
    let team = [("_call", "post /teams"), ("name", "search"), ("_back", "//elsewhere.example")];
    assert_eq!(admin.post("/console/call", &team, "cross-site").await.status(), 403);
    assert!(!admin.get("/console/teams").await.1.contains("search</a>"));
    let created = admin.post("/console/call", &team, "same-origin").await;
    assert_eq!((created.status().as_u16(), created.headers()[LOCATION].to_str().unwrap()), (303, "/console"));
    assert!(admin.get("/console/teams").await.1.contains("search</a>"));

    // A rate limit is shown wherever the key is.
    let limited = client_with(&app, json!({ "name": "limited", "team": "search", "rpm": 30 })).await;
    for (page, expected) in [("/keys", ">30 / –<"), ("/keys/limited?tab=limits", "\"Limit\">30<")] {
        let shown = admin.get(&format!("/console{page}")).await.1;
        assert!(shown.contains(expected), "{page}: {shown}");
    }
    let usage = ConsoleClient::new(&app.gateway, limited.key()).await.1.get("/console/me").await.1;
    assert!(usage.contains("<h1>My usage</h1>") && usage.contains("\"Limit\">30<"), "{usage}");
    assert!(usage.contains("<p>Your requests are charged to team search.</p>"), "{usage}");
    let usage = person.get("/console/me").await.1;
    assert!(usage.contains("<h1>My usage</h1>") && !usage.contains("charged to team"), "{usage}");
}

#[tokio::test]
async fn user_input_is_escaped_on_every_page() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    app.client.admin(Method::POST, "/teams", Some(&json!({ "name": NAME }))).await.unwrap();
    let guardrail = json!({ "pattern": "<img", "mode": "monitor", "for": format!("team:{NAME}"), "allow": [MARKUP] });
    for (path, body) in [
        ("/firewall/rules/custom", guardrail),
        ("/firewall/settings", json!({ "coding_agent": format!("team:{NAME}") })),
        ("/alert-destinations/ops", json!({ "type": "slack" })),
        ("/alert-rules/team", json!({ "events": ["finding"], "destinations": ["ops"], "team": NAME })),
        ("/alert-rules/slow", json!({ "events": ["ttft"], "ttft_ms": 1, "destinations": ["ops"], "models": [MARKUP] })),
    ] {
        let (status, response) = app.client.admin(Method::PUT, path, Some(&body)).await.unwrap();
        assert_eq!(status, 200, "{path}: {response}");
    }
    let fields = json!({ "name": NAME, "team": NAME, "requests_per_day": 1, "tag": MARKUP });
    let client = client_with(&app, fields).await;
    assert_eq!(client.chat(&sized_body("m", "x", 50)).await.unwrap().status, 200);
    assert_eq!(client.chat(&sized_body("m", "x", 50)).await.unwrap().status, 429);
    assert_eq!(client.chat(&sized_body(MARKUP, "x", 50)).await.unwrap().status, 404);
    usage_rows(&app.client, 1).await;
    let admin = signed_in(&app).await;
    wait_until(async || admin.get("/console/logs").await.1.contains("404 Rejected")).await;
    crate::console_pages::assert_all_escape(&admin, NAME).await;
    let find = "?find=%3Cimg%20src%3Dx%3E";
    for page in [
        "/usage?by=tag",
        "/logs",
        "/audit",
        &format!("/keys{find}"),
        "/search?q=%3Cimg%20src%3Dx%3E",
        &format!("/logs{find}&key=%3Cimg%20src%3Dx"),
    ] {
        let shown = admin.get(&format!("/console{page}")).await.1;
        assert!(shown.contains("&lt;img src=x") && !shown.contains("<img"), "{page}: {shown}");
    }
    for page in ["", "/keys", "/teams", "/usage?by=team", "/logs"] {
        let shown = admin.get(&format!("/console{page}")).await.1;
        assert!(shown.contains("Tom &amp; 'Jerry' (R&amp;D)"), "{page}: {shown}");
    }
}

#[tokio::test]
async fn pages_render_without_the_database() {
    let mut server = PostgresServer::start().unwrap();
    let url = server.create_database("console").unwrap();
    let app = app().pool("m", |pool| pool).set("identity.database_url", url).start().await.unwrap();
    let client = client_with(&app, json!({ "name": "batch", "requests_per_day": 1 })).await;
    assert_eq!(client.chat(&sized_body("m", "x", 50)).await.unwrap().status, 200);
    usage_rows(&app.client, 1).await;
    let admin = signed_in(&app).await;
    let pages = ["/keys", "/usage", "/logs", "/audit", "/models", "/models/m"];
    for page in pages {
        assert!(!admin.get(&format!("/console{page}")).await.1.contains("class=\"trouble\""), "{page}");
    }
    server.kill().unwrap();
    assert_eq!(client.chat(&sized_body("m", "x", 50)).await.unwrap().status, 429);
    for page in pages {
        let (status, shown) = admin.get(&format!("/console{page}")).await;
        assert!(status == 200 && shown.contains("Showing data from 20"), "{page}: {shown}");
    }
    let (status, now) = admin.get("/console").await;
    assert!(status == 200 && now.contains("1 of 1") && !now.contains("Showing data from"), "{now}");
    assert!(admin.get("/console/logs").await.1.contains("You exceeded your current quota"));
    crate::console_pages::assert_all_survive_an_outage(&admin).await;
    // Data that was never loaded is shown as unavailable, not as empty.
    let never = admin.get("/console/teams").await.1;
    assert!(never.contains("This data is unavailable right now") && !never.contains("No teams yet"), "{never}");
}

#[tokio::test]
#[ignore = "long"]
async fn each_page_does_its_task_in_a_browser() {
    let browser = Browser::start(false).await;
    let mut app = app().pool("m", |pool| pool).start().await.unwrap();
    let console = format!("{}/console", app.gateway.base_url());
    browser.open(&format!("{console}/keys")).await;
    browser.fill("Key", &app.gateway.admin_key().unwrap()).await;
    browser.press("Sign in").await;

    // API keys: a validation error appears next to the input, and the key is shown only once.
    browser.press("Create key").await;
    browser.fill("Name", NAME).await;
    browser.click("dialog[open] summary").await;
    browser.fill("Tokens per day", "2,5").await;
    browser.press("Create key").await;
    browser.wait_for_text("2,5 is not a whole number").await;
    browser.fill("Tokens per day", "200 000").await;
    browser.press("Create key").await;
    let page = browser.wait_for_text("It will not be shown again").await;
    let key = page.split_whitespace().find(|word| word.starts_with("tok_")).unwrap().to_owned();
    let client = app.client.with_key(&key);
    let response = client.chat(&sized_body("m", "x", 50)).await.unwrap();
    assert_eq!(response.status, 200);
    usage_rows(&app.client, 1).await;
    browser.press("Done").await;
    browser.press("Limits").await;
    browser.wait_for_text("200,000").await;
    // The dialog previews the effect that the limit would have had.
    browser.press("Edit limits").await;
    browser.fill("Tokens per day", "1").await;
    browser.wait_for_text("1 more request rejected").await;
    browser.press("Save").await;
    browser.wait_for_text("Exhausted").await;
    assert_eq!(client.chat(&sized_body("m", "x", 50)).await.unwrap().status, 429);

    // Overview: rejections appear automatically.
    browser.open(&console).await;
    browser.wait_for_text("rejected in the last 5 min").await;
    assert_eq!(client.chat(&sized_body("m", "x", 50)).await.unwrap().status, 429);
    browser.wait_for_text("\tinsufficient_quota\t").await;

    // Models: add a model, test it, and undo the change.
    browser.open(&format!("{console}/models")).await;
    browser.press("Add model").await;
    browser.press("OpenAI-compatible").await;
    browser.fill("Model name", "second").await;
    browser.fill("Base URL", &app.upstream.base_url()).await;
    browser.press("Test and add model").await;
    browser.wait_for_text("Chat request").await;
    assert_eq!(app.client.chat(&sized_body("second", "x", 50)).await.unwrap().status, 200);
    browser.open(&format!("{console}/audit?tab=versions")).await;
    browser.wait_for_text("second added").await;
    browser.press("Roll back").await;
    browser.press("Roll back models").await;
    browser.wait_for_text("second removed").await;
    wait_until(async || app.client.chat(&sized_body("second", "x", 50)).await.unwrap().status == 404).await;

    // Spend: a month expands into days. Requests: look up a request by ID. Both run over a slow network.
    browser.throttle(300, 20_000).await;
    browser.open(&format!("{console}/usage?by=month")).await;
    browser.run("document.querySelector('td a').click()").await;
    browser.wait_for_text(" per day").await;
    wait_until(async || browser.url().await.contains("by=day&month=")).await;
    browser.open(&format!("{console}/logs")).await;
    let search = "const input = document.querySelector('[name=id]'); input.value = 'ID'; input.form.requestSubmit()";
    browser.run(&search.replace("ID", response.header("x-request-id"))).await;
    browser.wait_for_text("Timeline").await;
    browser.throttle(0, 10_000_000).await;

    // Playground.
    browser.open(&format!("{console}/playground")).await;
    browser.fill("API key", app.client.key()).await;
    browser.fill("Message", MARKUP).await;
    browser.press("Send").await;
    assert!(browser.wait_for_text("Cost $").await.contains(MARKUP));
    assert_ne!(browser.run("return document.querySelector('.chat-text').textContent").await, "");
    browser.press("View code").await;
    browser.wait_for_text("title='\\''run'\\''").await;

    // The page reports that its node is down, and keeps showing its last content.
    browser.open(&console).await;
    browser.wait_for_text("rejected in the last 5 min").await;
    app.gateway.kill9().await.unwrap();
    browser.wait_for_text("This node is not responding").await;
    assert!(browser.text().await.contains("rejected in the last 5 min"));
    assert_ne!(browser.run("return document.title").await, "run");
    browser.close().await;
}

#[tokio::test]
#[ignore = "long"]
async fn granting_extra_quota_and_restoring_a_price_each_take_one_click() {
    let browser = Browser::start(false).await;
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    let admin = async |method, path: &str, body: Value| {
        let (status, response) =
            app.client.admin(method, path, Some(&body).filter(|body| !body.is_null())).await.unwrap();
        assert!(status < 300, "{response}");
        response
    };
    let price = |nano: u64| json!({ "input_nano_usd_per_1k": nano, "output_nano_usd_per_1k": nano });
    admin(Method::PUT, "/prices/m", price(1_000_000)).await;
    let client = client_with(&app, json!({ "name": "app", "budget_usd": 200 })).await;
    admin(Method::POST, "/quotas/key:app/adjust", json!({ "quota": "budget_nano_usd", "delta": 200_000_000_000_u64 }))
        .await;
    let reply = client.chat(&sized_body("m", "x", 50)).await.unwrap();
    assert_eq!(reply.status, 429);
    let console = format!("{}/console", app.gateway.base_url());
    browser.open(&console).await;
    browser.fill("Key", &app.gateway.admin_key().unwrap()).await;
    browser.press("Sign in").await;
    browser.wait_for_text("Add $50.00 until Monday").await;
    browser.submit("Add $50.00 until Monday").await;
    wait_until(async || client.chat(&sized_body("m", "x", 50)).await.unwrap().status == 200).await;

    admin(Method::PUT, "/prices/m", price(9_000_000)).await;
    browser.open(&format!("{console}/audit")).await;
    let changes = browser.wait_for_text("Undo").await;
    assert!(changes.contains("Temporary increase granted\tapp"), "{changes}");
    assert!(changes.contains("Input $1.00 per million → $9.00 per million"), "{changes}");
    let time = browser.run("return document.querySelector('time').textContent.replace(/[0-9]/g, '0')").await;
    assert!(["00:00:00 UTC", "0000-00-00 00:00:00 UTC"].contains(&time.as_str().unwrap()), "{time}");
    browser.press("Undo").await;
    wait_until(async || {
        !admin(Method::GET, "/prices", Value::Null).await["prices"]
            .as_array()
            .unwrap()
            .last()
            .unwrap()
            .to_string()
            .contains(":9000000")
    })
    .await;
    browser.close().await;
}

#[tokio::test]
async fn the_console_supports_undo_partial_name_search_and_history() {
    let cluster = ClusterBuilder::new(GATEWAYD, 3).pool("m", |pool| pool).start().await.unwrap();
    let admin = &cluster.clients[0];
    let key = admin.create_key(&json!({ "name": "search-prod", "requests_per_day": 5 })).await.unwrap();
    let (_, first) = ConsoleClient::new(&cluster.nodes[0], &cluster.nodes[0].admin_key().unwrap()).await;
    let path = "/keys/search-prod";
    let limit = async || admin.admin(Method::GET, path, None).await.unwrap().1["requests_per_day"].clone();
    admin.admin(Method::PATCH, path, Some(&json!({ "requests_per_day": 1 }))).await.unwrap();
    admin.admin(Method::PUT, "/pools/m", Some(&json!({ "rpm": 600 }))).await.unwrap();

    // Undo each change by submitting the form that the page renders for it.
    let undo = async |call: &str| {
        let page = first.get("/console/audit").await.1;
        let form = page.split("<form").find(|form| form.contains(call) && form.contains(">Undo<"));
        let form = form.unwrap_or_else(|| panic!("{call}: {page}"));
        let value = |text: &str| text.split('"').next().unwrap().replace("&quot;", "\"");
        let inputs = form.split("name=\"").skip(1).map(|input| {
            (value(input), input.split_once("value=\"").map_or_else(String::new, |(_, input)| value(input)))
        });
        let fields: Vec<(String, String)> = inputs.chain([("_sure".to_owned(), "yes".to_owned())]).collect();
        let fields: Vec<(&str, &str)> = fields.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
        let done = first.post("/console/call", &fields, "same-origin").await;
        assert_eq!(done.status(), 303, "{fields:?}: {}", done.text().await.unwrap());
    };
    undo("patch /keys/").await;
    assert_eq!(limit().await, 5);
    undo("put /pools/m").await;
    let pool = admin.admin(Method::GET, "/pools/m", None).await.unwrap().1;
    assert!(pool["limits"]["rpm"].is_null(), "{pool}");
    let night = json!({ "from": "22:00", "to": "06:00", "set": [{ "of": "m", "max_rpm": 60 }] });
    assert_eq!(admin.admin(Method::PUT, "/time-rules/night", Some(&night)).await.unwrap().0, 200);
    undo("delete /time-rules/night").await;
    assert_eq!(admin.admin(Method::GET, "/time-rules/night", None).await.unwrap().0, 404);
    undo("put /time-rules/night").await;
    assert_eq!(admin.admin(Method::GET, "/time-rules/night", None).await.unwrap().1["from"], "22:00");
    let email = async || {
        let rules = admin.admin(Method::GET, "/firewall", None).await.unwrap().1;
        let rule = rules["rules"].as_array().unwrap().iter().find(|rule| rule["name"] == "email").unwrap();
        rule["modes"][0]["mode"].clone()
    };
    for (mode, version) in [("monitor", 1), ("redact", 2)] {
        let set = admin.admin(Method::PUT, "/firewall/rules/email", Some(&json!({ "mode": mode }))).await.unwrap().1;
        assert_eq!(set["version"], version, "{set}");
    }
    undo("post /firewall/undo").await;
    assert_eq!(email().await, "monitor");

    let found = first.get("/console/keys?find=EARCH-p").await.1;
    assert!(found.contains(">search-prod</a>") && !found.contains(">test</a>"), "{found}");

    // A rejection on one node is visible on every other node.
    admin.admin(Method::PATCH, path, Some(&json!({ "requests_per_day": 1 }))).await.unwrap();
    let client = cluster.clients[2].with_key(&key);
    wait_until(async || client.chat(&sized_body("m", "x", 50)).await.unwrap().status == 429).await;
    wait_until(async || first.get("/console/logs?key=search-prod").await.1.contains("429 Rate limited")).await;

    // Spend can be broken down by the key that incurred it.
    wait_until(async || first.get("/console/usage?by=key").await.1.contains("by=model&amp;key=search%2Dprod")).await;
    let of_key = first.get("/console/usage?by=model&key=search%2Dprod").await.1;
    assert!(
        of_key.contains("Filtered by key") && of_key.contains("Clear filter") && of_key.contains(">m</a>"),
        "{of_key}"
    );

    assert!(of_key.contains("by=day&amp;key=search%2Dprod"), "another grouping keeps the filter: {of_key}");

    // The page shows the ledger's state at a past time.
    wait_until(async || {
        let now: String = store::format::rfc3339(base::clock::wall_us()).chars().take(19).collect();
        let past = first.get(&format!("/console/audit?tab=limits&at={now}")).await.1;
        past.contains(">search-prod</a>") && past.contains("requests per day")
    })
    .await;
    let before = first.get("/console/audit?tab=limits&at=2020-01-01T00:00").await.1;
    assert!(before.contains("does not go back that far"), "{before}");

    // A key is suspended after a confirmation, and then resumed.
    let suspend = [("_call", "patch /keys/search-prod"), ("suspended:json", "true"), ("_back", "/console")];
    let confirmation = first.post("/console/call", &suspend, "same-origin").await.text().await.unwrap();
    assert!(confirmation.contains("until you resume it"), "{confirmation}");
    first.post("/console/call", &[&suspend[..], &[("_sure", "yes")]].concat(), "same-origin").await;
    assert!(first.get("/console/keys/search-prod?tab=settings").await.1.contains("Resume key"));
}

#[tokio::test]
async fn the_console_explains_requests_previews_limits_and_refunds_budgets() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    let client = client_with(&app, json!({ "name": NAME, "requests_per_day": 2 })).await;
    let mut last = String::new();
    for _ in 0..3 {
        client.chat(&sized_body("m", "x", 50)).await.unwrap().header("x-request-id").clone_into(&mut last);
    }
    let marked = client.chat(&sized_body(MARKUP, "x", 50)).await.unwrap();
    let admin = signed_in(&app).await;
    let (_, person) = ConsoleClient::new(&app.gateway, client.key()).await;
    let page = admin.get(&format!("/console/logs/{}", marked.header("x-request-id"))).await.1;
    assert!(
        page.contains("was rejected with status 404") && page.contains("&lt;img") && !page.contains("<img"),
        "{page}"
    );
    let limit = "has a limit of 2 requests per day";
    let page = admin.get(&format!("/console/logs/{last}")).await.1;
    assert!(page.contains(limit) && page.contains("Keys that used the limit"), "{page}");
    assert!(person.get(&format!("/console/me?why={last}")).await.1.contains(limit));
    assert!(admin.get("/console/logs?tab=recommendations").await.1.contains("run=true"));
    assert!(admin.get("/console/logs?tab=recommendations&run=true").await.1.contains("Limits reached daily"));

    let key = app.client.admin(Method::GET, &format!("/why?id={last}"), None).await.unwrap().1["key_id"].take();
    let (key, call) = (format!("key:{}", key.as_str().unwrap()), format!("patch /keys/{}", key.as_str().unwrap()));
    let higher = [("_call", &*call), ("_name", "requests_per_day"), ("_value", "9")];
    let confirmation = admin.post("/console/call", &higher, "same-origin").await.text().await.unwrap();
    assert!(
        confirmation.contains("Change the limits of key Tom") && confirmation.contains("1 more request served"),
        "{confirmation}"
    );
    assert_eq!(client.chat(&sized_body("m", "x", 50)).await.unwrap().status, 429, "nothing is saved yet");
    let page = admin.get(&format!("/console/logs?tab=impact&limit={key}&from=1h+ago")).await.1;
    assert!(page.contains("Refund usage</a>"), "{page}");
    let back = [("_call", "post /damage"), ("limit", &key), ("from", "1h ago")];
    assert_eq!(admin.post("/console/call", &back, "same-origin").await.status(), 303);
    assert_eq!(client.chat(&sized_body("m", "x", 50)).await.unwrap().status, 200);
}

#[tokio::test]
#[ignore = "long"]
async fn one_sign_in_works_on_every_node_and_a_node_can_be_drained_and_resumed() {
    let builder = ClusterBuilder::new(GATEWAYD, 3).distance(Distance::ms(150));
    let cluster = builder.pool("m", |pool| pool).start().await.unwrap();
    let (_, first) = ConsoleClient::new(&cluster.nodes[0], &cluster.nodes[0].admin_key().unwrap()).await;
    let second = ConsoleClient { base_url: cluster.nodes[1].base_url(), ..first };
    let nodes = async || second.get("/console/cluster").await.1;
    wait_until(async || nodes().await.matches(">Drain<").count() == 3).await;
    crate::console_pages::assert_all_complete(&second).await;
    let drain = [("_call", "put /cluster/members/3/drain"), ("_back", "/console/cluster")];
    let confirmation = second.post("/console/call", &drain, "same-origin").await;
    assert!(confirmation.status() == 200 && confirmation.text().await.unwrap().contains("Drain node 3?"));
    let confirmed = [&drain[..], &[("_sure", "yes")]].concat();
    assert_eq!(second.post("/console/call", &confirmed, "same-origin").await.status(), 303);
    wait_until(async || nodes().await.contains("Undrain")).await;
    let back = [("_call", "delete /cluster/members/3/drain"), ("_back", "/console/cluster")];
    assert_eq!(second.post("/console/call", &back, "same-origin").await.status(), 303);
    wait_until(async || !nodes().await.contains("Undrain")).await;
}

#[tokio::test]
async fn the_console_configures_the_firewall_and_shows_its_findings() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    let admin = signed_in(&app).await;
    for fields in [
        &[("_call", "put /firewall/rules/*"), ("_of", "all"), ("mode", "monitor"), ("for", ""), ("allow:texts", "")][..],
        &[("_call", "put /firewall/settings"), ("coding_agent", "model:m")],
    ] {
        assert_eq!(admin.post("/console/call", fields, "same-origin").await.status(), 303);
    }
    app.client.chat(&support::client::chat_body("m", "mail ann@example.com", 20)).await.unwrap();
    for (tab, expected_text) in
        [("rules", ">Email address</a>"), ("matches&by=key", "mail [xxx@example.com]"), ("settings", ">Model m<")]
    {
        let page = admin.get(&format!("/console/guardrails?tab={tab}")).await.1;
        assert!(page.contains(expected_text), "{expected_text}: {page}");
    }
}
