//! Determines a request's session from the gateway's session headers or from the IDs that coding agents send, and
//! formats session names for display.

use crate::error::Error;
use http::HeaderMap;
use ledger::state::SessionView;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use store::batches::BatchParams;

/// The maximum length of a session name, in bytes.
const NAME_MAX: usize = 256;

/// The request headers from which a session name is taken when a coding agent sends its own session ID. They are Claude
/// Code's header, Codex's current and former headers, and the headers of LiteLLM clients.
const AGENT_SESSION_HEADERS: [&str; 5] =
    ["x-claude-code-session-id", "session-id", "session_id", "x-litellm-session-id", "x-litellm-trace-id"];

/// Returns the display name of a session. The per-day session that collects requests without a session name is shown as
/// `shared-YYYY-MM-DD`.
pub fn display_name(session: &SessionView) -> String {
    let Some(day) = session.shared_day else { return session.name.to_string() };
    format!("shared-{}", store::format::format_day(day))
}

/// The session settings that a request specifies.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestedSession {
    /// The session name, or `None` if the request specifies none. All requests without a name on the same day share one
    /// session.
    pub name: Option<Arc<str>>,
    /// The name of the parent session.
    pub(crate) parent: Option<Arc<str>>,
    /// The requested session budget, in nano-USD.
    pub(crate) cost_nano_usd: Option<u64>,
    /// The requested session token limit.
    pub(crate) tokens: Option<u64>,
}

impl RequestedSession {
    /// Reads a new batch's parent session, budget and token limit from the session headers of the request that creates
    /// the batch. All other batch parameters keep their defaults.
    pub fn read_batch_terms(headers: &HeaderMap) -> Result<BatchParams, Error> {
        const LIMIT_HEADERS: [&str; 2] = ["x-tokligence-session-budget-usd", "x-tokligence-session-tokens"];
        let mut of_parent = headers.clone();
        let mut own = HeaderMap::new();
        own.insert("x-tokligence-session", http::HeaderValue::from_static("batch"));
        for name in LIMIT_HEADERS {
            own.extend(of_parent.remove(name).map(|value| (http::HeaderName::from_static(name), value)));
        }
        let own = Self::read(&own, || None)?;
        let parent_session = Self::read(&of_parent, || None)?.name.map(|name| name.to_string());
        Ok(BatchParams {
            parent_session,
            budget_nano_usd: own.cost_nano_usd,
            tokens: own.tokens,
            ..BatchParams::default()
        })
    }

    /// Reads the session name and limits from the request headers. If no header specifies a session, tries to extract
    /// the name from the user ID in the request body, which `user` returns.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Invalid`] with the name of the invalid header.
    pub fn read(headers: &HeaderMap, user: impl FnOnce() -> Option<String>) -> Result<Self, Error> {
        Self::read_with_default(headers, || session_from_user_id(&user()?))
    }

    /// Converts the ID that an agent gives its run into a session name. Returns `None` if the ID is unusable.
    pub(crate) fn agent_name(id: &str) -> Option<Arc<str>> {
        let id = id.trim();
        (id.len() <= NAME_MAX && !is_only_dots(id) && !id.chars().any(char::is_control)).then(|| id.into())
    }

    /// Returns whether the request specifies a session name.
    pub fn is_named(&self) -> bool {
        self.name.is_some()
    }

    /// Works like [`Self::read`], but takes the name from `default_name` if no header specifies a session.
    pub(crate) fn read_with_default(
        headers: &HeaderMap,
        default_name: impl FnOnce() -> Option<Arc<str>>,
    ) -> Result<Self, Error> {
        let explicit_name = header_text(headers, "x-tokligence-session")?;
        let parent = header_text(headers, "x-tokligence-session-parent")?;
        for (header, name) in [("X-Tokligence-Session", &explicit_name), ("X-Tokligence-Session-Parent", &parent)] {
            if name.as_deref().is_some_and(is_only_dots) {
                let message = format!("The {header} header cannot consist only of dots. Use another session name.");
                return Err(Error::invalid(header, message));
            }
        }
        // An agent's own ID is not addressed to the gateway, so an unusable ID does not fail the request.
        let usable = |id: Option<Arc<str>>| id.filter(|id| !is_only_dots(id));
        let agent_session = || AGENT_SESSION_HEADERS.iter().find_map(|name| usable(header_text(headers, name).ok()?));
        let name = explicit_name.or_else(agent_session).or_else(|| usable(default_name()));
        if parent.is_some() && (name.is_none() || name == parent) {
            return Err(Error::invalid(
                "X-Tokligence-Session-Parent",
                "The X-Tokligence-Session-Parent header requires an X-Tokligence-Session header, and the two headers \
                 must specify different sessions.",
            ));
        }
        let budget = header_text(headers, "x-tokligence-session-budget-usd")?;
        let budget = budget.map(|usd| {
            store::identity::parse_nano_usd(&usd).ok_or_else(|| {
                Error::invalid(
                    "X-Tokligence-Session-Budget-Usd",
                    "The X-Tokligence-Session-Budget-Usd header must be a dollar amount greater than 0, e.g. 5 or 0.5.",
                )
            })
        });
        let tokens = header_text(headers, "x-tokligence-session-tokens")?;
        let tokens = tokens.map(|tokens| {
            let tokens = tokens.parse().ok().filter(|tokens| *tokens > 0);
            tokens.ok_or_else(|| {
                Error::invalid(
                    "X-Tokligence-Session-Tokens",
                    "The X-Tokligence-Session-Tokens header must be a whole number greater than 0.",
                )
            })
        });
        // Without a name, the limit would also apply to all other requests in the shared daily session.
        let alone =
            [("X-Tokligence-Session-Budget-Usd", budget.is_some()), ("X-Tokligence-Session-Tokens", tokens.is_some())];
        if let Some((header, _)) = alone.into_iter().find(|(_, is_given)| *is_given && name.is_none()) {
            return Err(Error::invalid(
                header,
                format!("The {header} header requires an X-Tokligence-Session header that names the session to limit."),
            ));
        }
        Ok(Self { name, parent, cost_nano_usd: budget.transpose()?, tokens: tokens.transpose()? })
    }
}

/// Returns whether a name consists only of dots. Such a name cannot be used in a URL path, so its session could never
/// be stopped.
fn is_only_dots(name: &str) -> bool {
    name.chars().all(|c| c == '.')
}

fn header_text(headers: &HeaderMap, name: &'static str) -> Result<Option<Arc<str>>, Error> {
    let Some(value) = headers.get(name) else { return Ok(None) };
    let text = std::str::from_utf8(value.as_bytes()).map(str::trim).ok();
    let text = text.filter(|text| text.len() <= NAME_MAX && !text.chars().any(char::is_control));
    let invalid = || {
        let message =
            format!("The {name} header must be UTF-8 text of at most {NAME_MAX} bytes, without control characters.");
        Error::invalid(name, message)
    };
    Ok(Some(text.ok_or_else(invalid)?).filter(|text| !text.is_empty()).map(Arc::from))
}

/// Extracts the session ID from Claude Code's `metadata.user_id`. The value is JSON with a `session_id`, or
/// `user_.._session_ID` in older versions.
fn session_from_user_id(user: &str) -> Option<Arc<str>> {
    #[derive(Deserialize)]
    struct User {
        session_id: String,
    }
    let id = serde_json::from_str::<User>(user).map(|user| user.session_id).ok();
    let id = id.or_else(|| Some(user.split_once("_session_")?.1.to_owned()))?;
    (!id.is_empty() && id.len() <= NAME_MAX && !id.chars().any(char::is_control)).then(|| id.into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use http::{HeaderName, HeaderValue};

    fn read(headers: &[(&'static str, &str)], user: Option<&str>) -> Result<RequestedSession, Error> {
        let headers = headers
            .iter()
            .map(|&(name, value)| (HeaderName::from_static(name), HeaderValue::from_bytes(value.as_bytes()).unwrap()));
        RequestedSession::read(&headers.collect(), || user.map(str::to_owned))
    }

    #[test]
    fn a_gateway_header_overrides_agent_session_ids() {
        let name = |headers: &[(&'static str, &str)], user| read(headers, user).unwrap().name;
        assert_eq!(name(&[("x-claude-code-session-id", "c")], None).as_deref(), Some("c"));
        assert_eq!(name(&[("session-id", "x"), ("thread-id", "t")], None).as_deref(), Some("x"));
        let all = [("x-tokligence-session", "größer"), ("x-claude-code-session-id", "c")];
        assert_eq!(name(&all, None).as_deref(), Some("größer"));
        for user in [r#"{"device_id":"d","session_id":"m"}"#, "user_1_account__session_m"] {
            assert_eq!(name(&[], Some(user)).as_deref(), Some("m"), "{user}");
        }
        assert_eq!(name(&[], Some("somebody")), None);
        assert_eq!(name(&[("session-id", ".."), ("x-litellm-trace-id", "t")], None).as_deref(), Some("t"));
        assert_eq!(name(&[("session-id", ".")], Some("user_1_account__session_..")), None);
    }

    #[test]
    fn lower_limits_can_be_requested_and_unparsable_values_are_named() {
        let less = [("x-tokligence-session-budget-usd", "0.5"), ("x-tokligence-session-tokens", "9")];
        let asked = read(&[less[0], less[1], ("session-id", "run")], None).unwrap();
        assert_eq!((asked.cost_nano_usd, asked.tokens), (Some(500_000_000), Some(9)));
        for (header, value) in [
            ("x-tokligence-session-budget-usd", "much"),
            ("x-tokligence-session-tokens", "0"),
            ("x-tokligence-session-parent", "alone"),
            ("x-tokligence-session", ".."),
            ("x-tokligence-session-parent", ".."),
            less[0],
            less[1],
        ] {
            let Err(Error::Invalid { param, message }) = read(&[(header, value)], None) else { panic!("{header}") };
            assert_eq!(param.unwrap().to_lowercase(), header);
            // Some API formats return only the message, so the message must identify the problem too.
            assert!(message.to_lowercase().contains(header), "{message}");
        }
        let long = "x".repeat(300);
        assert!(read(&[("x-tokligence-session", &long)], None).is_err());
    }
}
