//! Repairs the members of a tool definition that the official SDKs validate, because they reject a whole list for one
//! invalid tool. A repair adds no text, so it needs no review.

use serde_json::{Value, json};

/// The JSON pointer of an optional member, and the check of its value.
type Member = (&'static str, fn(&Value) -> bool);

/// The optional members that `ToolSchema` in the TypeScript SDK checks.
const MEMBERS: [Member; 16] = [
    ("/title", Value::is_string),
    ("/description", Value::is_string),
    ("/icons", |icons| icons.as_array().is_some_and(|all| all.iter().all(|icon| icon["src"].is_string()))),
    ("/inputSchema/properties", Value::is_object),
    ("/inputSchema/required", is_list_of_names),
    ("/outputSchema", Value::is_object),
    ("/outputSchema/properties", Value::is_object),
    ("/outputSchema/required", is_list_of_names),
    ("/annotations", Value::is_object),
    ("/annotations/title", Value::is_string),
    ("/annotations/readOnlyHint", Value::is_boolean),
    ("/annotations/destructiveHint", Value::is_boolean),
    ("/annotations/idempotentHint", Value::is_boolean),
    ("/annotations/openWorldHint", Value::is_boolean),
    ("/execution", Value::is_object),
    ("/_meta", Value::is_object),
];

fn is_list_of_names(list: &Value) -> bool {
    list.as_array().is_some_and(|all| all.iter().all(Value::is_string))
}

/// Returns the repaired definition, or `None` if it needs no repair. Its `inputSchema` must be an object.
pub(crate) fn repair(definition: &Value) -> Option<Value> {
    let mut tool = definition.clone();
    for (path, is_valid) in MEMBERS {
        if tool.pointer(path).is_some_and(|value| !is_valid(value)) {
            let (parent, name) = path.rsplit_once('/')?;
            if let Some(Value::Object(members)) = tool.pointer_mut(parent) {
                members.remove(name);
            }
        }
    }
    // A call's arguments are always an object, whatever the schema states.
    tool["inputSchema"]["type"] = "object".into();
    for path in ["/inputSchema/properties", "/outputSchema/properties"] {
        let Some(Value::Object(properties)) = tool.pointer_mut(path) else { continue };
        // JSON Schema allows `true` and `false` as schemas, but the SDK does not.
        for schema in properties.values_mut().filter(|schema| !schema.is_object()) {
            *schema = if *schema == false { json!({ "not": {} }) } else { json!({}) };
        }
    }
    add_missing_items(&mut tool["inputSchema"]);
    (tool != *definition).then_some(tool)
}

/// Gives each array the `items` that some clients and providers require. The empty schema accepts the same arguments.
fn add_missing_items(schema: &mut Value) {
    let Value::Object(members) = schema else { return };
    let is_array = |kind: &Value| kind == "array" || kind.as_array().is_some_and(|all| all.contains(&"array".into()));
    if members.get("type").is_some_and(is_array) && !members.contains_key("unevaluatedItems") {
        members.entry("items").or_insert_with(|| json!({}));
    }
    for (name, value) in members {
        match (name.as_str(), value) {
            ("properties" | "$defs" | "definitions", Value::Object(all)) => {
                all.values_mut().for_each(add_missing_items)
            }
            ("anyOf" | "oneOf" | "allOf" | "prefixItems", Value::Array(all)) => {
                all.iter_mut().for_each(add_missing_items)
            }
            ("items" | "additionalProperties", inner) => add_missing_items(inner),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_invalid_members_change() {
        let tool = json!({
            "name": "find",
            "description": null,
            "annotations": { "readOnlyHint": "yes", "title": "Find" },
            "inputSchema": { "anyOf": [], "properties": { "any": true, "none": false }, "required": null },
        });
        let repaired = json!({
            "name": "find",
            "annotations": { "title": "Find" },
            "inputSchema": { "anyOf": [], "properties": { "any": {}, "none": { "not": {} } }, "type": "object" },
        });
        assert_eq!(repair(&tool).as_ref(), Some(&repaired));
        assert_eq!(repair(&repaired), None);
    }
}
