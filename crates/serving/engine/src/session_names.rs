//! Which session a request names: by headers of ours, else by what coding agents send of themselves. And how people see its name.

use crate::error::Error;
use http::HeaderMap;
use ledger::state::SessionView;
use serde::Deserialize;
use std::sync::Arc;
use store::batches::Terms;
use time::OffsetDateTime;

/// The longest name, in bytes.
const NAME_MAX: usize = 256;

/// Headers in which agents name their run: Claude Code's, Codex's of today and before, and those of whoever spoke to LiteLLM.
const OF_AGENTS: [&str; 5] =
    ["x-claude-code-session-id", "session-id", "session_id", "x-litellm-session-id", "x-litellm-trace-id"];

const SECONDS_OF_DAY: i64 = 86_400;

/// The name of a session as people see it; that of a day is made of its date.
pub fn shown_name(session: &SessionView) -> String {
    let Some(day) = session.shared_on else { return session.name.to_string() };
    let at = i64::try_from(day).ok().and_then(|day| OffsetDateTime::from_unix_timestamp(day * SECONDS_OF_DAY).ok());
    format!("shared-{}", at.map(|at| at.date().to_string()).unwrap_or_default())
}

/// What a request says of its session.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NamedSession {
    /// Its name; none shares the session of the day.
    pub(crate) name: Option<Arc<str>>,
    /// The session that it is a part of.
    pub(crate) parent: Option<Arc<str>>,
    /// The most money that it asks for, in nano-USD.
    pub(crate) cost_nano_usd: Option<u64>,
    /// The most tokens that it asks for.
    pub(crate) tokens: Option<u64>,
}

impl NamedSession {
    /// What the request that makes a batch says: the session that it comes from, and the most money and tokens of the batch. All else of
    /// the terms is empty.
    ///
    /// # Errors
    /// As [`Self::read`].
    pub fn of_batch(headers: &HeaderMap) -> Result<Terms, Error> {
        const LIMITS: [&str; 2] = ["x-tokligence-session-budget-usd", "x-tokligence-session-tokens"];
        let (mut of_parent, mut own) = (headers.clone(), HeaderMap::new());
        own.insert("x-tokligence-session", http::HeaderValue::from_static("batch"));
        for name in LIMITS {
            own.extend(of_parent.remove(name).map(|value| (http::HeaderName::from_static(name), value)));
        }
        let own = Self::read(&own, || None)?;
        let parent_session = Self::read(&of_parent, || None)?.name.map(|name| name.to_string());
        Ok(Terms { parent_session, budget_nano_usd: own.cost_nano_usd, tokens: own.tokens, ..Terms::default() })
    }

    /// Reads the headers, and where they say nothing what the body says of its user.
    ///
    /// # Errors
    /// [`Error::Invalid`] names the header that cannot be read.
    pub fn read(headers: &HeaderMap, user: impl FnOnce() -> Option<String>) -> Result<Self, Error> {
        let own = text(headers, "x-tokligence-session")?;
        let parent = text(headers, "x-tokligence-session-parent")?;
        let of_agent = || OF_AGENTS.iter().find_map(|name| text(headers, name).ok().flatten());
        // Addresses cannot hold them, so that nobody could stop it.
        let is_dots = |name: &Arc<str>| name.chars().all(|c| c == '.');
        if own.iter().chain(&parent).any(is_dots) {
            return Err(Error::invalid("X-Tokligence-Session", "the name of a session cannot be made of dots alone"));
        }
        let name = own.or_else(|| of_agent().or_else(|| of_user(&user()?)));
        if parent.is_some() && (name.is_none() || name == parent) {
            return Err(Error::invalid(
                "X-Tokligence-Session-Parent",
                "the header X-Tokligence-Session-Parent needs an `X-Tokligence-Session` of another name beside it",
            ));
        }
        let budget = text(headers, "x-tokligence-session-budget-usd")?;
        let budget = budget.map(|usd| {
            store::identity::nano_usd(&usd).ok_or_else(|| {
                Error::invalid(
                    "X-Tokligence-Session-Budget-Usd",
                    "the header X-Tokligence-Session-Budget-Usd must be dollars above 0, as 5 or 0.5",
                )
            })
        });
        let tokens = text(headers, "x-tokligence-session-tokens")?;
        let tokens = tokens.map(|tokens| {
            let tokens = tokens.parse().ok().filter(|tokens| *tokens > 0);
            tokens.ok_or_else(|| {
                Error::invalid(
                    "X-Tokligence-Session-Tokens",
                    "the header X-Tokligence-Session-Tokens must be a whole number above 0",
                )
            })
        });
        // Without a name it would bind all others of the day, too.
        let alone =
            [("X-Tokligence-Session-Budget-Usd", budget.is_some()), ("X-Tokligence-Session-Tokens", tokens.is_some())];
        if let Some((header, _)) = alone.into_iter().find(|(_, is_given)| *is_given && name.is_none()) {
            return Err(Error::invalid(
                header,
                format!("the header {header} needs an `X-Tokligence-Session` beside it"),
            ));
        }
        Ok(Self { name, parent, cost_nano_usd: budget.transpose()?, tokens: tokens.transpose()? })
    }
}

fn text(headers: &HeaderMap, name: &'static str) -> Result<Option<Arc<str>>, Error> {
    let Some(value) = headers.get(name) else { return Ok(None) };
    let text = std::str::from_utf8(value.as_bytes()).map(str::trim).ok();
    let text = text.filter(|text| text.len() <= NAME_MAX && !text.chars().any(char::is_control));
    let wrong = || Error::invalid(name, format!("the header {name} must be text in UTF-8 of at most {NAME_MAX} bytes"));
    Ok(Some(text.ok_or_else(wrong)?).filter(|text| !text.is_empty()).map(Arc::from))
}

/// Claude Code's `metadata.user_id`: JSON text with a `session_id`, and `user_.._session_ID` before.
fn of_user(user: &str) -> Option<Arc<str>> {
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

    fn read(headers: &[(&'static str, &str)], user: Option<&str>) -> Result<NamedSession, Error> {
        let headers = headers
            .iter()
            .map(|&(name, value)| (HeaderName::from_static(name), HeaderValue::from_bytes(value.as_bytes()).unwrap()));
        NamedSession::read(&headers.collect(), || user.map(str::to_owned))
    }

    #[test]
    fn a_header_of_ours_beats_what_agents_say_of_themselves() {
        let name = |headers: &[(&'static str, &str)], user| read(headers, user).unwrap().name;
        assert_eq!(name(&[("x-claude-code-session-id", "c")], None).as_deref(), Some("c"));
        assert_eq!(name(&[("session-id", "x"), ("thread-id", "t")], None).as_deref(), Some("x"));
        let all = [("x-tokligence-session", "größer"), ("x-claude-code-session-id", "c")];
        assert_eq!(name(&all, None).as_deref(), Some("größer"));
        for user in [r#"{"device_id":"d","session_id":"m"}"#, "user_1_account__session_m"] {
            assert_eq!(name(&[], Some(user)).as_deref(), Some("m"), "{user}");
        }
        assert_eq!(name(&[], Some("somebody")), None);
    }

    #[test]
    fn less_may_be_asked_for_and_what_cannot_be_read_is_named() {
        let less = [("x-tokligence-session-budget-usd", "0.5"), ("x-tokligence-session-tokens", "9")];
        let asked = read(&[less[0], less[1], ("session-id", "run")], None).unwrap();
        assert_eq!((asked.cost_nano_usd, asked.tokens), (Some(500_000_000), Some(9)));
        for (header, value) in [
            ("x-tokligence-session-budget-usd", "much"),
            ("x-tokligence-session-tokens", "0"),
            ("x-tokligence-session-parent", "alone"),
            ("x-tokligence-session", ".."),
            less[0],
            less[1],
        ] {
            let Err(Error::Invalid { param, message }) = read(&[(header, value)], None) else { panic!("{header}") };
            assert_eq!(param.unwrap().to_lowercase(), header);
            // Some dialects tell the message alone.
            assert!(message.to_lowercase().contains(header) || message.contains("name of a session"), "{message}");
        }
        let long = "x".repeat(300);
        assert!(read(&[("x-tokligence-session", &long)], None).is_err());
    }
}
