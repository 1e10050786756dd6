//! The attributes that the gateway stores, and the discovery documents that describe them (RFC 7643).

use percent_encoding::percent_decode_str;
use serde_json::{Value, json};
use store::identity::ScimKind;

pub(super) const KINDS: [ScimKind; 2] = [ScimKind::User, ScimKind::Group];

/// The maximum and the default number of resources on a page.
pub(super) const PAGE_MAX: u64 = 100;

#[derive(Clone, Copy)]
pub(super) struct Attribute {
    pub(super) name: &'static str,
    pub(super) shape: Shape,
}

#[derive(Clone, Copy)]
pub(super) enum Shape {
    Text,
    Boolean,
    /// The URL of a user.
    Reference,
    Object(&'static [Attribute]),
    List(&'static [Attribute]),
}

const fn text(name: &'static str) -> Attribute {
    Attribute { name, shape: Shape::Text }
}

const EMAIL: &[Attribute] = &[text("value"), text("type"), Attribute { name: "primary", shape: Shape::Boolean }];
const NAME: &[Attribute] = &[text("formatted"), text("givenName"), text("familyName")];
const MEMBER: &[Attribute] = &[text("value"), Attribute { name: "$ref", shape: Shape::Reference }];
const USER: &[Attribute] = &[
    text("externalId"),
    text("userName"),
    text("displayName"),
    Attribute { name: "name", shape: Shape::Object(NAME) },
    Attribute { name: "emails", shape: Shape::List(EMAIL) },
    Attribute { name: "active", shape: Shape::Boolean },
];
const GROUP: &[Attribute] =
    &[text("externalId"), text("displayName"), Attribute { name: "members", shape: Shape::List(MEMBER) }];

pub(super) fn attributes(kind: ScimKind) -> &'static [Attribute] {
    match kind {
        ScimKind::User => USER,
        ScimKind::Group => GROUP,
    }
}

/// Returns the attribute with this name, in any case.
pub(super) fn find(attributes: &[Attribute], name: &str) -> Option<Attribute> {
    attributes.iter().copied().find(|attribute| attribute.name.eq_ignore_ascii_case(name))
}

/// Returns the ID of a core schema, such as `User`.
pub(super) fn urn(name: &str) -> String {
    format!("urn:ietf:params:scim:schemas:core:2.0:{name}")
}

pub(super) fn list_response(resources: Vec<Value>, total: u64, start_index: u64) -> Value {
    let mut response = json!({
        "schemas": ["urn:ietf:params:scim:api:messages:2.0:ListResponse"],
        "totalResults": total,
        "startIndex": start_index,
        "itemsPerPage": resources.len(),
    });
    response["Resources"] = resources.into();
    response
}

/// Returns the discovery document at `/collection` or `/collection/id`, if there is one.
pub(super) fn discovery_document(collection: &str, id: Option<&str>, base_url: &str) -> Option<Value> {
    let documents = match collection {
        "ServiceProviderConfig" if id.is_none() => return Some(service_provider_config(base_url)),
        "ResourceTypes" => KINDS.map(|kind| resource_type(kind, base_url)),
        "Schemas" => KINDS.map(|kind| schema(kind, base_url)),
        _ => return None,
    };
    match id.map(|id| percent_decode_str(id).decode_utf8_lossy()) {
        Some(id) => documents.into_iter().find(|document| document["id"] == *id),
        None => Some(list_response(documents.into(), KINDS.len() as u64, 1)),
    }
}

fn service_provider_config(base_url: &str) -> Value {
    json!({
        "schemas": [urn("ServiceProviderConfig")],
        "patch": { "supported": true },
        "bulk": { "supported": false, "maxOperations": 0, "maxPayloadSize": 0 },
        "filter": { "supported": true, "maxResults": PAGE_MAX },
        "changePassword": { "supported": false },
        "sort": { "supported": false },
        "etag": { "supported": false },
        "authenticationSchemes": [
            { "type": "oauthbearertoken", "name": "Bearer token", "description": "The issuer's `scim_token`" },
        ],
        "meta": { "resourceType": "ServiceProviderConfig", "location": format!("{base_url}/ServiceProviderConfig") },
    })
}

fn resource_type(kind: ScimKind, base_url: &str) -> Value {
    let name = kind.as_str();
    json!({
        "schemas": [urn("ResourceType")],
        "id": name,
        "name": name,
        "endpoint": format!("/{name}s"),
        "schema": urn(name),
        "meta": { "resourceType": "ResourceType", "location": format!("{base_url}/ResourceTypes/{name}") },
    })
}

fn schema(kind: ScimKind, base_url: &str) -> Value {
    let id = urn(kind.as_str());
    // `externalId` is common to all resources, so no schema lists it.
    let own = attributes(kind).iter().filter(|attribute| attribute.name != "externalId");
    json!({
        "schemas": [urn("Schema")],
        "id": id,
        "name": kind.as_str(),
        "attributes": own.map(|attribute| describe(kind, attribute)).collect::<Value>(),
        "meta": { "resourceType": "Schema", "location": format!("{base_url}/Schemas/{id}") },
    })
}

fn describe(kind: ScimKind, attribute: &Attribute) -> Value {
    let is_name = attribute.name == kind.name_attribute();
    let mut description = json!({
        "name": attribute.name,
        "multiValued": matches!(attribute.shape, Shape::List(_)),
        "required": is_name,
        "caseExact": false,
        "mutability": "readWrite",
        "returned": "default",
        "uniqueness": if is_name { "server" } else { "none" },
    });
    let type_name = match attribute.shape {
        Shape::Text => "string",
        Shape::Boolean => "boolean",
        Shape::Reference => {
            description["referenceTypes"] = json!(["User"]);
            "reference"
        }
        Shape::Object(parts) | Shape::List(parts) => {
            description["subAttributes"] = parts.iter().map(|part| describe(kind, part)).collect();
            "complex"
        }
    };
    description["type"] = type_name.into();
    description
}
