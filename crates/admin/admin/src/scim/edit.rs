//! Applies the body of a POST, PUT or PATCH request to a resource. Unknown attributes, such as passwords, are dropped.

use super::path::{Path, Selector};
use super::schema::{self, Attribute, Shape};
use serde_json::{Map, Value, json};
use store::error::StoreError;
use store::format::parse_id;
use store::identity::{ScimKind, ScimResource};

/// The maximum length of a string, which keeps it within the size of a PostgreSQL index entry.
const TEXT_CHARS_MAX: usize = 512;
const LIST_MAX: usize = 20;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Operation {
    Add,
    Replace,
    Remove,
}

/// Returns an error with one of the `scimType` keywords of RFC 7644, 3.12.
fn invalid(scim_type: &'static str, problem: impl Into<String>) -> StoreError {
    StoreError::Invalid { field: scim_type, problem: problem.into() }
}

fn invalid_path() -> StoreError {
    invalid("invalidPath", "An attribute path is not supported. Use a form such as `emails[type eq \"work\"].value`.")
}

fn invalid_value(attribute: &str) -> StoreError {
    invalid("invalidValue", format!("The value of `{attribute}` has the wrong type or is too long."))
}

/// Returns a member of a JSON object by its name in any case, or null.
fn field<'a>(object: &'a Value, name: &str) -> &'a Value {
    let found = object.as_object().into_iter().flatten().find(|(key, _)| key.eq_ignore_ascii_case(name));
    found.map_or(&Value::Null, |(_, value)| value)
}

/// Replaces all attributes with those in `body`.
pub(super) fn replace(kind: ScimKind, resource: &mut ScimResource, body: &Value) -> Result<(), StoreError> {
    // Okta's PUT can omit the `externalId` of its POST, and a user without one would lose their teams and role.
    // Source: developer.okta.com, "Okta and SCIM Version 2.0".
    resource.attributes.retain(|name, _| kind == ScimKind::User && name == "externalId");
    resource.members.clear();
    apply_each(kind, resource, Operation::Add, body)
}

/// Applies the operations in `body`. Entra ID capitalizes their names.
pub(super) fn patch(kind: ScimKind, resource: &mut ScimResource, body: &Value) -> Result<(), StoreError> {
    let syntax =
        || invalid("invalidSyntax", "`Operations` must be a list of `add`, `replace` and `remove` operations.");
    for entry in field(body, "Operations").as_array().ok_or_else(syntax)? {
        let operation = match field(entry, "op").as_str().map(str::to_ascii_lowercase).as_deref() {
            Some("add") => Operation::Add,
            Some("replace") => Operation::Replace,
            Some("remove") => Operation::Remove,
            _ => return Err(syntax()),
        };
        let mut names = entry.as_object().into_iter().flat_map(|object| object.keys());
        if operation != Operation::Remove && !names.any(|name| name.eq_ignore_ascii_case("value")) {
            return Err(invalid("invalidValue", "`add` and `replace` require a `value`."));
        }
        let value = field(entry, "value");
        match field(entry, "path").as_str().filter(|path| !path.is_empty()) {
            Some(path) => apply(kind, resource, operation, path, value)?,
            None if operation == Operation::Remove => return Err(invalid("noTarget", "`remove` requires a `path`.")),
            None => apply_each(kind, resource, operation, value)?,
        }
    }
    Ok(())
}

/// Applies each member of an object. Its name can be a path, because Entra ID sends names such as `name.givenName`.
fn apply_each(
    kind: ScimKind,
    resource: &mut ScimResource,
    operation: Operation,
    object: &Value,
) -> Result<(), StoreError> {
    let mut fields = object.as_object().ok_or_else(|| invalid_value("value"))?.iter();
    fields.try_for_each(|(path, value)| apply(kind, resource, operation, path, value))
}

fn apply(
    kind: ScimKind,
    resource: &mut ScimResource,
    operation: Operation,
    text: &str,
    value: &Value,
) -> Result<(), StoreError> {
    // The rest of a path does not matter if its attribute is not stored.
    let start = text.split('[').next().and_then(Path::parse);
    let Some(attribute) = start.and_then(|path| schema::find(schema::attributes(kind), path.attribute)) else {
        return Ok(());
    };
    let path = Path::parse(text).ok_or_else(invalid_path)?;
    if attribute.name == "members" {
        return edit_members(resource, operation, &path, value);
    }
    if operation == Operation::Remove && attribute.name == kind.name_attribute() {
        return Err(invalid("mutability", format!("`{}` is required, so it cannot be removed.", attribute.name)));
    }
    let value = if operation == Operation::Remove { &Value::Null } else { value };
    let part = path.sub_attribute.map(|name| json!({ name: value }));
    let value = part.as_ref().unwrap_or(value);
    let current = resource.attributes.get(attribute.name).cloned().unwrap_or_default();
    let new = match attribute.shape {
        Shape::List(parts) if path.selector.is_some() || part.is_some() => {
            edit_elements(parts, current, path.selector.as_ref(), value)?
        }
        Shape::List(parts) if operation == Operation::Add => append(parts, current, value)?,
        Shape::List(parts) => append(parts, Value::Null, value)?,
        Shape::Object(parts) => merge(parts, current, value)?,
        _ => scalar(attribute, value)?,
    };
    set(&mut resource.attributes, attribute.name, new);
    Ok(())
}

/// Sets a member of an object, or removes it if `value` is null or empty.
fn set(object: &mut Map<String, Value>, name: &str, value: Value) {
    if value.is_null() || value == json!([]) || value == json!({}) {
        object.remove(name);
    } else {
        object.insert(name.to_owned(), value);
    }
}

fn scalar(attribute: Attribute, value: &Value) -> Result<Value, StoreError> {
    match (attribute.shape, value) {
        (_, Value::Null) | (Shape::Boolean, Value::Bool(_)) => Some(value.clone()),
        // Entra ID sends "True" and "False".
        (Shape::Boolean, Value::String(text)) => text.to_ascii_lowercase().parse().ok().map(Value::Bool),
        (Shape::Text, Value::String(text)) if text.chars().count() <= TEXT_CHARS_MAX => Some(value.clone()),
        _ => None,
    }
    .ok_or_else(|| invalid_value(attribute.name))
}

/// Returns the object `current` with the sub-attributes in `changes`, or null if `changes` is null.
fn merge(parts: &[Attribute], current: Value, changes: &Value) -> Result<Value, StoreError> {
    if changes.is_null() {
        return Ok(Value::Null);
    }
    let mut object = if let Value::Object(object) = current { object } else { Map::new() };
    for (name, value) in changes.as_object().ok_or_else(|| invalid_value("value"))? {
        if let Some(part) = schema::find(parts, name) {
            set(&mut object, part.name, scalar(part, value)?);
        }
    }
    Ok(object.into())
}

/// Returns the elements of a list, treating null as no elements and any other value as one.
fn elements(value: &Value) -> &[Value] {
    match value {
        Value::Array(elements) => elements,
        Value::Null => &[],
        element => std::slice::from_ref(element),
    }
}

fn append(parts: &[Attribute], current: Value, added: &Value) -> Result<Value, StoreError> {
    let mut list = if let Value::Array(list) = current { list } else { Vec::new() };
    for element in elements(added) {
        let element = merge(parts, Value::Null, element)?;
        if element.as_object().is_some_and(|element| !element.is_empty()) && !list.contains(&element) {
            list.push(element);
        }
        if list.len() > LIST_MAX {
            return Err(invalid("invalidValue", format!("A list can have at most {LIST_MAX} elements.")));
        }
    }
    Ok(list.into())
}

/// Changes the selected elements of a list. If there are none, adds an element, which is what Entra ID expects.
fn edit_elements(
    parts: &[Attribute],
    current: Value,
    selector: Option<&Selector<'_>>,
    changes: &Value,
) -> Result<Value, StoreError> {
    let is_selected = |element: &Value| {
        selector.is_none_or(|selector| match field(element, selector.attribute) {
            Value::String(text) => text.eq_ignore_ascii_case(&selector.value),
            other => other.as_bool().is_some_and(|flag| selector.value.parse() == Ok(flag)),
        })
    };
    let mut list = if let Value::Array(list) = current { list } else { Vec::new() };
    let sets_value = changes.as_object().is_some_and(|changes| changes.values().any(|value| !value.is_null()));
    if sets_value && !list.iter().any(is_selected) {
        let seed = selector.map_or_else(|| json!({}), |selector| json!({ selector.attribute: selector.value }));
        list.push(merge(parts, Value::Null, &seed)?);
    }
    for element in list.iter_mut().filter(|element| is_selected(element)) {
        *element = merge(parts, element.take(), changes)?;
    }
    append(parts, Value::Null, &list.into())
}

fn edit_members(
    group: &mut ScimResource,
    operation: Operation,
    path: &Path<'_>,
    value: &Value,
) -> Result<(), StoreError> {
    let listed = match &path.selector {
        _ if path.sub_attribute.is_some() => return Err(invalid_path()),
        Some(selector) if operation == Operation::Remove && selector.attribute.eq_ignore_ascii_case("value") => {
            vec![selector.value.as_str()]
        }
        Some(_) => return Err(invalid_path()),
        None => {
            let ids = elements(value).iter().map(|member| field(member, "value").as_str());
            ids.collect::<Option<_>>().ok_or_else(|| invalid_value("members"))?
        }
    };
    // Entra ID lists the members to remove in `value`, so only a removal without a value empties the group.
    let removes_all = operation == Operation::Remove && path.selector.is_none() && value.is_null();
    if removes_all || operation == Operation::Replace {
        group.members.clear();
    }
    for id in listed.into_iter().filter_map(parse_id) {
        if operation == Operation::Remove {
            group.members.remove(&id);
        } else {
            group.members.insert(id);
        }
    }
    Ok(())
}
