//! The request forms that Okta and Microsoft Entra ID document, and requests that are invalid.
//!
//! Sources: developer.okta.com, "Okta and SCIM Version 2.0", and learn.microsoft.com, the Entra ID articles
//! `use-scim-to-provision-users-and-groups` and `application-provisioning-config-problem-scim-compatibility`.

use super::{id, members, patch_body, person, start};
use serde_json::{Value, json};

const ENTERPRISE: &str = "urn:ietf:params:scim:schemas:extension:enterprise:2.0:User";

fn member_ids(group: &Value) -> Vec<&str> {
    group["members"].as_array().unwrap().iter().map(|member| member["value"].as_str().unwrap()).collect()
}

#[tokio::test]
async fn okta_provisions_users() {
    let (company, okta) = start().await;
    assert!(okta.find("/Users", r#"userName eq "ann@example.com""#).await.is_empty());
    let mut body = json!({
        "schemas": ["urn:ietf:params:scim:schemas:core:2.0:User"],
        "userName": "ann@example.com", "externalId": "00u1", "displayName": "ann", "active": true,
        "name": { "givenName": "Ann", "middleName": "B", "familyName": "Lee" },
        "emails": [{ "primary": true, "value": "ann@example.com", "type": "work" }],
        "locale": "en-US", "groups": [], "password": "not-stored",
    });
    let ann = okta.create("/Users", body.clone()).await;
    assert_eq!(okta.find("/Users", r#"userName eq "Ann@Example.com""#).await, [ann.as_str()]);
    let is_suspended = async || !company.root.get("~/users/ann").await["suspended_at"].is_null();

    let inactive = okta.patch(&ann, json!([{ "op": "replace", "value": { "active": false } }])).await;
    assert!(inactive["active"] == false && is_suspended().await && inactive.get("password").is_none());
    // Apps from the integration wizard use PUT instead.
    body["id"] = id(&ann).into();
    for is_active in [true, false] {
        body["active"] = is_active.into();
        okta.expect(200, &format!("PUT {ann}"), body.clone()).await;
        assert_eq!(is_suspended().await, !is_active);
    }
    body.as_object_mut().unwrap().remove("active");
    okta.expect(200, &format!("PUT {ann}"), body).await;
    assert!(is_suspended().await);

    let bob = okta.create("/Users", person("bob")).await;
    for (start_index, user) in [(1, &ann), (2, &bob)] {
        let page = okta.expect(200, &format!("GET /Users?startIndex={start_index}&count=1"), Value::Null).await;
        assert!(page["totalResults"] == 2 && page["itemsPerPage"] == 1 && page["Resources"][0]["id"] == id(user));
    }
}

#[tokio::test]
async fn okta_can_omit_the_external_id() {
    let (company, okta) = start().await;
    let ann = okta.create("/Users", person("ann")).await;
    okta.create_group("platform", &[&ann]).await;
    let update = json!({
        "id": id(&ann), "userName": "ann@example.com", "active": true, "groups": [], "meta": { "resourceType": "User" },
        "name": { "givenName": "Anna", "middleName": "", "familyName": "Lee" },
        "emails": [{ "primary": true, "value": "ann@example.com", "type": "work", "display": "ann@example.com" }],
    });
    let updated = okta.expect(200, &format!("PUT {ann}"), update).await;
    assert!(updated["externalId"] == "id-ann" && updated["name"]["givenName"] == "Anna");
    assert_eq!(company.root.get("~/users/ann").await["role"], "gateway_admin");
    assert_eq!(okta.patch(&ann, json!([{ "op": "replace", "value": { "password": "not-stored" } }])).await, updated);

    let bob = okta.create("/Users", json!({ "userName": "bob@example.com", "active": true })).await;
    let session = company.sign_in("bob", &[]).await;
    okta.set_active(&bob, false).await;
    assert_eq!(session.chat("small", &[]).await, 401);
    let lookup = "GET /Users?filter=userName%20eq%20%22bob%40example.com%22&startIndex=1&count=100";
    assert_eq!(okta.expect(200, lookup, Value::Null).await["Resources"][0]["active"], false);
}

#[tokio::test]
async fn okta_pushes_groups() {
    let (_company, okta) = start().await;
    let ann = okta.create("/Users", person("ann")).await;
    let bob = okta.create("/Users", person("bob")).await;
    let group = okta.create_group("Sales", &[&ann]).await;
    let renamed = json!([{ "op": "replace", "value": { "id": id(&group), "displayName": "Support" } }]);
    assert_eq!(member_ids(&okta.patch(&group, renamed).await), [id(&ann)]);
    assert_eq!(okta.find("/Groups", r#"displayName eq "Support""#).await, [group.as_str()]);
    let swap = json!([
        { "op": "remove", "path": format!(r#"members[value eq "{}"]"#, id(&ann)) },
        { "op": "add", "path": "members", "value": [{ "value": id(&bob), "display": "bob@example.com" }] },
    ]);
    assert_eq!(member_ids(&okta.patch(&group, swap).await), [id(&bob)]);
    let push = json!([{ "op": "replace", "path": "members", "value": members(&[&ann]) }]);
    assert_eq!(member_ids(&okta.patch(&group, push).await), [id(&ann)]);
    let whole = json!({ "displayName": "Support", "members": members(&[&bob]) });
    assert_eq!(member_ids(&okta.expect(200, &format!("PUT {group}"), whole).await), [id(&bob)]);
    let empty = okta.create_group("Legal", &[]).await;
    let page = okta.expect(200, "GET /Groups?startIndex=2&count=100", Value::Null).await;
    assert!(page["totalResults"] == 2 && page["startIndex"] == 2 && page["Resources"][0]["id"] == id(&empty));
    okta.expect(204, &format!("DELETE {group}"), Value::Null).await;
    okta.expect(404, &format!("GET {group}"), Value::Null).await;
}

#[tokio::test]
async fn entra_provisions_users() {
    let (company, entra) = start().await;
    let body = json!({
        "schemas": ["urn:ietf:params:scim:schemas:core:2.0:User", ENTERPRISE],
        "externalId": "0a21f0f2", "userName": "Ann_Lee", "displayName": "ann", "active": true, "roles": [],
        "meta": { "resourceType": "User" }, "name": { "formatted": "Ann Lee", "familyName": "Lee", "givenName": "Ann" },
        ENTERPRISE: { "department": "Sales" },
    });
    let ann = entra.create("/Users", body).await;
    let operations = json!([
        { "op": "Add", "path": "emails[type eq \"work\"].value", "value": "Old@example.com" },
        { "op": "Replace", "path": "emails[type eq \"work\"].value", "value": "Ann@example.com" },
        { "op": "Replace", "path": "name.familyName", "value": "Ray" },
        { "op": "Add", "path": format!("{ENTERPRISE}:manager"), "value": [{ "value": "17" }] },
        { "op": "Add", "path": "phoneNumbers[type eq \"work\"].value", "value": "555" },
        { "op": "Replace", "path": "active", "value": "False" },
    ]);
    let changed = entra.patch(&ann, operations).await;
    assert_eq!(changed["emails"], json!([{ "type": "work", "value": "Ann@example.com" }]));
    assert_eq!(changed["name"], json!({ "formatted": "Ann Lee", "familyName": "Ray", "givenName": "Ann" }));
    assert!(changed["active"] == false && changed["userName"] == "Ann_Lee");
    assert!(company.root.get("~/users/ann@example.com").await["suspended_at"].is_string());
    for filter in [
        r#"emails[type eq "work"].value eq "ann@example.com""#,
        r#"externalId eq "0a21f0f2" and userName eq "ann_lee""#,
        "externalId eq 0a21f0f2",
    ] {
        assert_eq!(entra.find("/Users", filter).await, [ann.as_str()], "{filter}");
    }

    let dotted = json!([{ "op": "replace", "value": { "name.givenName": "Anna", "active": true } }]);
    let changed = entra.patch(&format!("{ann}?aadOptscim062020"), dotted).await;
    assert!(changed["name"]["givenName"] == "Anna" && changed["name"]["familyName"] == "Ray");
    assert!(company.root.get("~/users/ann").await["suspended_at"].is_null());
    let operations = json!([
        { "op": "Replace", "path": "userName", "value": "Anna_Ray" },
        { "op": "Replace", "path": "externalId", "value": "id-ann" },
        { "op": "Add", "path": "nickName", "value": "Annie" },
        { "op": "replace", "value": { "displayName": "Anna Ray", (format!("{ENTERPRISE}:employeeNumber")): "42" } },
        { "op": "Replace", "path": "active", "value": false },
    ]);
    let changed = entra.patch(&ann, operations).await;
    assert!(changed["userName"] == "Anna_Ray" && changed["externalId"] == "id-ann");
    assert!(changed["displayName"] == "Anna Ray" && changed["active"] == false);
    assert_eq!(entra.expect(200, &format!("GET {ann}"), Value::Null).await, changed);
    entra.expect(204, &format!("DELETE {ann}"), Value::Null).await;
    entra.expect(404, &format!("GET {ann}"), Value::Null).await;
}

#[tokio::test]
async fn entra_discovers_schemas_and_provisions_groups() {
    let (_company, entra) = start().await;
    assert_eq!(entra.expect(200, "GET /Schemas", Value::Null).await["totalResults"], 2);
    let ann = entra.create("/Users", person("ann")).await;
    let vendor_schema = "http://schemas.microsoft.com/2006/11/ResourceManagement/ADSCIM/2.0/Group";
    let body = json!({
        "schemas": ["urn:ietf:params:scim:schemas:core:2.0:Group", vendor_schema],
        "displayName": "Sales", "externalId": "object-id-3", "meta": { "resourceType": "Group" },
    });
    let group = entra.create("/Groups", body).await;
    let operations = json!([
        { "op": "Add", "path": "members", "value": [{ "$ref": null, "value": id(&ann) }] },
        { "op": "Replace", "path": "displayName", "value": "Support" },
    ]);
    assert_eq!(member_ids(&entra.patch(&group, operations).await), [id(&ann)]);
    let lookup = "GET /Groups?excludedAttributes=members&filter=displayName+eq+%22Support%22";
    let list = entra.expect(200, lookup, Value::Null).await;
    assert!(list["Resources"][0]["id"] == id(&group) && list["Resources"][0].get("members").is_none());
}

#[tokio::test]
async fn entra_removes_only_the_members_that_it_lists() {
    let (_company, entra) = start().await;
    let ann = entra.create("/Users", person("ann")).await;
    let bob = entra.create("/Users", person("bob")).await;
    let group = entra.create("/Groups", json!({ "displayName": "Sales", "externalId": "8aa1" })).await;
    entra.expect(409, "POST /Groups", json!({ "displayName": "sales" })).await;
    entra.patch(&group, json!([{ "op": "Add", "path": "members", "value": members(&[&ann, &bob]) }])).await;
    for listed in [json!([{ "$ref": null, "value": id(&ann) }]), json!([])] {
        let rest = entra.patch(&group, json!([{ "op": "Remove", "path": "members", "value": listed }])).await;
        assert_eq!(member_ids(&rest), [id(&bob)]);
    }
    for (user, count) in [(&ann, 0), (&bob, 1)] {
        let filter = format!(r#"id eq "{}" and members[value eq "{}"]"#, id(&group), id(user));
        assert_eq!(entra.find("/Groups", &filter).await.len(), count);
    }
    let brief = entra.expect(200, &format!("GET {group}?excludedAttributes=members"), Value::Null).await;
    assert!(brief["displayName"] == "Sales" && brief.get("members").is_none());
}

#[tokio::test]
async fn an_invalid_request_gets_a_scim_error_and_changes_nothing() {
    let (_company, directory) = start().await;
    let ann = directory.create("/Users", person("ann")).await;
    for (operation, scim_type) in [
        (json!({ "op": "move" }), "invalidSyntax"),
        (json!({ "op": "remove" }), "noTarget"),
        (json!({ "op": "replace", "path": "active" }), "invalidValue"),
        (json!({ "op": "remove", "path": "userName" }), "mutability"),
        (json!({ "op": "replace", "path": "active", "value": "no" }), "invalidValue"),
        (json!({ "op": "replace", "path": "displayName", "value": "x".repeat(513) }), "invalidValue"),
        (json!({ "op": "replace", "path": "emails[type", "value": "x" }), "invalidPath"),
    ] {
        let body = patch_body(&json!([{ "op": "replace", "path": "displayName", "value": "changed" }, operation]));
        assert_eq!(directory.expect(400, &format!("PATCH {ann}"), body).await["scimType"], scim_type);
    }
    assert_eq!(directory.expect(200, &format!("GET {ann}"), Value::Null).await["displayName"], "ann");
    let by_manager = format!(r#"id eq "{}" and manager eq "7""#, id(&ann));
    assert!(directory.find("/Users", &by_manager).await.is_empty());
    for filter in ["title+pr".to_owned(), format!("userName+eq+{}", "x".repeat(2_000))] {
        let error = directory.expect(400, &format!("GET /Users?filter={filter}"), Value::Null).await;
        assert!(error["scimType"] == "invalidFilter" && error["status"] == "400");
    }
    directory.expect(400, "POST /Users", json!({ "displayName": "nameless" })).await;
    let oversized = json!({ "userName": "x".repeat(4 << 20) });
    assert_eq!(directory.0.send("POST /scim/v2/Users", &oversized, &[]).await.status, 413);
    directory.expect(501, "POST /Bulk", json!({})).await;
}
