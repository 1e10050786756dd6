//! Converts the fields of the MCP dialogs that have no direct counterpart in the admin API.

use crate::admin::ConsoleError;
use crate::form_action::FormCall;
use admin_api::mcp::{grants, servers};
use serde_json::{Map, Value, json};

/// Rewrites the `body` of a form for an MCP server. The bodies of other forms are returned unchanged.
pub(crate) fn to_api_body(call: &FormCall, mut body: Map<String, Value>) -> Result<Map<String, Value>, ConsoleError> {
    if !(call.is(&servers::CREATE) || call.is(&servers::UPDATE) || call.is(&grants::GRANT) || call.is(&grants::REVOKE))
    {
        return Ok(body);
    }
    let mut take = |name: &str| body.remove(name).and_then(|value| value.as_str().map(str::to_owned));
    let [header, secret, tool, kind, holder, extent] =
        ["header_name", "header_value", "tool", "holder_kind", "holder", "extent"].map(&mut take);
    if let Some((name, value)) = header.zip(secret) {
        body.insert("headers".to_owned(), json!({ name: value }));
    }
    if body.remove("uses_user_oauth").is_some() {
        let client = body.remove("user_oauth").unwrap_or_else(|| json!({}));
        body.insert("personal_token".to_owned(), json!({ "oauth": client }));
        let secret = body.remove("user_oauth_secret");
        body.extend(secret.map(|secret| ("client_secret".to_owned(), secret)));
    }
    if let Some((kind, name)) = kind.zip(holder) {
        body.insert("subject".to_owned(), format!("{kind}:{name}").into());
    }
    // The admin API grants the whole server if a grant names no tools.
    if extent.as_deref() == Some("tools") && !body.contains_key("tools") {
        let error = ConsoleError::invalid("Select at least one tool.".to_owned());
        return Err(ConsoleError { field: Some("tools".to_owned()), ..error });
    }
    // An emptied field is `null`, but the admin API removes these settings with an empty value.
    for (name, empty) in [("description", json!("")), ("allowed_networks", json!([]))] {
        if body.get(name).is_some_and(Value::is_null) {
            body.insert(name.to_owned(), empty);
        }
    }
    let limits = body.get_mut("limits").and_then(Value::as_object_mut).into_iter().flatten();
    for (_, value) in limits.filter(|(name, value)| value.is_null() && *name != "price_usd") {
        *value = 0.into();
    }
    if let Some(tool) = tool
        && let Some(limits) = body.remove("limits")
    {
        body.insert("tool_limits".to_owned(), json!({ tool: limits }));
    }
    Ok(body)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn convert(body: &Value) -> Result<Value, ConsoleError> {
        let call = FormCall { method: "patch".to_owned(), path: "/mcp-servers/docs".to_owned() };
        to_api_body(&call, body.as_object().unwrap().clone()).map(Value::Object)
    }

    #[test]
    fn an_emptied_limit_of_a_tool_becomes_zero_and_an_emptied_price_stays_null() {
        let body = json!({ "tool": "a.b:c", "limits": { "rpm": null, "price_usd": null, "concurrency": 2 } });
        let limits = json!({ "rpm": 0, "price_usd": null, "concurrency": 2 });
        assert_eq!(convert(&body).unwrap(), json!({ "tool_limits": { "a.b:c": limits } }));
    }

    #[test]
    fn a_grant_of_selected_tools_without_a_selection_does_not_grant_the_whole_server() {
        let mut body = json!({ "holder_kind": "team", "holder": "search", "extent": "tools" });
        assert_eq!(convert(&body).unwrap_err().field.as_deref(), Some("tools"));
        body["tools"] = json!(["echo"]);
        assert_eq!(convert(&body).unwrap(), json!({ "subject": "team:search", "tools": ["echo"] }));
    }
}
