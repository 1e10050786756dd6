//! Gives a cluster random settings through the routes of the individual objects.
//!
//! The generator fails if the OpenAPI document has a request field that it never sends. The first object of each type
//! has every optional setting, so this does not depend on the seed.

use super::send;
use reqwest::Method;
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet};
use support::GatewayClient;

/// The only word in the guardrail word list, and the secret of every MCP server.
pub(super) const SECRET_WORD: &str = "bluebird";

/// The request fields that the generator need not send, in addition to amounts in dollars.
const UNUSED_FIELDS: [&str; 7] = [
    // These control a request, and are not settings.
    "version",
    "keep",
    "dry_run",
    "no_coding_agent",
    // This field is read-only.
    "context",
    // A Bedrock guardrail needs AWS credentials. A unit test of the export covers its settings.
    "bedrock_guardrail",
    "guardrail_version",
];

/// The limits that a profile determines together.
const REQUEST_RATE: [&str; 3] = ["rps", "rpm", "burst_requests"];
const TOKEN_RATE: [&str; 2] = ["tpm", "burst_tokens"];

struct Generator<'a> {
    client: &'a GatewayClient,
    /// The base URL of the test's upstream, which serves as every provider and service.
    url: &'a str,
    openapi: Value,
    state: u64,
    /// The number of the objects that are being created.
    index: u64,
    /// The fields that were sent, by method and route.
    sent: BTreeMap<(String, &'static str), BTreeSet<String>>,
    /// The limits of the last profile.
    profile: Value,
}

/// Creates `count` objects of each type, where `count` is at least 3.
pub(super) async fn populate(client: &GatewayClient, url: &str, seed: u64, count: u64) {
    let request = client.with_key(client.admin_key()).request(Method::GET, "/api/v1/openapi.json");
    let openapi = client.send(request).await.unwrap().json();
    let mut generator =
        Generator { client, url, openapi, state: seed, index: 0, sent: BTreeMap::new(), profile: Value::Null };
    for index in 0..count {
        generator.index = index;
        generator.add_models().await;
        generator.add_prices().await;
        generator.add_owners().await;
        generator.add_key().await;
        generator.add_attachments().await;
        generator.add_capacity().await;
        generator.add_guardrails().await;
        generator.add_mcp_server().await;
    }
    generator.add_external_guardrails().await;
    generator.assert_complete();
}

fn merge<const N: usize>(objects: [Value; N]) -> Value {
    objects.into_iter().flat_map(|object| serde_json::from_value::<Map<String, Value>>(object).unwrap()).collect()
}

impl Generator<'_> {
    fn below(&mut self, bound: u64) -> u64 {
        self.state = self.state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.state >> 33) % bound
    }

    fn amount(&mut self) -> u64 {
        1_000 + self.below(9_000)
    }

    fn pick(&mut self, choices: &[&'static str]) -> &'static str {
        choices[usize::try_from(self.below(choices.len() as u64)).unwrap()]
    }

    fn includes(&mut self) -> bool {
        self.index == 0 || self.below(2) == 0
    }

    /// Returns a random subset of the fields of `object`.
    fn subset(&mut self, mut object: Value) -> Value {
        object.as_object_mut().unwrap().retain(|_, _| self.includes());
        object
    }

    fn name(&self, kind: &str) -> String {
        format!("{kind}{}", self.index)
    }

    /// Returns the request fields of a route, with their schemas.
    fn fields(&self, method: &str, route: &str) -> Map<String, Value> {
        let body = &self.openapi["paths"][format!("/api/v1/admin{route}")][method]["requestBody"];
        let reference = body["content"]["application/json"]["schema"]["$ref"].as_str();
        let reference = reference.unwrap_or_else(|| panic!("{method} {route} has no body"));
        self.openapi.pointer(&reference[1..]).unwrap()["properties"].as_object().unwrap().clone()
    }

    /// Returns random values for a random subset of the integer fields of a `PUT` route.
    fn amounts(&mut self, route: &str) -> Value {
        let mut fields = self.fields("put", route);
        fields.retain(|name, schema| schema["type"].to_string().contains("integer") && is_setting(name));
        let amounts = fields.into_iter().map(|(name, _)| (name, self.amount())).collect();
        self.subset(amounts)
    }

    async fn write(&mut self, method: Method, route: &'static str, name: &str, body: Value) {
        let sent = self.sent.entry((method.as_str().to_lowercase(), route)).or_default();
        sent.extend(body.as_object().unwrap().keys().cloned());
        let path = route.split_once('{').map_or(route.to_owned(), |(start, _)| format!("{start}{name}"));
        send(self.client, method, &path, body).await;
    }

    fn assert_complete(&self) {
        let mut unused = Vec::new();
        for ((method, route), sent) in &self.sent {
            let fields = self.fields(method, route).into_iter().map(|(field, _)| field);
            // A profile rejects a time zone.
            let fields = fields.filter(|field| !route.starts_with("/profiles") || field != "time_zone");
            let missing = fields.filter(|field| is_setting(field) && !sent.contains(field));
            unused.extend(missing.map(|field| format!("{method} {route}: {field}")));
        }
        assert!(unused.is_empty(), "add these settings to the generator: {unused:#?}");
    }

    /// Returns a valid combination of limits, without those that `profile` determines.
    fn limits(&mut self, profile: &Value) -> Value {
        let mut limits = self.amounts("/profiles/{profile}");
        let [rate, other_rate] = if self.index == 1 { ["rps", "rpm"] } else { ["rpm", "rps"] };
        limits[rate] = self.amount().into();
        let has_tpm = limits.get("tpm").is_some();
        limits.as_object_mut().unwrap().retain(|name, _| {
            let group = [&REQUEST_RATE[..], &TOKEN_RATE].into_iter().find(|group| group.contains(&name.as_str()));
            let is_determined = group.unwrap_or(&[name.as_str()]).iter().any(|name| profile.get(name).is_some());
            !is_determined && name != other_rate && (name != "burst_tokens" || has_tpm)
        });
        if limits.get("budget_nano_usd").is_some() && self.includes() {
            limits["soft_quotas"] = json!(["budget_nano_usd"]);
        }
        limits
    }

    /// Returns the settings that teams, users and keys share.
    fn tenant(&mut self, kind: &str) -> Value {
        let has_profile = self.index == 2 || self.index > 2 && self.includes();
        let profile = if has_profile { self.profile.clone() } else { Value::Null };
        let required = json!({ "name": self.name(kind), "profile": has_profile.then(|| self.name("profile")) });
        let optional = json!({
            "tag": self.pick(&["red", "blue"]),
            "time_zone": self.pick(&["Europe/Berlin", "Asia/Tokyo"]),
            "suspended": self.index > 0 && self.includes(),
        });
        merge([required, self.subset(optional), self.limits(&profile)])
    }

    fn networks(&mut self) -> Value {
        json!([format!("10.{}.0.0/16", self.below(256)), "192.0.2.7"])
    }

    async fn add_models(&mut self) {
        let model = self.name("chat");
        let optional = json!({
            "upstream_model": self.pick(&["small", "large"]),
            "fallback": ["m"],
            "max_rpm": self.amount(),
        });
        let connection = match self.index {
            0 => json!({ "targets": [
                { "name": "east", "base_url": self.url, "weight": 1 + self.below(9), "max_rpm": self.amount() },
                { "name": "west", "base_url": self.url, "region": self.pick(&["us", "eu"]) },
            ] }),
            _ => {
                let replicas = json!({ "find": "list", "addresses": [self.url.split('/').nth(2)] });
                json!({ "base_url": self.url, "replicas": replicas })
            }
        };
        let set = merge([connection, self.subset(optional)]);
        send(self.client, Method::PUT, &format!("/models/{model}"), json!({ "set": set, "untested": true })).await;
        let alias = json!({ "model": if self.includes() { model.as_str() } else { "m" } });
        send(self.client, Method::PUT, &format!("/aliases/{}", self.name("alias")), alias).await;

        let mut limits = self.amounts("/pools/{model}");
        let [used, unused] = [["rpm", "tokens_per_min"], ["rps", "tokens_per_sec"]];
        let [used, unused] = if self.index == 1 { [unused, used] } else { [used, unused] };
        limits.as_object_mut().unwrap().retain(|name, _| !unused.contains(&name.as_str()));
        for name in used {
            limits[name] = self.amount().into();
        }
        limits["degraded_mode"] = self.pick(&["fail_closed", "fair_share", "fail_open"]).into();
        // The model `m` is defined in the configuration file.
        self.write(Method::PUT, "/pools/{model}", if self.index == 1 { "m" } else { &model }, limits).await;
    }

    async fn add_prices(&mut self) {
        let model = self.name("chat");
        let future = format!("2090-0{}-01T00:00:00Z", 1 + self.below(9));
        for from in [None, Some(future)] {
            let optional = json!({
                "rates": [{ "above_tokens": self.amount(), "input_nano_usd_per_1k": 5, "output_nano_usd_per_1k": 7 }],
                "images": [{ "size": "1024x1024", "quality": "hd", "nano_usd": self.amount() }],
            });
            let required = json!({ "input_nano_usd_per_1k": self.amount(), "output_nano_usd_per_1k": self.amount() });
            let mut price = merge([self.amounts("/prices/{model}"), self.subset(optional), required]);
            price["region_percent"] = (100 + self.below(50)).into();
            if self.index == 1 && from.is_none() {
                price = json!({ "free": true });
            }
            if from.is_none() || self.includes() {
                price["from"] = json!(from);
                self.write(Method::PUT, "/prices/{model}", &model, price).await;
            }
        }
        let list_prices = json!({ "enabled": self.below(2) == 0, "fallback": self.below(2) == 0 });
        self.write(Method::PUT, "/builtin-prices", "", list_prices).await;
    }

    async fn add_owners(&mut self) {
        self.profile = self.limits(&Value::Null);
        let networks = json!({ "allowed_ips": self.networks() });
        let profile = merge([self.profile.clone(), self.subset(networks)]);
        self.write(Method::PUT, "/profiles/{profile}", &self.name("profile"), profile).await;

        let team = json!({
            "member_profile": self.name("profile"),
            "member_models": ["m", self.name("chat")],
            "member_priority": self.below(10),
            "member_keys": 1 + self.below(9),
            "regions": [self.pick(&["us", "eu"])],
            "allowed_ips": self.networks(),
        });
        let team =
            merge([self.tenant("team"), self.subset(team), json!({ "parent": (self.index > 0).then_some("team0") })]);
        self.write(Method::POST, "/teams", "", team).await;

        let user = json!({
            "email": format!("{}@{}.test", self.name("user"), self.pick(&["one", "two"])),
            "role": self.pick(&["auditor", "finance", "gateway_admin", "gateway_user"]),
            "team": self.name("team"),
        });
        let user = merge([self.tenant("user"), self.subset(user)]);
        self.write(Method::POST, "/users", "", user).await;
    }

    async fn add_key(&mut self) {
        let optional = json!({
            "tier": self.pick(&["internal", "partner", "standard", "external"]),
            "priority": 1 + self.below(9),
            "priority_ceiling": 0,
            "user": self.name("user"),
            "team": self.name("team"),
            "scopes": [self.pick(&["chat", "embeddings"])],
            "models": [self.name("chat"), "gpt-*"],
            "allowed_ips": self.networks(),
        });
        let special = match self.index {
            0 => json!({ "expires_on": format!("2090-01-1{}", self.below(10)) }),
            1 => json!({ "expires_in_s": self.amount() * 100 }),
            _ => json!({ "people_by": "user", "people_profile": self.name("profile"), "user": null }),
        };
        let key = merge([self.tenant("key"), self.subset(optional), special]);
        self.write(Method::POST, "/keys", "", key).await;
    }

    async fn add_attachments(&mut self) {
        for kind in ["team", "user", "key"] {
            let scope = format!("{kind}:{}", self.name(kind));
            if self.includes() {
                let mut quotas = json!({ "models": [self.pick(&["m", "gpt-*"]), self.name("chat")] });
                quotas[self.pick(&["budget_nano_usd", "tokens_per_day", "requests_total"])] = self.amount().into();
                send(self.client, Method::PUT, &format!("/quotas/{scope}"), quotas).await;
            }
            if kind != "user" && self.includes() {
                let cache = json!({ "ttl_s": self.amount(), "price_percent": self.below(100), "models": ["m"] });
                let cache = self.subset(cache);
                self.write(Method::PUT, "/caches/{scope}", &scope, cache).await;
            }
            if kind != "user" && self.includes() {
                let access = json!({ "external_suppliers": [self.pick(&["*", "supplier-a"])] });
                self.write(Method::PUT, "/marketplace/access/{scope}", &scope, access).await;
            }
        }
    }

    async fn add_capacity(&mut self) {
        let model = self.name("chat");
        if self.index > 0 {
            let share = json!({ "team": format!("team{}", self.below(self.index + 1)), "percent": 1 + self.below(50) });
            self.write(Method::PUT, "/guarantees/{model}", &model, share).await;
            let booking = json!({
                "team": self.name("team"),
                "percent": 1 + self.below(50),
                "from": format!("2090-01-0{}T22:00:00Z", 1 + self.below(9)),
                "until": "2090-01-10T06:00:00Z",
            });
            self.write(Method::PUT, "/guarantees/{model}", &model, booking).await;
        }
        // A schedule that starts in three days cannot change a limit during the test.
        let today = usize::try_from(support::clock::wall_us() / 86_400_000_000).unwrap();
        let day = ["sun", "mon", "tue", "wed", "thu", "fri", "sat"][today % 7];
        let tenant = self.pick(&["team", "user", "key"]);
        let optional = json!({ "time_zone": self.pick(&["Europe/Berlin", "Asia/Tokyo"]) });
        let schedule = json!({
            "days": [day],
            "from": format!("2{}:00", self.below(4)),
            "to": "06:00",
            "set": [
                { "of": format!("{tenant}:{}", self.name(tenant)), "tpm": self.amount() },
                { "of": model, "max_concurrent": self.amount() },
                { "of": "tier:external", "priority": self.below(10) },
            ],
        });
        let schedule = merge([schedule, self.subset(optional)]);
        self.write(Method::PUT, "/time-rules/{rule}", &self.name("night"), schedule).await;
    }

    async fn add_guardrails(&mut self) {
        let kind = self.pick(&["team", "key", "model"]);
        let scope = format!("{kind}:{}", self.name(if kind == "model" { "chat" } else { kind }));
        let policy = self.pick(&["pass", "refuse"]);
        let shared = json!({ "trusted_tools": [self.pick(&["search", "send"])], "coding_agent": scope });
        let shared = merge([json!({ "unreadable": policy }), self.subset(shared)]);
        self.write(Method::PUT, "/firewall/settings", "", shared).await;

        let detector = match self.index {
            1 => json!({ "words": [SECRET_WORD] }),
            _ => json!({ "pattern": format!("ID-[0-9]{{{}}}", 1 + self.below(9)), "longest": 20 + self.below(9) }),
        };
        let optional = json!({
            "mode": self.pick(&["disabled", "monitor", "redact", "enforce"]),
            "near": ["ticket"],
            "allow": [self.pick(&["ID-1*", "ID-2*"])],
            "looks_at": self.pick(&["requests", "answers", "both"]),
            "unreadable": policy,
        });
        let rule = merge([detector, self.subset(optional)]);
        self.write(Method::PUT, "/firewall/rules/{rule}", &self.name("rule"), rule).await;
        let mode = self.pick(&["disabled", "monitor", "redact", "enforce"]);
        let exception = json!({ "for": scope, "mode": mode, "allow": ["*@example.com"] });
        let builtin = self.pick(&["email", "card"]);
        self.write(Method::PUT, "/firewall/rules/{rule}", builtin, exception).await;
    }

    fn mcp_limits(&mut self) -> Value {
        let rate = self.pick(&["rps", "rpm"]);
        let optional = json!({
            "price_usd": self.pick(&["0", "0.002"]),
            "burst_requests": self.amount(),
            "concurrency": self.amount(),
            "requests_per_hour": self.amount(),
            "requests_per_day": self.amount(),
            "requests_per_month": self.amount(),
            "budget_day_usd": self.amount(),
            "budget_usd": self.amount(),
        });
        merge([json!({ rate: self.amount() }), self.subset(optional)])
    }

    async fn add_mcp_server(&mut self) {
        let name = self.name("tools");
        let optional = json!({
            "description": self.pick(&["Wiki", "Search"]),
            "disabled": self.below(2) == 0,
            "region": self.pick(&["eu", "us-east-1"]),
            "stateful": self.below(2) == 0,
            "timeout_s": 1 + self.below(999),
            "check_interval_s": self.amount(),
            "allowed_networks": self.networks(),
            "header_names": [self.pick(&["X-Tenant", "x-region"])],
            "headers": { "X-Key": SECRET_WORD },
            "limits": self.mcp_limits(),
            "tool_limits": { self.pick(&["search", "get.page"]): self.mcp_limits() },
        });
        let credentials = match self.index {
            0 => {
                let scopes = [self.pick(&["read", "write"])];
                let oauth = json!({ "client_id": "gateway", "token_url": self.url, "scopes": scopes });
                json!({ "oauth": oauth, "client_secret": SECRET_WORD })
            }
            1 => {
                let header = self.pick(&["Authorization", "X-Token"]);
                json!({ "personal_token": { "header": header, "help_url": self.url } })
            }
            _ => json!({}),
        };
        let url = [self.url, self.pick(&["mcp", "tools"])].join("/");
        let server =
            merge([json!({ "name": name, "url": url, "skip_test": true }), self.subset(optional), credentials]);
        self.write(Method::POST, "/mcp-servers", "", server).await;
        for kind in ["team", "user", "key", "profile"] {
            if self.includes() {
                let tools = [self.pick(&["*", "search", "get.page"]), "echo"];
                let grant = json!({ "subject": format!("{kind}:{}", self.name(kind)), "tools": tools });
                let grant = merge([grant, json!({ "replace": true })]);
                self.write(Method::POST, "/mcp-servers/{server}/grant", &format!("{name}/grant"), grant).await;
            }
        }
    }

    async fn add_external_guardrails(&mut self) {
        for kind in ["guardrail", "presidio", "names", "prompt_shields", "openai_moderation"] {
            let own = match kind {
                "guardrail" => json!({ "service_url": format!("{}/custom", self.url), "send_identity": true }),
                "presidio" => json!({ "language": "de", "entities": ["PERSON"], "score_percent_min": self.below(100) }),
                "names" => json!({ "new_characters_max": self.amount(), "beyond": self.pick(&["pass", "refuse"]) }),
                _ => json!({ "service_key": "env:GUARDRAIL_KEY", "deadline_ms": self.amount() }),
            };
            let rule = merge([own, json!({ kind: self.url, "mode": self.pick(&["disabled", "monitor"]) })]);
            self.write(Method::PUT, "/firewall/rules/{rule}", &format!("own_{kind}"), rule).await;
        }
    }
}

/// Returns whether a request field is a setting that the generator must send.
fn is_setting(field: &str) -> bool {
    let is_in_dollars = field.ends_with("_usd") && !field.ends_with("_nano_usd");
    !UNUSED_FIELDS.contains(&field) && !is_in_dollars
}
