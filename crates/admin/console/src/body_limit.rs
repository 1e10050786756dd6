//! Reads the body of a console request within its route's limit, so that no handler can read more.

use crate::Console;
use crate::admin::ConsoleError;
use admin_shared::route_rules::{BodyLimit, CONSOLE_ROUTES, PUBLIC_CONSOLE_ROUTES};
use axum::body::{Body, HttpBody, to_bytes};
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use base::format::count;
use http::StatusCode;

/// Middleware that applies the route's limit. A handler gets an empty body if its route is not in the route table, or
/// if the request lacks the session that the route requires.
pub(crate) async fn limit_body(State(console): State<Console>, request: Request, next: Next) -> Response {
    let (head, body) = request.into_parts();
    // The routes that read a body have no path parameters.
    let find = |routes: &[(&str, &str, BodyLimit)]| {
        let is_route =
            |method: &str, path: &str| method.eq_ignore_ascii_case(head.method.as_str()) && path == head.uri.path();
        routes.iter().find(|(method, path, _)| is_route(method, path)).map(|(.., limit)| *limit)
    };
    let with_session = || find(CONSOLE_ROUTES).filter(|_| console.auth.session(&head.headers).is_some());
    let body = match find(PUBLIC_CONSOLE_ROUTES).or_else(with_session) {
        None | Some(BodyLimit::Unread) => Body::empty(),
        Some(BodyLimit::Configured) => body,
        Some(BodyLimit::Bytes(bytes_max)) if body.size_hint().lower() > bytes_max as u64 => {
            return too_large(bytes_max);
        }
        Some(BodyLimit::Bytes(bytes_max)) => match to_bytes(body, bytes_max).await {
            Ok(bytes) => bytes.into(),
            Err(_) => return too_large(bytes_max),
        },
    };
    next.run(Request::from_parts(head, body)).await
}

fn too_large(bytes_max: usize) -> Response {
    let message = format!("The form is larger than the limit of {} KiB.", count(bytes_max as u64 >> 10));
    ConsoleError::new(StatusCode::PAYLOAD_TOO_LARGE, message).into_response()
}
