//! `GET /users/{id}/keys`: whose requests go before those of buyers at a supplier. Where one company runs the marketplace and the gateways, it
//! reads tier and priority of their keys there, and keeps nothing of it.

use crate::app::{Caller, Market};
use crate::refusal::{Refusal, answer, not_found, refused};
use axum::extract::{Path, State};
use axum::response::Response;
use http::header::AUTHORIZATION;
use http::{HeaderMap, HeaderValue, StatusCode};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::time::Duration;
use store::config::Secret;
use store::db::sql::sql;

const WITHIN: Duration = Duration::from_secs(10);

/// Keys of one gateway; so many pages of a hundred are read.
const PAGES_MAX: usize = 100;

/// A gateway of the same company.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Gateway {
    /// The mail address of its account here.
    pub account: String,
    /// Where it is.
    pub url: String,
    /// A key of an admin there.
    pub key: Secret,
}

/// What is shown of a key.
#[derive(Debug, Serialize, Deserialize)]
struct Metadata {
    name: String,
    tier: Value,
    priority: u64,
    #[serde(default)]
    team: Value,
}

pub(crate) async fn keys(
    State(market): State<Market>,
    headers: HeaderMap,
    Path(id): Path<String>,
) -> Result<Response, Refusal> {
    let is_allowed = match market.caller(&headers).await? {
        Caller::Admin => true,
        Caller::Account(account) => account.id == id,
    };
    if !is_allowed {
        return Err(refused(StatusCode::FORBIDDEN, "forbidden", "these are another account's"));
    }
    let text = "SELECT email FROM users WHERE id = $1 AND proven_us IS NOT NULL";
    let email = market.database.first(sql(text).bind(&*id)).await?.ok_or_else(|| not_found("the account"))?;
    let email = email.text("email")?;
    let gateway = market.config.gateways.iter().find(|gateway| gateway.account.eq_ignore_ascii_case(&email));
    let gateway = gateway.ok_or_else(|| not_found("a gateway of this account in `gateways` of the configuration"))?;
    let keys = market.keys_of(gateway).await.map_err(|cause| {
        let message = format!("the gateway at {} does not say it: {cause}", gateway.url);
        refused(StatusCode::BAD_GATEWAY, "no_answer", message)
    })?;
    Ok(answer(StatusCode::OK, &json!({ "id": id, "keys": keys })))
}

impl Market {
    async fn keys_of(&self, gateway: &Gateway) -> Result<Vec<Metadata>, String> {
        let key = gateway.key.fetch().await.map_err(|error| error.to_string())?;
        let bearer = HeaderValue::try_from(format!("Bearer {}", key.trim())).map_err(|error| error.to_string())?;
        let (mut keys, mut after) = (Vec::new(), String::new());
        for _ in 0..PAGES_MAX {
            let url = format!("{}/api/v1/admin/keys{after}", gateway.url.trim_end_matches('/'));
            let headers = HeaderMap::from_iter([(AUTHORIZATION, bearer.clone())]);
            let (status, body) = self.suppliers.get(&url, headers, WITHIN).await?;
            let mut said: Value = serde_json::from_slice(&body).unwrap_or_default();
            if !status.is_success() {
                return Err(format!("HTTP status {}", status.as_u16()));
            }
            let page = serde_json::from_value::<Vec<Metadata>>(said["keys"].take());
            keys.extend(page.map_err(|error| error.to_string())?);
            match said["next"].as_str() {
                Some(next) => after = format!("?after={next}"),
                None => break,
            }
        }
        Ok(keys)
    }
}
