//! Handles `/console/suggestions`, which returns the names that a filter offers as the user types.

use crate::Console;
use crate::admin::{Admin, ConsoleError};
use crate::view::View;
use admin_api::access::keys::{self, ListKeysQuery};
use admin_api::access::owners::ListOwnersQuery;
use admin_api::access::{teams, users};
use admin_api::models::definitions;
use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use futures_util::future::join_all;
use http::StatusCode;
use http::header::CONTENT_TYPE;
use serde_json::Value;

/// The maximum number of names of each type.
const NAMES_MAX: usize = 20;

/// Returns a JSON array of the names of type `kind` that contain `find`. The type `scope` combines the other types.
pub(crate) async fn serve(State(console): State<Console>, request: Request) -> Response {
    let Some((admin, account)) = console.admin(&request) else { return StatusCode::UNAUTHORIZED.into_response() };
    let view = View::new(admin, account, request.uri(), console.calendar.clone());
    let text = view.param("find").unwrap_or_default();
    let names = match view.param("kind").unwrap_or_default() {
        "scope" => find_scopes(&view.admin, text).await,
        kind => find_names(&view.admin, kind, text).await,
    };
    match names {
        Ok(names) => ([(CONTENT_TYPE, "application/json")], Value::from(names).to_string()).into_response(),
        Err(error) => error.into_response(),
    }
}

async fn find_scopes(admin: &Admin, text: &str) -> Result<Vec<String>, ConsoleError> {
    let scopes = async |kind: &str| {
        let prefix = if kind == "model" { String::new() } else { format!("{kind}:") };
        let names = find_names(admin, kind, text.strip_prefix(&prefix).unwrap_or(text)).await?;
        Ok(names.into_iter().map(|name| format!("{prefix}{name}")).collect::<Vec<_>>())
    };
    let lists = join_all([scopes("model"), scopes("team"), scopes("key"), scopes("user")]).await;
    Ok(lists.into_iter().collect::<Result<Vec<_>, ConsoleError>>()?.concat())
}

/// Returns the first names of type `kind` that contain `text`.
async fn find_names(admin: &Admin, kind: &str, text: &str) -> Result<Vec<String>, ConsoleError> {
    let mut names = first_names(admin, kind, text, Some(NAMES_MAX as u64)).await?;
    names.truncate(NAMES_MAX);
    Ok(names)
}

/// Returns one page of the names of the keys, teams, users or models that contain `text`, in alphabetical order.
pub(crate) async fn list_names(admin: &Admin, kind: &str, text: &str) -> Result<Vec<String>, ConsoleError> {
    first_names(admin, kind, text, None).await
}

async fn first_names(admin: &Admin, kind: &str, text: &str, limit: Option<u64>) -> Result<Vec<String>, ConsoleError> {
    let find = (!text.is_empty()).then(|| text.to_owned());
    let sort = Some("name".to_owned());
    let owners = ListOwnersQuery { find: find.clone(), sort: sort.clone(), limit, ..Default::default() };
    let mut names: Vec<String> = match kind {
        "key" => {
            let query = ListKeysQuery { find, sort, limit, ..Default::default() };
            let list = admin.call(keys::LIST.with_query(&query)).await?;
            list.keys.into_iter().map(|key| key.name).collect()
        }
        "team" => admin.call(teams::LIST.with_query(&owners)).await?.teams.into_iter().map(|team| team.name).collect(),
        "user" => admin.call(users::LIST.with_query(&owners)).await?.users.into_iter().map(|user| user.name).collect(),
        "model" => {
            let text = text.to_lowercase();
            let models = admin.call(definitions::LIST.request()).await?.models.into_iter();
            models.map(|model| model.summary.name).filter(|name| name.to_lowercase().contains(&text)).collect()
        }
        _ => return Err(ConsoleError::invalid("`kind` must be key, team, user, model or scope.".to_owned())),
    };
    names.sort_unstable();
    Ok(names)
}
