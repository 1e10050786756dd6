//! `/api/v1/openapi.json`: the OpenAPI document, derived from the route table and the types in `admin_api`.

#[cfg(test)]
mod tests;

use super::route::{EndpointSchemas, Route};
use crate::auth::access_rule::AccessRule;
use crate::error::json;
use admin_api::access::{keys, me, teams, users};
use admin_api::limits::quotas;
use admin_api::{ErrorResponse, JsonObject, Operation, Tag};
use axum::response::Response;
use http::StatusCode;
use schemars::generate::{SchemaGenerator, SchemaSettings};
use schemars::transform::{RecursiveTransform, ReplaceBoolSchemas};
use serde_json::{Value, json};
use std::sync::OnceLock;
use store::role::Role;

const SCHEMAS_PATH: &str = "/components/schemas";

/// The operations whose handlers read the `Idempotency-Key` header.
const IDEMPOTENT_OPERATIONS: [Operation; 6] = [
    keys::CREATE.operation,
    keys::ROTATE.operation,
    me::ROTATE_KEY.operation,
    users::CREATE.operation,
    teams::CREATE.operation,
    quotas::ADJUST.operation,
];

pub(crate) async fn serve(routes: fn() -> Vec<Route>) -> Response {
    static DOCUMENT: OnceLock<Value> = OnceLock::new();
    json(StatusCode::OK, DOCUMENT.get_or_init(|| document(routes())))
}

/// Returns the routes that appear in the OpenAPI document, each with its request and response schemas, in route table
/// order.
fn documented_routes(routes: Vec<Route>) -> Vec<(Route, EndpointSchemas)> {
    routes.into_iter().filter_map(|route| route.contract.map(|contract| (route, contract))).collect()
}

/// Builds the OpenAPI document.
pub(crate) fn document(routes: Vec<Route>) -> Value {
    // The defaults of response fields only help clients to read older responses. They say nothing about the API.
    let remove_defaults = RecursiveTransform(|schema: &mut schemars::Schema| drop(schema.remove("default")));
    let settings = SchemaSettings::draft2020_12().with(|settings| settings.definitions_path = SCHEMAS_PATH.into());
    // Some client generators cannot read `true` as the schema of an arbitrary value.
    let mut replace_booleans = ReplaceBoolSchemas::default();
    replace_booleans.skip_additional_properties = true;
    let settings = settings.for_serialize().with_transform(remove_defaults).with_transform(replace_booleans);
    let mut responses = settings.into_generator();
    let mut requests = JsonObject::new();
    let mut paths = json!({});
    let mut tags: Vec<Tag> = Vec::new();
    for (route, contract) in documented_routes(routes) {
        let path = route.full_path().replace("{*", "{");
        paths[path][route.method] = operation(&route, &contract, &mut responses, &mut requests);
        if !tags.contains(&contract.operation.tag) {
            tags.push(contract.operation.tag);
        }
    }
    let mut schemas = responses.take_definitions(true);
    for (name, schema) in requests {
        assert!(schemas.insert(name.clone(), schema).is_none(), "a request and a response are both named {name}");
    }
    json!({
        "openapi": "3.1.0",
        "info": { "title": "Tokligence Gateway admin API", "version": env!("CARGO_PKG_VERSION") },
        "tags": tags.iter().map(|tag| json!({ "name": tag.name, "description": tag.description })).collect::<Value>(),
        "paths": paths,
        "security": [{ "admin_key": [] }],
        "components": {
            "securitySchemes": { "admin_key": { "type": "http", "scheme": "bearer" } },
            "schemas": schemas,
        },
    })
}

fn operation(
    route: &Route,
    contract: &EndpointSchemas,
    responses: &mut SchemaGenerator,
    requests: &mut JsonObject,
) -> Value {
    let mut content = JsonObject::new();
    for &media_type in contract.operation.media_types {
        let schema = match media_type {
            "application/json" => (contract.response)(responses).to_value(),
            text if text.starts_with("text/") => json!({ "type": "string" }),
            _ => json!({ "type": "string", "format": "binary" }),
        };
        content.insert(media_type.to_owned(), json!({ "schema": schema }));
    }
    let error = json!({ "application/json": { "schema": responses.subschema_for::<ErrorResponse>() } });
    let mut operation = json!({
        "operationId": contract.operation.id,
        "tags": [contract.operation.tag.name],
        "summary": route.summary,
        "description": format!("{} {}", contract.operation.description, describe_access(&route.access)).trim(),
        "parameters": parameters(route, contract),
        "responses": {
            "2XX": { "description": "The request succeeded.", "content": content },
            "default": { "description": "The request failed.", "content": error },
        },
    });
    match route.access.clone() {
        AccessRule::Public => operation["security"] = json!([]),
        AccessRule::Roles(roles) => {
            let least_admin = if roles.contains(&Role::GatewayAdmin) { Role::GatewayAdmin } else { Role::RootAdmin };
            operation["x-role"] = least_admin.as_str().into();
            operation["x-roles"] = roles.into_iter().map(Role::as_str).collect();
        }
        AccessRule::AnyKey | AccessRule::OwnScope | AccessRule::SignIn | AccessRule::ScimToken => {}
    }
    if !route.body_fields().is_empty() {
        let name = (contract.body_name)();
        let mut schema = Value::clone(&(contract.body)());
        schema["additionalProperties"] = false.into();
        let earlier = requests.insert(name.to_string(), schema.clone());
        assert!(earlier.is_none_or(|earlier| earlier == schema), "two request types are named {name}");
        let reference = json!({ "$ref": format!("#{SCHEMAS_PATH}/{name}") });
        operation["requestBody"] =
            json!({ "required": true, "content": { "application/json": { "schema": reference } } });
    }
    operation
}

fn describe_access(access: &AccessRule) -> String {
    match access {
        AccessRule::Public => "No credential is required.".to_owned(),
        AccessRule::AnyKey => "Any API key or SSO token can call this endpoint.".to_owned(),
        AccessRule::OwnScope => "This endpoint requires an SSO session, or an API key with the `own` scope.".to_owned(),
        AccessRule::ScimToken => "This endpoint requires a SCIM token.".to_owned(),
        AccessRule::SignIn => "This endpoint requires an SSO session.".to_owned(),
        AccessRule::Roles(roles) => {
            let names: Vec<_> = roles.iter().map(|role| format!("`{}`", role.as_str())).collect();
            format!("Allowed roles: {}.", names.join(", "))
        }
    }
}

fn parameters(route: &Route, contract: &EndpointSchemas) -> Vec<Value> {
    let text = |name: &str, location: &str, description: &str| {
        let schema = json!({ "type": "string" });
        json!({ "name": name, "in": location, "required": location == "path", "description": description, "schema": schema })
    };
    let in_path = route.path.split('/').filter_map(|part| part.strip_prefix('{')?.strip_suffix('}'));
    let in_path = in_path.map(|name| name.trim_start_matches('*'));
    let mut parameters: Vec<Value> = in_path.map(|name| text(name, "path", describe_path_parameter(name))).collect();
    let query = (contract.query)();
    for (name, schema) in query["properties"].as_object().into_iter().flatten() {
        let is_required = query["required"].as_array().is_some_and(|names| names.iter().any(|other| other == name));
        let description = &schema["description"];
        parameters.push(
            json!({ "name": name, "in": "query", "required": is_required, "description": description, "schema": schema }),
        );
    }
    // Released documents list the header for every POST operation, so generated clients may pass it to any of them.
    if route.method == "post" {
        let description = if IDEMPOTENT_OPERATIONS.contains(&contract.operation) {
            "A unique value that makes it safe to retry the request."
        } else {
            "Accepted, but has no effect on this operation."
        };
        parameters.push(text("Idempotency-Key", "header", description));
    }
    if route.body_fields().contains_key("version") {
        parameters.push(text("If-Match", "header", "An alternative to the `version` field."));
    }
    parameters
}

fn describe_path_parameter(name: &str) -> &'static str {
    match name {
        "key" => "The API key's name, ID or prefix.",
        "user" => "The user's name, ID or email address.",
        "team" => "The team's name or ID.",
        "scope" => "The type and the name or ID of a key, user or team, e.g. `team:research`.",
        "profile" => "The limit profile's name.",
        "model" | "pool" => "The model's name.",
        "alias" => "The alias's name.",
        "target" => "The target's name.",
        "rule" => "The name of the guardrail, schedule or alert rule.",
        "destination" => "The alert destination's name.",
        "server" => "The MCP server's name.",
        "session" => "The session's ID or name.",
        "batch" => "The batch ID.",
        "request" => "The request ID.",
        "token" => "The last part of the invitation link.",
        "index" => "An index in the event log, or a time.",
        "id" => "The node ID.",
        "source" => "The system that was imported, e.g. `litellm`.",
        other => unreachable!("the path parameter {other} needs a description"),
    }
}
