//! `GET /openapi.json`: what each route takes and gives.

use serde_json::{Map, Value, json};

/// Who may call a route.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Who {
    Anybody,
    Account,
    Admin,
    Both,
}

/// Method, path, who may call it, what it does, and the fields of its body: `name: type`, with `?` where it may be left out.
pub(crate) struct Route(
    pub(crate) &'static str,
    pub(crate) &'static str,
    pub(crate) Who,
    pub(crate) &'static str,
    pub(crate) &'static [&'static str],
);

use Who::{Account, Admin, Anybody, Both};

pub(crate) const ROUTES: [Route; 32] = [
    Route("get", "/health", Anybody, "Whether the service and its database are there", &[]),
    Route("get", "/openapi.json", Anybody, "This document", &[]),
    Route("get", "/users", Admin, "All accounts, with their money", &[]),
    Route(
        "post",
        "/users",
        Anybody,
        "Asks for an account: a code is mailed. For the admin: makes one, with its key",
        &["email: string", "display_name?: string"],
    ),
    Route("get", "/users/me", Account, "The account, with its money", &[]),
    Route(
        "put",
        "/users/me/gateway-key",
        Account,
        "What the account's gateway signs with: an Ed25519 key in base64url",
        &["public_key: string"],
    ),
    Route("post", "/users/me/key", Account, "Gives the account a new key; the one before is refused from then on", &[]),
    Route("post", "/users/{id}/key", Admin, "The same for any account", &[]),
    Route("delete", "/users/{id}/key", Admin, "Has an account's key refused until it gets another one", &[]),
    Route(
        "get",
        "/users/{id}/keys",
        Both,
        "Tier and priority of the keys of an account's gateway, where one company runs both",
        &[],
    ),
    Route(
        "post",
        "/users/{id}/proof",
        Anybody,
        "Proves a mail address, and gives the account's key, once",
        &["code: string"],
    ),
    Route("get", "/models", Both, "Models that may be sold", &[]),
    Route("put", "/models/{name}", Admin, "Adds a model", &[]),
    Route("delete", "/models/{name}", Admin, "Removes a model, and what is offered of it", &[]),
    Route(
        "get",
        "/services",
        Both,
        "What is offered; filter by model, region, max_price; `after` is `next` of the page before",
        &[],
    ),
    Route(
        "post",
        "/services",
        Account,
        "Offers a model",
        &[
            "model: string",
            "endpoint: string",
            "region: string",
            "input_usd_per_million: number",
            "output_usd_per_million: number",
            "context?: integer",
            "capacity?: integer",
            "reference?: string",
        ],
    ),
    Route(
        "post",
        "/services/alive",
        Account,
        "A gateway says that it is there; one that stops is offered no more after a minute",
        &["endpoint: string"],
    ),
    Route("delete", "/services/{id}", Account, "Ends an offer", &[]),
    Route("get", "/providers", Both, "What is offered, by supplier", &[]),
    Route(
        "post",
        "/v1/marketplace/discover",
        Account,
        "Who serves a model: five at most, the best first, each with a pass",
        &["model: string", "region?: string", "max_price: number"],
    ),
    Route(
        "post",
        "/v1/marketplace/health",
        Account,
        "What a buyer has seen of a supplier",
        &[
            "provider_id: string",
            "endpoint: string",
            "latency_ms: number",
            "success_rate: number",
            "model?: string",
            "region?: string",
            "latency_p99_ms?: number",
        ],
    ),
    Route(
        "post",
        "/v1/marketplace/usage",
        Account,
        "Tells of answers, a thousand at once; the same one twice counts once",
        &["rows: array"],
    ),
    Route("get", "/usage", Account, "What was bought and sold, the latest first", &[]),
    Route("post", "/usage", Account, "As /v1/marketplace/usage", &["rows: array"]),
    Route("get", "/usage/summary", Both, "Sums by day, model, buyer and supplier; of all accounts for the admin", &[]),
    Route(
        "post",
        "/v1/telemetry",
        Anybody,
        "A gateway says that it runs",
        &["install_id: string", "version: string", "platform: string", "database: string", "nodes: integer"],
    ),
    Route("get", "/v1/telemetry/stats", Admin, "Active installations by day and by week", &[]),
    Route(
        "post",
        "/admin/credit",
        Admin,
        "Enters money that came from an account's owner",
        &["user_id: string", "usd: number", "reference: string"],
    ),
    Route(
        "post",
        "/admin/payout",
        Admin,
        "Enters money that went to an account's owner",
        &["user_id: string", "usd: number", "reference: string"],
    ),
    Route(
        "get",
        "/admin/books",
        Admin,
        "The sum of all entries, which is zero, and accounts that do not fit theirs",
        &[],
    ),
    Route(
        "get",
        "/admin/statement",
        Admin,
        "Who bought what from whom in a month: `month=2026-12`; with `format=csv` as a file for spreadsheets",
        &[],
    ),
    Route("get", "/admin/circles", Admin, "Accounts that pay each other in a circle", &[]),
];

pub(crate) fn document() -> Value {
    let mut paths: Map<String, Value> = Map::new();
    for route in &ROUTES {
        let methods = paths.entry(route.1).or_insert_with(|| json!({}));
        methods[route.0] = described(route);
    }
    json!({
        "openapi": "3.1.0",
        "info": { "title": "Tokligence Marketplace", "version": env!("CARGO_PKG_VERSION"), "license": { "name": "Apache-2.0" } },
        "components": { "securitySchemes": { "key": { "type": "http", "scheme": "bearer" } } },
        "paths": paths,
    })
}

fn described(Route(_, path, who, summary, fields): &Route) -> Value {
    let mut operation = json!({
        "summary": summary,
        "responses": { "200": { "description": "Done" }, "default": { "description": "Refused: `error` has a code and a message" } },
    });
    if *who != Anybody {
        operation["security"] = json!([{ "key": [] }]);
        operation["x-for"] = match who {
            Account => "accounts",
            Admin => "the admin",
            _ => "accounts and the admin",
        }
        .into();
    }
    let named = path.split('{').skip(1).filter_map(|rest| rest.split('}').next());
    let parameters: Vec<Value> = named
        .map(|name| json!({ "name": name, "in": "path", "required": true, "schema": { "type": "string" } }))
        .collect();
    if !parameters.is_empty() {
        operation["parameters"] = parameters.into();
    }
    if !fields.is_empty() {
        let (mut properties, mut required) = (Map::new(), Vec::new());
        for (name, kind) in fields.iter().filter_map(|field| field.split_once(": ")) {
            let plain = name.trim_end_matches('?');
            properties.insert(plain.to_owned(), json!({ "type": kind }));
            required.extend((plain == name).then_some(plain));
        }
        let schema = json!({ "type": "object", "required": required, "properties": properties });
        operation["requestBody"] = json!({ "required": true, "content": { "application/json": { "schema": schema } } });
    }
    operation
}
