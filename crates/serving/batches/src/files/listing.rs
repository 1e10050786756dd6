//! Lists the caller's files with the pagination of each API.

use super::objects::file_object;
use super::{INPUT_PURPOSE, OUTPUT_PURPOSE, PROMPT_PURPOSES, is_for_prompts, parse_file_id};
use crate::api_request::{BatchApiRequest, json_reply, list_object, list_response};
use crate::context::{database_error, now};
use axum::body::Body;
use dialects::Family;
use engine::error::Error;
use http::Response;
use serde_json::{Value, json};
use std::cmp::Reverse;
use std::collections::BTreeSet;
use store::batches::{File, Id, Page};

/// The maximum number of IDs by which an Anthropic client can filter the list.
const IDS_MAX: usize = 100;

pub(crate) async fn list_files(request: &BatchApiRequest) -> Result<Response<Body>, Error> {
    match request.family {
        Family::Openai => list_for_openai(request).await,
        Family::Anthropic => list_for_anthropic(request).await,
        Family::Gemini => list_for_gemini(request).await,
    }
}

async fn list_for_openai(request: &BatchApiRequest) -> Result<Response<Body>, Error> {
    let page = Page {
        is_ascending: request.query_parameter("order") == Some("asc"),
        ..request.parse_page("after", parse_file_id, [10_000; 2])?
    };
    let mut purposes = [&PROMPT_PURPOSES[..], &[INPUT_PURPOSE, OUTPUT_PURPOSE]].concat();
    purposes.retain(|&purpose| request.query_parameter("purpose").is_none_or(|wanted| wanted == purpose));
    let found = if purposes.is_empty() { Vec::new() } else { load_page(request, &purposes, page).await? };
    Ok(list_response(describe(request, &found), page, false))
}

/// Current SDKs pass the cursor in `page`, and earlier ones in `after_id` or `before_id`.
async fn list_for_anthropic(request: &BatchApiRequest) -> Result<Response<Body>, Error> {
    if request.query_parameter("scope_id").is_some() {
        return Err(Error::invalid(
            "scope_id",
            "Files at this gateway have no scope. Remove the `scope_id` parameter.",
        ));
    }
    let cursor = ["before_id", "after_id"].into_iter().find(|name| request.query_parameter(name).is_some());
    let is_ascending = cursor == Some("before_id");
    let parse_cursor: fn(&str) -> Option<Id> = |text| parse_file_id(text.trim_start_matches("page_"));
    let page = Page { is_ascending, ..request.parse_page(cursor.unwrap_or("page"), parse_cursor, [20, 1_000])? };
    let (found, page) = match load_by_ids(request).await? {
        Some(found) => (found, Page { limit: u64::MAX, ..page }),
        None => (load_page(request, &PROMPT_PURPOSES, page).await?, page),
    };
    let mut list = list_object(describe(request, &found), page, is_ascending);
    let next = list["last_id"].as_str().filter(|_| list["has_more"] == true && !is_ascending);
    list["next_page"] = json!(next.map(|id| format!("page_{id}")));
    Ok(json_reply(&list))
}

/// Returns the caller's files among those in the `ids` parameter, newest first, or `None` without that parameter.
async fn load_by_ids(request: &BatchApiRequest) -> Result<Option<Vec<File>>, Error> {
    let pairs = base::query::pairs(request.head.uri.query().unwrap_or_default());
    let names: BTreeSet<String> =
        pairs.filter(|(name, _)| matches!(&**name, "ids" | "ids[]")).map(|(_, id)| id.into_owned()).collect();
    if names.len() > IDS_MAX {
        return Err(Error::invalid("ids", format!("`ids` can contain at most {IDS_MAX} IDs. Send fewer IDs.")));
    }
    let ids: Vec<Id> = names.iter().filter_map(|name| parse_file_id(name)).collect();
    if ids.is_empty() {
        return Ok((!names.is_empty()).then(Vec::new));
    }
    let mut found = request.shared.store.files_among(request.owner, &ids, now()).await.map_err(database_error)?;
    found.retain(is_for_prompts);
    found.sort_by_key(|file| Reverse(file.id));
    Ok(Some(found))
}

async fn list_for_gemini(request: &BatchApiRequest) -> Result<Response<Body>, Error> {
    let size = match request.query_parameter("pageSize").map(str::parse::<u64>) {
        None | Some(Ok(0)) => 10,
        Some(Ok(size)) => size.min(100),
        Some(Err(_)) => return Err(Error::invalid("pageSize", "`pageSize` must be between 1 and 100.")),
    };
    let page = Page { limit: size + 1, ..request.parse_page("pageToken", store::format::parse_id, [1; 2])? };
    let mut found = load_page(request, &PROMPT_PURPOSES, page).await?;
    let has_more = found.len() as u64 > size;
    found.truncate(size as usize);
    let mut list = json!({ "files": describe(request, &found) });
    if let Some(last) = found.last().filter(|_| has_more) {
        list["nextPageToken"] = hex::encode(last.id).into();
    }
    Ok(json_reply(&list))
}

async fn load_page(request: &BatchApiRequest, purposes: &[&str], page: Page) -> Result<Vec<File>, Error> {
    request.shared.store.files(request.owner, purposes, page, now()).await.map_err(database_error)
}

fn describe(request: &BatchApiRequest, files: &[File]) -> Vec<Value> {
    files.iter().map(|file| file_object(request.family, &request.head, file)).collect()
}
