//! The error codes that clients can receive. `docs/reference/errors.md` is generated from this list.

/// An error code and its documentation.
#[derive(Clone, Copy, Debug)]
pub struct ErrorCode {
    /// The value of `error.code` in the OpenAI format.
    pub code: &'static str,
    /// The HTTP status.
    pub status: u16,
    /// A description of what happened.
    pub meaning: &'static str,
    /// The action that the client should take, including whether to retry.
    pub action: &'static str,
}

/// Every code that [`super::Error`] can produce, ordered by status.
pub const ERROR_CODES: &[ErrorCode] = &[
    ErrorCode {
        code: "context_length_exceeded",
        status: 400,
        meaning: "The input and the requested output exceed the model's context window.",
        action: "Do not retry. Shorten the messages or lower the output token limit.",
    },
    ErrorCode {
        code: "request_exceeds_limit",
        status: 400,
        meaning: "The request is larger than a rate limit can ever admit.",
        action: "Do not retry. Shorten the request, or ask an administrator to raise the limit.",
    },
    ErrorCode {
        code: "model_without_price",
        status: 400,
        meaning: "A budget applies to the request, but the model has no price.",
        action: "Do not retry. Ask an administrator to set a price.",
    },
    ErrorCode {
        code: "endpoint_not_supported",
        status: 400,
        meaning: "The provider's API has this endpoint, but the gateway does not support it.",
        action: "Do not retry. See [Supported endpoints](endpoints.md#supported-endpoints).",
    },
    ErrorCode {
        code: "kind_not_supported",
        status: 400,
        meaning: "The model's provider does not support this endpoint.",
        action: "Do not retry. Use another model.",
    },
    ErrorCode {
        code: "firewall_blocked",
        status: 400,
        meaning: "A guardrail blocked the request or the response.",
        action: "Do not retry. Remove the content that the guardrail matched.",
    },
    ErrorCode {
        code: "tool_call_loop",
        status: 400,
        meaning: "The same tool was called repeatedly with the same arguments.",
        action: "Do not retry. Send a new user message.",
    },
    ErrorCode {
        code: "previous_response_not_found",
        status: 400,
        meaning: "The response in `previous_response_id` is not stored.",
        action: "Send the full conversation without `previous_response_id`.",
    },
    ErrorCode {
        code: "idempotency_key_reused",
        status: 400,
        meaning: "The idempotency key was already used for a different request.",
        action: "Do not retry. Use a new key for each distinct request.",
    },
    ErrorCode {
        code: "websocket_connection_limit_reached",
        status: 400,
        meaning: "The WebSocket connection is an hour old, or its node is shutting down.",
        action: "Open a new connection and retry.",
    },
    ErrorCode {
        code: "budget_threshold_reached",
        status: 400,
        meaning: "A routing rule's budget threshold is reached, and the request cannot use the rule's model.",
        action: "Open a new connection if the request is in a realtime session. Otherwise, use another model.",
    },
    ErrorCode {
        code: "target_removed",
        status: 400,
        meaning: "The target that served a WebSocket session was removed or changed.",
        action: "Open a new connection and retry.",
    },
    ErrorCode {
        code: "batch_limit_reached",
        status: 400,
        meaning: "The API key has too many batches in progress.",
        action: "Retry after a batch finishes, or cancel one.",
    },
    ErrorCode {
        code: "storage_limit_reached",
        status: 400,
        meaning: "The API key has reached its file storage limit.",
        action: "Delete some files, then retry.",
    },
    ErrorCode {
        code: "invalid_api_key",
        status: 401,
        meaning: "The API key or access token is missing, unknown, expired or revoked.",
        action: "Do not retry. Send a valid key.",
    },
    ErrorCode {
        code: "bad_pass",
        status: 401,
        meaning: "A buyer's marketplace pass or request signature is not valid.",
        action: "Get a new pass from the marketplace, then retry.",
    },
    ErrorCode {
        code: "session_budget_spent",
        status: 402,
        meaning: "The session has reached its budget or token limit, was stopped, or cannot start.",
        action: "Do not retry. Start a new session, or ask an administrator to extend this session.",
    },
    ErrorCode {
        code: "pass_spent",
        status: 402,
        meaning: "A buyer's marketplace pass has reached its spending limit.",
        action: "Get a new pass from the marketplace, then retry.",
    },
    ErrorCode {
        code: "model_not_allowed",
        status: 403,
        meaning: "The API key is not allowed to use the model.",
        action: "Do not retry. Use a model from `GET /v1/models`.",
    },
    ErrorCode {
        code: "route_not_allowed",
        status: 403,
        meaning: "The API key does not have the scope that the endpoint requires.",
        action: "Do not retry. Ask an administrator to add the scope.",
    },
    ErrorCode {
        code: "ip_not_allowed",
        status: 403,
        meaning: "The client's address is not on the IP allowlist.",
        action: "Do not retry. Connect from an allowed network.",
    },
    ErrorCode {
        code: "region_not_allowed",
        status: 403,
        meaning: "The model is not available in the team's regions.",
        action: "Do not retry. Use another model.",
    },
    ErrorCode {
        code: "no_access",
        status: 403,
        meaning: "The user has no team, profile or budget.",
        action: "Do not retry. Ask an administrator to add you to a team.",
    },
    ErrorCode {
        code: "team_not_allowed",
        status: 403,
        meaning: "The API key cannot use the team in `X-Tokligence-Team`.",
        action: "Do not retry. Specify one of your own teams.",
    },
    ErrorCode {
        code: "user_suspended",
        status: 403,
        meaning: "The end user is suspended or was deleted.",
        action: "Do not retry. Contact an administrator.",
    },
    ErrorCode {
        code: "model_not_found",
        status: 404,
        meaning: "The model does not exist.",
        action: "Do not retry. Use a model from `GET /v1/models`.",
    },
    ErrorCode {
        code: "not_found",
        status: 404,
        meaning: "The object does not exist, or belongs to another caller.",
        action: "Do not retry. Check the ID.",
    },
    ErrorCode {
        code: "unknown_url",
        status: 404,
        meaning: "The endpoint does not exist.",
        action: "Do not retry. Check the path and the base URL.",
    },
    ErrorCode {
        code: "method_not_supported",
        status: 405,
        meaning: "The endpoint does not support the HTTP method.",
        action: "Do not retry. Use a supported method.",
    },
    ErrorCode {
        code: "request_timeout",
        status: 408,
        meaning: "The request body did not arrive in time.",
        action: "Check your connection and retry.",
    },
    ErrorCode {
        code: "idempotency_outcome_unknown",
        status: 409,
        meaning: "The result of the original request with this idempotency key is unavailable.",
        action: "Retry with a new key if it is safe to run the request twice.",
    },
    ErrorCode {
        code: "request_too_large",
        status: 413,
        meaning: "The request body is too large, or needs too much memory to process.",
        action: "Do not retry. Send a smaller request.",
    },
    ErrorCode {
        code: "websocket_not_supported",
        status: 426,
        meaning: "The endpoint does not support WebSocket connections.",
        action: "Send the request with HTTP POST.",
    },
    ErrorCode {
        code: "rate_limit_exceeded",
        status: 429,
        meaning: "A rate limit or concurrency limit was reached, or requests in progress have reserved the remaining quota. \
            The gateway also returns this code if a model's queue is full or the request timed out in it.",
        action: "Retry after the delay in `Retry-After`.",
    },
    ErrorCode {
        code: "insufficient_quota",
        status: 429,
        meaning: "A budget or quota is exhausted, or the provider account is out of credit.",
        action: "Do not retry until the budget or quota resets, or an administrator raises it or adds credit.",
    },
    ErrorCode {
        code: "headers_too_large",
        status: 431,
        meaning: "The request has too many headers, or they are too large.",
        action: "Do not retry. Send fewer or smaller headers.",
    },
    ErrorCode {
        code: "internal_error",
        status: 500,
        meaning: "The gateway encountered an internal error.",
        action: "Retry. If the error persists, give the request ID to an administrator.",
    },
    ErrorCode {
        code: "upstream_key_refused",
        status: 502,
        meaning: "The provider rejected the gateway's credentials.",
        action: "Do not retry. Ask an administrator to update the provider API key.",
    },
    ErrorCode {
        code: "upstream_identity_unavailable",
        status: 502,
        meaning: "The gateway has no cloud access token or project for the model.",
        action: "Ask an administrator to run `gateway doctor`, then retry.",
    },
    ErrorCode {
        code: "upstream_unreachable",
        status: 502,
        meaning: "The gateway could not connect to the provider.",
        action: "Retry with backoff.",
    },
    ErrorCode {
        code: "upstream_broken",
        status: 502,
        meaning: "The provider's response was interrupted or malformed.",
        action: "Retry with backoff. The failed request may have been charged.",
    },
    ErrorCode {
        code: "response_too_large",
        status: 502,
        meaning: "The provider's response needs more memory than the gateway allows for one response.",
        action: "Do not retry. Request a smaller response, or ask an administrator to raise `http.max_bodies_mb`. \
                 The request was charged.",
    },
    ErrorCode {
        code: "untranslatable_response",
        status: 502,
        meaning: "The model's response contains a part that your API format cannot express, such as audio.",
        action: "Do not retry. Use the provider's API format or another model. The request was charged.",
    },
    ErrorCode {
        code: "overloaded",
        status: 503,
        meaning: "The node is overloaded, shutting down or waiting for an upgrade, or a service that it needs is \
                  unavailable.",
        action: "Retry after the delay in `Retry-After`, or with backoff if there is none.",
    },
    ErrorCode {
        code: "circuit_open",
        status: 503,
        meaning: "The model's circuit breaker is open after repeated provider errors.",
        action: "Retry after the delay in `Retry-After`, or use another model.",
    },
    ErrorCode {
        code: "no_supplier",
        status: 503,
        meaning: "No marketplace supplier can serve the request.",
        action: "Retry later, or use another model.",
    },
    ErrorCode {
        code: "capacity_taken_back",
        status: 503,
        meaning: "The marketplace supplier reclaimed the capacity for its own requests.",
        action: "Retry after the delay in `Retry-After`.",
    },
    ErrorCode {
        code: "upstream_timeout",
        status: 504,
        meaning: "The request to the provider timed out.",
        action: "Retry with backoff. The failed request may have been charged.",
    },
];

#[cfg(test)]
mod tests {
    use super::*;
    use http::StatusCode;
    use std::collections::BTreeSet;
    use std::fmt::Write;
    use std::path::Path;

    const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../..");

    const INTRODUCTION: &str = r#"# Error codes

<!-- Generated from crates/serving/engine/src/error/catalog.rs. Run its tests with UPDATE_DOCS=1 to rewrite this page. -->

The gateway returns errors in the API format of the endpoint that you called, so SDKs raise their usual exceptions.

| API format | Error body |
|---|---|
| OpenAI | `{"error": {"message", "type", "param", "code"}}` |
| Anthropic | `{"type": "error", "error": {"type", "message"}, "request_id"}` |
| Gemini | `{"error": {"code", "message", "status", "details"}}` |

The codes below appear in `error.code` in the OpenAI format. The other formats derive their error type from the HTTP
status, and the Anthropic format uses 529 instead of 503. Match on the code or the status, because messages can change.

A malformed request returns 400 with the type `invalid_request_error` and no code. Errors from a provider can have the
provider's own codes. If a request fails after its stream has started, the error arrives as a stream event.

To find out why a request was rejected, see [Debugging requests](../observability/debugging-requests.md).

| Code | Status | Meaning | What to do |
|---|---|---|---|
"#;

    /// Returns the text of every Rust file under `dir`.
    fn sources(dir: &Path) -> Vec<String> {
        let mut found = Vec::new();
        for entry in std::fs::read_dir(dir).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                found.extend(sources(&path));
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                found.push(std::fs::read_to_string(path).unwrap());
            }
        }
        found
    }

    fn without_tests(source: &str) -> &str {
        source.split("mod tests {").next().unwrap()
    }

    /// Returns each code in the source with the name of its `StatusCode` constant.
    fn codes_in_source() -> BTreeSet<(String, String)> {
        let mut found = BTreeSet::new();
        let (_, shapes) = without_tests(include_str!("envelope.rs")).split_once("fn classify(").unwrap();
        for arm in shapes.split("(StatusCode::").skip(1) {
            let (status, rest) = arm.split_once(',').unwrap();
            if let Some(code) = rest.split(')').next().unwrap().split("Some(\"").nth(1) {
                found.insert((code.trim_end_matches('"').to_owned(), status.to_owned()));
            }
        }
        // `Error::Rule` gets its code where it is created.
        for source in ["api/src", "crates/serving/batches/src", "crates/serving/engine/src"]
            .iter()
            .flat_map(|dir| sources(&Path::new(ROOT).join(dir)))
        {
            for fields in without_tests(&source).split("::Rule {").skip(1) {
                if let Some(rest) = fields.trim_start().strip_prefix("code: \"") {
                    found.insert((rest.split('"').next().unwrap().to_owned(), "BAD_REQUEST".to_owned()));
                }
            }
        }
        found
    }

    #[test]
    fn the_catalog_lists_exactly_the_codes_that_errors_produce() {
        let listed = ERROR_CODES.iter().map(|entry| {
            let reason = StatusCode::from_u16(entry.status).unwrap().canonical_reason().unwrap();
            (entry.code.to_owned(), reason.to_uppercase().replace(' ', "_"))
        });
        assert_eq!(listed.collect::<BTreeSet<_>>(), codes_in_source());
    }

    #[test]
    fn the_error_reference_is_up_to_date() {
        let mut page = INTRODUCTION.to_owned();
        for ErrorCode { code, status, meaning, action } in ERROR_CODES {
            writeln!(page, "| `{code}` | {status} | {meaning} | {action} |").unwrap();
        }
        let path = Path::new(ROOT).join("docs/reference/errors.md");
        if std::env::var_os("UPDATE_DOCS").is_some() {
            std::fs::write(&path, &page).unwrap();
        }
        let is_current = std::fs::read_to_string(path).unwrap() == page;
        assert!(is_current, "docs/reference/errors.md is out of date: run this test with UPDATE_DOCS=1");
    }
}
