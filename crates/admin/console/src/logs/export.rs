//! Downloads all requests that match the filters of the Logs page, as CSV or JSON Lines.

use super::search;
use crate::view::View;
use crate::{Console, cookie_auth};
use admin_api::diagnostics::request_logs::RequestLogList;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use base::csv::CsvWriter;
use futures_util::{StreamExt, stream};
use http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use serde_json::{Value, json};
use std::io;

const PAGE_SIZE: u64 = 1_000;

/// The CSV columns, as fields of a log entry. `error_NAME` is a field of the entry's error.
const COLUMNS: &str = "id,at,status,outcome,error_code,error_message,model,target,key,user,team,tag,session,count,\
                       attempts,input_tokens,output_tokens,cached_tokens,cost_nano_usd,latency_us,ttft_us,queue_us";

pub(super) async fn serve(State(console): State<Console>, request: Request) -> Response {
    let Some((admin, account)) = console.admin(&request) else {
        return cookie_auth::page(&console, &request, None).await;
    };
    let view = View::new(admin, account, request.uri(), console.calendar.clone()).with_browser_zone(request.headers());
    let is_csv = request.uri().path().ends_with(".csv");
    let lines = if is_csv { csv_lines } else { json_lines };
    let first = match view.admin.call(search::request(&view, None, PAGE_SIZE)).await {
        Ok(page) => page,
        Err(error) => return error.into_response(),
    };
    let start = if is_csv { format!("{COLUMNS}\n{}", lines(&first)) } else { lines(&first) };
    // An error aborts the download, so that an incomplete file cannot be mistaken for the whole result.
    let rest = stream::try_unfold((view, first.next), move |(view, after)| async move {
        if after.is_none() {
            return Ok(None);
        }
        let page = view.admin.call(search::request(&view, after, PAGE_SIZE)).await;
        let page = page.map_err(|error| io::Error::other(error.message))?;
        Ok::<_, io::Error>(Some((lines(&page), (view, page.next))))
    });
    let (kind, disposition) = match is_csv {
        true => ("text/csv; charset=utf-8", "attachment; filename=\"requests.csv\""),
        false => ("application/jsonl", "attachment; filename=\"requests.jsonl\""),
    };
    let body = Body::from_stream(stream::iter([Ok(start)]).chain(rest));
    ([(CONTENT_TYPE, kind), (CONTENT_DISPOSITION, disposition)], body).into_response()
}

fn json_lines(page: &RequestLogList) -> String {
    page.requests.iter().map(|request| json!(request).to_string() + "\n").collect()
}

fn csv_lines(page: &RequestLogList) -> String {
    let mut csv = CsvWriter::default();
    for request in &page.requests {
        let fields = json!(request);
        csv.write_row(COLUMNS.split(',').map(|column| cell(&fields, column)));
    }
    csv.finish()
}

fn cell(fields: &Value, column: &str) -> String {
    match column.strip_prefix("error_").map_or(&fields[column], |name| &fields["error"][name]) {
        Value::Null => String::new(),
        Value::Array(items) => items.len().to_string(),
        Value::String(text) => text.clone(),
        number => number.to_string(),
    }
}
