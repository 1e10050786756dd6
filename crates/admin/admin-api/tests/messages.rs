//! Tests of how requests are built and responses are parsed.

use admin_api::{Endpoint, ErrorDetail, NoBody, NoQuery, Patch, Response, Tag};
use serde::Serialize;
use serde_json::{Value, json};

const TAG: Tag = Tag { name: "Test", description: "" };

#[derive(Serialize)]
struct Fields {
    find: Option<String>,
    limit: Option<u64>,
    #[serde(skip_serializing_if = "Patch::is_keep")]
    team: Patch<String>,
    #[serde(skip_serializing_if = "Patch::is_keep")]
    user: Patch<String>,
}

#[test]
fn a_request_contains_its_parameter_query_and_body() {
    let endpoint = Endpoint::<Fields, Fields, ()>::new("put", "/pools/{*model}/x", TAG, "id", "");
    let fields = Fields { find: Some("a b".to_owned()), limit: Some(3), team: Patch::Clear, user: Patch::Keep };
    let request = endpoint.with_query_and_body(&fields, &fields).at("org/model");
    assert_eq!(request.segments(), ["pools", "org/model", "x"]);
    assert_eq!(request.query, [("find".to_owned(), "a b".to_owned()), ("limit".to_owned(), "3".to_owned())]);
    assert_eq!(Value::from(request.body.unwrap()), json!({ "find": "a b", "limit": 3, "team": null }));
}

#[test]
fn a_get_request_has_no_body() {
    assert_eq!(Endpoint::<NoQuery, NoBody, ()>::new("get", "/keys", TAG, "id", "").request().body, None);
}

#[test]
fn a_response_from_another_release_is_parsed_and_printed_unchanged() {
    let json = json!({ "code": "invalid", "added_later": 1 });
    let response = Response::<ErrorDetail>::try_from(json.clone()).unwrap();
    assert_eq!((response.code.as_str(), response.message.as_str()), ("invalid", ""));
    assert_eq!(serde_json::to_value(response).unwrap(), json);
}
