//! `/api/v1/openapi.json`: the route table as an OpenAPI document.

use super::route::{ADMIN_PREFIX, Kind, Route};
use super::route_table::routes;
use crate::error::json;
use axum::response::Response;
use http::StatusCode;
use serde_json::{Map, Value, json as value};
use store::identity::Role;

pub(super) async fn serve() -> Response {
    json(StatusCode::OK, &document())
}

/// Builds the OpenAPI document from the route table.
pub(super) fn document() -> Value {
    let mut paths = Map::new();
    for route in routes() {
        let path = format!("{ADMIN_PREFIX}{}", route.path.replace("{*", "{"));
        let item = paths.entry(path).or_insert_with(|| value!({}));
        item[route.method] = operation(&route);
    }
    value!({
        "openapi": "3.1.0",
        "info": { "title": "Tokligence Gateway admin API", "version": env!("CARGO_PKG_VERSION") },
        "paths": paths,
        "security": [{ "admin_key": [] }],
        "components": {
            "securitySchemes": { "admin_key": { "type": "http", "scheme": "bearer" } },
            "schemas": { "Error": {
                "type": "object",
                "properties": { "error": { "type": "object", "required": ["code", "message"], "properties": {
                    "code": { "type": "string" }, "message": { "type": "string" }, "field": { "type": "string" },
                } } },
            } },
        },
    })
}

fn operation(route: &Route) -> Value {
    let of_path = route.path.split('/').filter_map(|part| part.strip_prefix('{')?.strip_suffix('}'));
    let mut parameters: Vec<Value> = of_path
        .map(|name| value!({ "name": name.trim_start_matches('*'), "in": "path", "required": true, "schema": schema(Kind::Text) }))
        .collect();
    parameters.extend(
        route.query.iter().map(|(name, kind)| value!({ "name": name, "in": "query", "schema": schema(*kind) })),
    );
    if route.method == "post" {
        parameters.push(value!({ "name": "Idempotency-Key", "in": "header", "schema": schema(Kind::Text) }));
    }
    if route.body.iter().any(|(field, _)| *field == "version") {
        parameters.push(value!({ "name": "If-Match", "in": "header", "schema": schema(Kind::Text) }));
    }
    let mut operation = value!({
        "summary": route.summary,
        "parameters": parameters,
        "x-role": route.role.as_str(),
        "x-roles": route.allowed_roles().into_iter().map(Role::as_str).collect::<Vec<_>>(),
        "responses": {
            "2XX": { "description": "done", "content": { "application/json": {} } },
            "default": { "description": "refused", "content": { "application/json": {
                "schema": { "$ref": "#/components/schemas/Error" },
            } } },
        },
    });
    if !route.body.is_empty() {
        let fields: Map<String, Value> =
            route.body.iter().map(|(name, kind)| ((*name).to_owned(), schema(*kind))).collect();
        let body = value!({ "type": "object", "properties": fields, "additionalProperties": false });
        operation["requestBody"] = value!({ "content": { "application/json": { "schema": body } } });
    }
    operation
}

fn schema(kind: Kind) -> Value {
    match kind {
        Kind::Text => value!({ "type": "string" }),
        Kind::Whole => value!({ "type": "integer", "minimum": 0 }),
        Kind::Signed => value!({ "type": "integer" }),
        Kind::Flag => value!({ "type": "boolean" }),
        Kind::Objects => value!({ "type": "array", "items": { "type": "object" } }),
        Kind::Table => value!({ "type": "object" }),
        Kind::Texts => value!({ "type": "array", "items": { "type": "string" } }),
    }
}
