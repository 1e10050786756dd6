//! Generates the manual's pages of admin endpoints and objects from the OpenAPI document.

use crate::input::validation::{choices, type_name, without_null};
use crate::router::all_routes::operator_routes;
use crate::router::openapi::{document, documented_routes};
use serde_json::Value;
use std::fmt::Write;
use std::path::Path;

const OBJECTS_PAGE: &str = "admin-api-objects.md";
const NOTICE: &str =
    "<!-- Generated from the types in crates/admin/admin-api. Run `make docs-reference` to rewrite this page. -->";
/// The description of the limit fields, which would otherwise be repeated in each table that includes them.
const LIMITS_ROW: &str = "| Limit fields | | See [Limits](admin-api-objects.md#limits). |\n";

fn describe_type(schema: &Value) -> String {
    let schema = without_null(schema);
    if let Some((_, name)) = schema["$ref"].as_str().and_then(|path| path.rsplit_once('/')) {
        return format!("[{name}]({OBJECTS_PAGE}#{})", name.to_lowercase());
    }
    let choices = choices(schema);
    let alternatives = schema["anyOf"].as_array().or(schema["oneOf"].as_array());
    match (type_name(schema), alternatives, schema["type"].as_array()) {
        _ if !choices.is_empty() => format!("`{}`", choices.join("`, `")),
        ("array", ..) if schema["items"].is_object() => format!("array of {}", describe_type(&schema["items"])),
        ("object", ..) if schema["additionalProperties"].is_object() => {
            format!("map of {}", describe_type(&schema["additionalProperties"]))
        }
        ("", Some(alternatives), _) => alternatives.iter().map(describe_type).collect::<Vec<_>>().join(" or "),
        ("", _, Some(names)) => {
            names.iter().filter_map(Value::as_str).filter(|name| *name != "null").collect::<Vec<_>>().join(" or ")
        }
        ("", ..) => "any".to_owned(),
        (name, ..) => name.to_owned(),
    }
}

fn one_line(description: &Value) -> String {
    description.as_str().unwrap_or_default().split_whitespace().collect::<Vec<_>>().join(" ").replace('|', "\\|")
}

fn is_limit_field(name: &str) -> bool {
    let in_nano_usd = name.replace("_usd", "_nano_usd");
    ["soft_quotas", "time_zone"].contains(&name)
        || admin_api::Limits::NAMES.iter().any(|limit| *limit == name || *limit == in_nano_usd)
}

/// Returns a table row for each field, followed by the rows of the objects that are nested in the field.
fn field_rows(prefix: &str, schema: &Value, is_request: bool) -> String {
    let Some(fields) = schema["properties"].as_object() else { return String::new() };
    let has_limits = admin_api::Limits::NAMES.iter().all(|name| fields.contains_key(*name));
    let mut rows = String::new();
    for (name, field) in fields.iter().filter(|(name, _)| !(has_limits && is_limit_field(name))) {
        let is_required = schema["required"].as_array().is_some_and(|names| names.iter().any(|other| other == name));
        let is_nullable =
            without_null(field) != field || field["type"].as_array().is_some_and(|all| all.contains(&"null".into()));
        let note = match (is_request, is_required) {
            (true, true) => ", required",
            (false, false) => ", optional",
            (false, true) if is_nullable => ", nullable",
            _ => "",
        };
        let description = one_line(&field["description"]);
        writeln!(rows, "| `{prefix}{name}` | {}{note} | {description} |", describe_type(field)).unwrap();
        rows += &field_rows(&format!("{prefix}{name}."), without_null(field), is_request);
        rows += &field_rows(&format!("{prefix}{name}[]."), &field["items"], is_request);
    }
    if has_limits {
        rows += &if prefix.is_empty() {
            LIMITS_ROW.to_owned()
        } else {
            LIMITS_ROW.replace("fields", &format!("fields in `{}`", prefix.trim_end_matches('.')))
        };
    }
    rows
}

fn table(first_column: &str, rows: &str) -> String {
    if rows.is_empty() {
        String::new()
    } else {
        format!("\n| {first_column} | Type | Description |\n|---|---|---|\n{rows}")
    }
}

fn endpoints_page(document: &Value) -> String {
    let mut page = format!(
        "# Admin API endpoints\n\n{NOTICE}\n\nThis page lists the parameters of every endpoint. For authentication, pagination \
         and errors, see the\n[admin API overview](admin-api.md).\n"
    );
    let routes = documented_routes(operator_routes());
    for tag in document["tags"].as_array().unwrap() {
        writeln!(page, "\n## {}\n\n{}", one_line(&tag["name"]), one_line(&tag["description"])).unwrap();
        for (route, contract) in routes.iter().filter(|(_, contract)| tag["name"] == contract.operation.tag.name) {
            let path = route.full_path().replace("{*", "{");
            let operation = &document["paths"][&path][route.method];
            let method = route.method.to_uppercase();
            let description = one_line(&operation["description"]);
            writeln!(page, "\n### {}\n\n`{method} {path}`\n\n{description}", route.summary).unwrap();
            page += &table("Query parameter", &field_rows("", &(contract.query)(), true));
            page += &table("Body field", &field_rows("", &(contract.body)(), true));
            let content = operation["responses"]["2XX"]["content"].as_object().unwrap().iter();
            let formats = content.map(|(media_type, body)| match media_type.as_str() {
                "application/json" => describe_type(&body["schema"]),
                other => format!("`{other}`"),
            });
            let formats = formats.collect::<Vec<_>>().join(" or ");
            writeln!(page, "\nResponse: {}", if formats.is_empty() { "no body" } else { &formats }).unwrap();
        }
    }
    page
}

fn objects_page(document: &Value) -> String {
    let mut page = format!(
        "# Admin API objects\n\n{NOTICE}\n\nThis page describes the responses of the [admin API endpoints](admin-api-endpoints.md). \
         An optional field can be\nabsent. Later releases can add fields.\n\n## Limits\n\nKeys, users, teams and limit profiles \
         have these fields, and a limit of 0 means unlimited. In a request, an omitted limit\nkeeps its value. The fields in US \
         dollars are accepted only in requests.\n"
    );
    let limits = crate::input::validation::request_schema::<admin_api::LimitsUpdate>();
    let rows = limits["properties"].as_object().unwrap().iter();
    let rows = rows.map(|(name, field)| {
        format!("| `{name}` | {} | {} |\n", describe_type(field), one_line(&field["description"]))
    });
    page += &table("Field", &rows.collect::<String>());
    let requests: Vec<_> = documented_routes(operator_routes())
        .iter()
        .filter(|(route, _)| !route.body_fields().is_empty())
        .map(|(_, contract)| (contract.body_name)())
        .collect();
    let schemas = document["components"]["schemas"].as_object().unwrap().iter();
    for (name, schema) in
        schemas.filter(|(name, _)| *name != "Limits" && !requests.iter().any(|request| request == *name))
    {
        writeln!(page, "\n## {name}\n\n{}", one_line(&schema["description"])).unwrap();
        let rows = field_rows("", schema, false);
        if rows.is_empty() && type_name(schema) != "object" {
            writeln!(page, "\nType: {}", describe_type(schema)).unwrap();
        }
        page += &table("Field", &rows);
    }
    page.replace(&format!("]({OBJECTS_PAGE}#"), "](#")
}

#[test]
fn the_admin_api_reference_is_up_to_date() {
    let document = document(operator_routes());
    for (name, page) in [("admin-api-endpoints.md", endpoints_page(&document)), (OBJECTS_PAGE, objects_page(&document))]
    {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../docs/reference").join(name);
        if std::env::var_os("UPDATE_DOCS").is_some() {
            std::fs::write(&path, &page).unwrap();
        }
        let is_current = std::fs::read_to_string(&path).is_ok_and(|stored| stored == page);
        assert!(is_current, "docs/reference/{name} is out of date: run `make docs-reference`");
    }
}
