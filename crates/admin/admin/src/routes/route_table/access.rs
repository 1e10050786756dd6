//! The routes for API keys, users, teams and limit profiles.

use crate::routes::owners::{Teams, Users};
use crate::routes::route::{Kind, Route, route};
use crate::routes::{keys, owners, profiles};
use axum::routing::{delete, get, patch, post, put};

pub(super) fn routes() -> Vec<Route> {
    use Kind::{Flag, Objects, Text, Texts, Whole};
    const KEY_FIELDS: [(&str, Kind); 16] = [
        ("allowed_ips", Texts),
        ("name", Text),
        ("people_by", Text),
        ("people_profile", Text),
        ("tier", Text),
        ("priority", Whole),
        ("priority_ceiling", Whole),
        ("user", Text),
        ("team", Text),
        ("scopes", Texts),
        ("models", Texts),
        ("tag", Text),
        ("expires_in_s", Whole),
        ("expires_on", Text),
        ("profile", Text),
        ("suspended", Flag),
    ];
    const USER_FIELDS: [(&str, Kind); 7] = [
        ("name", Text),
        ("email", Text),
        ("role", Text),
        ("team", Text),
        ("tag", Text),
        ("profile", Text),
        ("suspended", Flag),
    ];
    const TEAM_FIELDS: [(&str, Kind); 10] = [
        ("allowed_ips", Texts),
        ("name", Text),
        ("tag", Text),
        ("profile", Text),
        ("suspended", Flag),
        ("member_profile", Text),
        ("member_models", Texts),
        ("member_priority", Whole),
        ("member_keys", Whole),
        ("regions", Texts),
    ];
    let version = ("version", Whole);
    let keep = ("keep", Flag);
    vec![
        route("get", "/keys", "List API keys", get(keys::list)).for_lead().query(&[
            ("revoked", Flag),
            ("after", Text),
            ("find", Text),
            ("used", Flag),
        ]),
        route("post", "/keys", "Create an API key (the secret is returned only once)", post(keys::create))
            .for_lead()
            .body(&KEY_FIELDS)
            .limits()
            .self_audited(),
        route("get", "/keys/{key}", "Get an API key", get(keys::show)).for_lead(),
        route("patch", "/keys/{key}", "Update an API key", patch(keys::update))
            .for_lead()
            .body(&[&KEY_FIELDS[..], &[version, keep]].concat())
            .limits()
            .self_audited(),
        route("delete", "/keys/{key}", "Permanently revoke an API key", delete(keys::revoke)).for_lead().self_audited(),
        route(
            "post",
            "/keys/{key}/rotate",
            "Rotate an API key (the old secret stays valid for a grace period)",
            post(keys::rotate),
        )
        .for_lead()
        .body(&[("overlap_s", Whole)])
        .self_audited(),
        route("get", "/users", "List users", get(owners::list::<Users>)).for_lead().query(&[
            ("after", Text),
            ("find", Text),
            ("used", Flag),
        ]),
        route("post", "/users", "Create a user", post(owners::create::<Users>))
            .for_lead()
            .body(&USER_FIELDS)
            .limits()
            .self_audited(),
        route("put", "/users", "Create multiple users in one transaction", put(owners::import_users))
            .body(&[("users", Objects), ("dry_run", Flag)])
            .self_audited(),
        route("get", "/users/{user}", "Get a user", get(owners::show::<Users>)).for_lead(),
        route("patch", "/users/{user}", "Update a user", patch(owners::update::<Users>))
            .for_lead()
            .body(&[&USER_FIELDS[..], &[version, keep]].concat())
            .limits()
            .self_audited(),
        route(
            "delete",
            "/users/{user}",
            "Permanently delete a user and revoke their API keys",
            delete(owners::remove::<Users>),
        )
        .for_lead()
        .self_audited(),
        route(
            "get",
            "/users/{user}/keys",
            "List the API keys that deleting a user would revoke or keep",
            get(owners::list_keys),
        )
        .for_lead(),
        route(
            "post",
            "/users/{user}/forget",
            "Delete a user and erase their name from all records",
            post(owners::erase),
        )
        .root_only()
        .self_audited(),
        route(
            "post",
            "/users/{user}/unlink",
            "Unlink a user from their identity provider account",
            post(owners::unlink),
        )
        .root_only()
        .self_audited(),
        route("get", "/teams", "List teams", get(owners::list::<Teams>)).for_lead_and_finance().query(&[
            ("after", Text),
            ("find", Text),
            ("used", Flag),
        ]),
        route("post", "/teams", "Create a team", post(owners::create::<Teams>))
            .body(&TEAM_FIELDS)
            .limits()
            .self_audited(),
        route("get", "/teams/{team}", "Get a team", get(owners::show::<Teams>)).for_lead_and_finance(),
        route("patch", "/teams/{team}", "Update a team", patch(owners::update::<Teams>))
            .body(&[&TEAM_FIELDS[..], &[version, keep]].concat())
            .limits()
            .self_audited(),
        route(
            "delete",
            "/teams/{team}",
            "Permanently delete a team and revoke its API keys",
            delete(owners::remove::<Teams>),
        )
        .root_only()
        .self_audited(),
        route(
            "put",
            "/people",
            "Sync users, teams and API keys from a spreadsheet or another gateway",
            put(owners::sync),
        )
        .body(&[
            ("from", Text),
            ("teams", Objects),
            ("users", Objects),
            ("keys", Objects),
            ("suspend_missing", Flag),
            ("dry_run", Flag),
        ])
        .self_audited(),
        route(
            "get",
            "/profiles",
            "List limit profiles and how many keys, users and teams use each",
            get(profiles::list),
        )
        .for_lead(),
        route("put", "/profiles/{profile}", "Create or update a limit profile", put(profiles::set))
            .body(&[("allowed_ips", Texts)])
            .limits()
            .self_audited(),
        route("delete", "/profiles/{profile}", "Delete an unused limit profile", delete(profiles::remove))
            .self_audited(),
        route("get", "/audit", "List audit log entries, newest first", get(owners::audit)).query(&[("before", Whole)]),
    ]
}
