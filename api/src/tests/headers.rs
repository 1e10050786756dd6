//! The headers that the gateway reads and sets. `docs/reference/headers.md` is generated from this table.

use std::collections::BTreeSet;
use std::fmt::Write;
use std::path::Path;

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
const PREFIX: &str = "x-tokligence-";

/// Header names that never reach a client. A cached response stores its token usage in `x-tokligence-used`.
const INTERNAL: [&str; 1] = ["x-tokligence-used"];

const INTRODUCTION: &str = "# HTTP headers

<!-- Generated from api/src/tests/headers.rs. Run its tests with UPDATE_DOCS=1 to rewrite this page. -->

These are the headers that the gateway reads and sets, apart from standard ones such as `Content-Type`. Header names are
not case-sensitive. A response includes only the headers that apply to the request.
";

/// A heading, and the name and description of each header under it.
type Section = (&'static str, &'static [(&'static str, &'static str)]);

const SECTIONS: &[Section] = &[
    (
        "Request headers",
        &[
            ("Authorization", "Your API key or SSO access token, as `Bearer KEY`."),
            ("X-Api-Key", "Your API key, as Anthropic SDKs send it."),
            ("X-Goog-Api-Key", "Your API key, as Gemini SDKs send it."),
            ("Api-Key", "Your API key, as Azure OpenAI clients send it."),
            (
                "X-LiteLLM-Api-Key",
                "Your API key, as LiteLLM clients send it. Takes precedence over the other key headers.",
            ),
            (
                "Idempotency-Key",
                "A unique value that makes a retry return the stored response instead of running the request again.",
            ),
            ("Cache-Control", "`no-cache` requests a fresh response, and `no-store` bypasses the response cache."),
            (
                "X-Tokligence-Priority",
                "The request's priority as a name or a number, e.g. `high`. Limited by the API key's priority ceiling.",
            ),
            ("X-Tokligence-Timeout-Ms", "The longest time that the request can wait in the queue, in milliseconds."),
            ("X-Tokligence-Team", "The team to charge, if your user belongs to several teams."),
            ("X-Tokligence-Tag", "A tag for cost reports, such as a project or customer."),
            ("X-LiteLLM-Tags", "A comma-separated list. Its first entry is the tag if `X-Tokligence-Tag` is absent."),
            ("X-Tokligence-Session", "The name of the session that the request belongs to."),
            ("X-Tokligence-Session-Parent", "The name of a parent session. Usage counts toward both sessions."),
            (
                "X-Tokligence-Session-Budget-Usd",
                "The budget of a new session or batch, in US dollars. Cannot exceed what the API key allows.",
            ),
            (
                "X-Tokligence-Session-Tokens",
                "The token limit of a new session or batch. Cannot exceed what the API key allows.",
            ),
            (
                "X-Claude-Code-Session-Id",
                "The session name that Claude Code sends. Used if `X-Tokligence-Session` is absent.",
            ),
            (
                "Session-Id",
                "The session name that Codex sends (`session_id` in older versions). Used if `X-Tokligence-Session` \
                 is absent.",
            ),
            (
                "X-LiteLLM-Session-Id",
                "The session name that LiteLLM clients send. Used if `X-Tokligence-Session` is absent.",
            ),
            ("X-LiteLLM-Trace-Id", "The session name if no other session header is present."),
            ("X-Forwarded-For", "The client's address. Used only if the request comes from a trusted proxy."),
            ("Traceparent", "The W3C trace context. Forwarded to the provider, along with `tracestate`."),
        ],
    ),
    (
        "Response headers",
        &[
            ("X-Request-Id", "The request ID. Pass it to `gateway why` to see what happened to the request."),
            ("X-Tokligence-Request-Id", "The same request ID, in case a proxy overwrites `X-Request-Id`."),
            ("Request-Id", "The same request ID, in the Anthropic format only."),
            ("X-Tokligence-Node", "The gateway node that handled the request."),
            ("X-Tokligence-Provider", "The target or marketplace supplier that served the request."),
            (
                "X-Tokligence-Provider-Request-Id",
                "The provider's own request ID, for support tickets with the provider.",
            ),
            (
                "X-Tokligence-Rule",
                "The names of the [routing rules](../routing/rules.md) that applied, separated by commas.",
            ),
            ("X-Tokligence-Tier", "The API key's tier."),
            ("X-Tokligence-Queue-Wait-Ms", "The time that the request waited in the queue, in milliseconds."),
            ("X-Tokligence-Queue-Position", "The request's position in the queue, if it was queued."),
            (
                "X-Tokligence-Scheduled-Timestamp",
                "When the request was admitted, in milliseconds since the Unix epoch.",
            ),
            (
                "X-Tokligence-Overhead-Us",
                "The time spent in the gateway, excluding queue and upstream time, in microseconds.",
            ),
            ("X-Tokligence-Cache", "The response cache outcome: `hit`, `miss` or `bypass`."),
            (
                "X-Tokligence-Replay-Of",
                "The ID of the original request, if the response is a cache hit or an idempotent replay.",
            ),
            (
                "X-Tokligence-Left-Out",
                "The request fields that were dropped because the model or the gateway does not support them.",
            ),
            ("X-Tokligence-Changed", "The request fields that the gateway adjusted for the model."),
            ("X-Tokligence-Skipped", "The fallbacks that were skipped because the caller may not use them, and why."),
            (
                "X-Tokligence-Unscanned",
                "How many files guardrails could not scan, by outcome, e.g. `passed=2, replaced=1`.",
            ),
            (
                "X-Tokligence-Output-Capped-By",
                "The limit that lowered the maximum output: `context`, `session_budget_usd` or `session_tokens`.",
            ),
            ("X-Tokligence-Tool-Loop", "How many times the last tool call has been repeated, if that suggests a loop."),
            (
                "X-Tokligence-Degraded",
                "The degraded mode in which the request was handled, e.g. `scheduling_fair_share`.",
            ),
            ("X-Tokligence-Commission", "The marketplace's commission for the request, in US dollars."),
            ("X-Accel-Buffering", "Tells nginx not to buffer a stream."),
        ],
    ),
    (
        "Rate limit and budget response headers",
        &[
            ("Retry-After", "The time to wait before retrying, in seconds."),
            ("Retry-After-Ms", "The time to wait before retrying, in milliseconds."),
            (
                "Anthropic-RateLimit-Unified-*",
                "For Claude Code only: how much of the tightest budget is used, and when that budget resets.",
            ),
            ("X-Should-Retry", "`false` if an immediate retry cannot succeed. The OpenAI and Anthropic SDKs honor it."),
            (
                "X-RateLimit-Limit-Requests",
                "The burst capacity in requests, which can be lower than the per-minute rate.",
            ),
            ("X-RateLimit-Remaining-Requests", "The requests that are available now."),
            ("X-RateLimit-Reset-Requests", "The time until the request capacity is fully restored, e.g. `6m0s`."),
            ("X-RateLimit-Limit-Tokens", "The burst capacity in tokens, which can be lower than the per-minute rate."),
            ("X-RateLimit-Remaining-Tokens", "The tokens that are available now."),
            ("X-RateLimit-Reset-Tokens", "The time until the token capacity is fully restored."),
            (
                "Anthropic-RateLimit-*",
                "Replaces `X-RateLimit-*` in the Anthropic format. Reset times are RFC 3339 timestamps.",
            ),
            ("X-Tokligence-Quota-Remaining", "The remaining token quota."),
            ("X-Tokligence-Budget-Remaining-Nano-Usd", "The smallest remaining budget, in billionths of a US dollar."),
            (
                "X-Tokligence-Session-Remaining-Nano-Usd",
                "The session's remaining budget, in billionths of a US dollar.",
            ),
            ("X-Tokligence-Session-Remaining-Tokens", "The session's remaining tokens."),
            ("X-Codex-Promo-Message", "The error message that Codex displays when a budget or quota is exhausted."),
        ],
    ),
    (
        "Webhook headers",
        &[(
            "X-Tokligence-Signature",
            "`t=SECONDS,v1=HEX`, the HMAC-SHA256 of `SECONDS.BODY`. Sent if the webhook has a signing secret.",
        )],
    ),
    (
        "Marketplace headers between gateways",
        &[
            ("X-Tokligence-Pass", "The signed pass that the marketplace issued to the buyer."),
            ("X-Tokligence-Pass-Request", "The buyer's request ID."),
            ("X-Tokligence-Pass-Signature", "The buyer's signature of the request, as `SECONDS.SIGNATURE`."),
        ],
    ),
];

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

#[test]
fn every_gateway_header_in_the_source_is_documented() {
    let documented = SECTIONS.iter().flat_map(|(_, headers)| headers.iter()).map(|(name, _)| name.to_lowercase());
    let known: BTreeSet<String> = documented.chain(INTERNAL.map(str::to_owned)).collect();
    let parents = ["", "crates/core", "crates/platform", "crates/serving", "crates/admin", "services"];
    let entries = parents.iter().flat_map(|parent| std::fs::read_dir(Path::new(ROOT).join(parent)).unwrap());
    let crates = entries.map(|entry| entry.unwrap().path().join("src"));
    for source in crates.filter(|dir| dir.is_dir()).flat_map(|dir| sources(&dir)) {
        for rest in source.to_lowercase().split(PREFIX).skip(1) {
            let suffix = rest.split(|c: char| !c.is_ascii_alphanumeric() && c != '-').next().unwrap();
            let name = format!("{PREFIX}{suffix}");
            assert!(suffix.is_empty() || known.contains(&name), "add {name} to SECTIONS or INTERNAL");
        }
    }
}

#[test]
fn the_header_reference_is_up_to_date() {
    let mut page = INTRODUCTION.to_owned();
    for (heading, headers) in SECTIONS {
        writeln!(page, "\n## {heading}\n\n| Header | Description |\n|---|---|").unwrap();
        for (name, description) in *headers {
            writeln!(page, "| `{name}` | {description} |").unwrap();
        }
    }
    let path = Path::new(ROOT).join("docs/reference/headers.md");
    if std::env::var_os("UPDATE_DOCS").is_some() {
        std::fs::write(&path, &page).unwrap();
    }
    let is_current = std::fs::read_to_string(path).unwrap() == page;
    assert!(is_current, "docs/reference/headers.md is out of date: run this test with UPDATE_DOCS=1");
}
