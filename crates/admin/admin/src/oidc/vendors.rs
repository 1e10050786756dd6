//! Rules for identity providers whose tokens need more than OpenID Connect specifies.

use super::discovery::{self, DiscoveryCache};
use gateway_config::Issuer;
use reqwest::Url;
use serde_json::Value;

const GOOGLE: &str = "https://accounts.google.com";
const GITHUB_ACTIONS: &str = "https://token.actions.githubusercontent.com";
/// The claims of a GitHub Actions token that identify the repository's owner and that another organization cannot
/// imitate. Source: docs.github.com, "OpenID Connect reference".
const GITHUB_OWNER_CLAIMS: [&str; 7] =
    ["repository_owner", "repository_owner_id", "repository", "repository_id", "sub", "enterprise", "enterprise_id"];

pub(super) const GROUPS_OVERAGE: &str = "the user is in too many groups, so Entra ID omitted them from the token (groups overage). \
    Ask an admin to add `User.Read` to the issuer's `scopes` for sign-ins, or to emit only the groups assigned to the application";

pub(super) fn is_google(config: &Issuer) -> bool {
    config.issuer == GOOGLE
}

/// Returns whether the token belongs to a personal Google account that was registered with a company email address.
///
/// Google verified that address once, but the company does not manage the account. Source: developers.google.com,
/// "Verify the Google ID token on your server side".
pub(super) fn is_unmanaged_google_account(config: &Issuer, claims: &Value, email: &str) -> bool {
    let email = email.to_lowercase();
    let is_hosted = ["@gmail.com", ".gserviceaccount.com"].iter().any(|domain| email.ends_with(domain));
    is_google(config) && claims["hd"].is_null() && !is_hosted
}

/// Returns the user ID (`uid`) in an Okta access token, which equals the `sub` claim of the same user's ID tokens.
///
/// Returns `None` for a token that was issued to a service, because it has no `uid`. Source: developer.okta.com,
/// "OpenID Connect & OAuth 2.0", access token claims.
pub(super) fn okta_user_id(claims: &Value) -> Option<&str> {
    // Other providers can send a `uid` from a directory, which is not the `sub` of their ID tokens.
    let is_okta = claims["cid"].is_string() || claims["scp"].is_array();
    claims["uid"].as_str().filter(|uid| is_okta && !uid.is_empty())
}

/// Rejects a GitHub Actions token unless the configuration restricts the GitHub organization. All repositories on
/// github.com share one issuer and each workflow chooses its audience, so any organization could otherwise get a valid
/// token.
pub(super) fn check_github_owner(config: &Issuer, claims: &Value) -> Result<(), &'static str> {
    let is_owner_claim = |claim: &str| GITHUB_OWNER_CLAIMS.contains(&claim);
    let is_restricted = config.required_claims.keys().any(|claim| is_owner_claim(claim))
        || is_owner_claim(&config.team) && !config.teams.is_empty();
    if !is_restricted && !claims["repository_owner"].is_null() && config.issuer.trim_end_matches('/') == GITHUB_ACTIONS
    {
        return Err(
            "any GitHub organization can get a token from this issuer. Ask an admin to set `repository_owner_id` in the issuer's `required_claims`",
        );
    }
    Ok(())
}

/// Returns whether Microsoft Entra ID left the `groups` claim out of the token because the user has too many groups,
/// and the issuer's configuration needs that claim. Source: learn.microsoft.com, "ID token claims reference", groups
/// overage claim.
pub(super) fn has_groups_overage(config: &Issuer, claims: &Value) -> bool {
    let is_read = config.team == "groups" || config.role == "groups";
    let is_omitted = !claims["_claim_names"]["groups"].is_null() || claims["hasgroups"] == true;
    is_read && is_omitted && claims["groups"].is_null()
}

/// Fetches the signed-in user's group IDs from Microsoft Graph.
///
/// To protect the access token, it is sent only to the host of the `userinfo` endpoint, which is Graph. The address in
/// the token's `_claim_sources` is never used. Source: learn.microsoft.com, "directoryObject: getMemberObjects".
pub(super) async fn fetch_entra_groups(
    documents: &DiscoveryCache,
    userinfo_endpoint: &str,
    access_token: &str,
) -> Result<Value, String> {
    let url = Url::parse(userinfo_endpoint).and_then(|url| url.join("/v1.0/me/getMemberObjects"));
    let request = documents.http_client().post(url.map_err(|error| error.to_string())?).bearer_auth(access_token);
    let request = request.header("content-type", "application/json").body(r#"{"securityEnabledOnly":false}"#);
    let mut response = discovery::read_json_body(request.send().await).await?;
    Some(response["value"].take())
        .filter(Value::is_array)
        .ok_or_else(|| "the response contains no list of groups".to_owned())
}
