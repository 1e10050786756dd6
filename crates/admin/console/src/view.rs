//! The context of a page request: the signed-in user and the URL.

use crate::admin::{Admin, url_segment};
use crate::form_action::FormAction;
use admin_api::Request;
use gateway_config::calendar::Calendar;
use http::header::COOKIE;
use http::{HeaderMap, Uri};
use jiff::tz::TimeZone;
use maud::{Markup, html};
use percent_encoding::percent_decode_str;
use std::collections::BTreeMap;
use store::role::Role;

#[derive(Debug)]
pub(crate) struct View {
    pub(crate) admin: Admin,
    /// The path segments after `/console`, without the query string.
    pub(crate) segments: Vec<String>,
    query: BTreeMap<String, String>,
    /// The value of the `dialog` query parameter. It is not in `query`, so that links do not reopen the dialog.
    dialog: Option<String>,
    pub(crate) account: Account,
    /// The calendar for the time zone in the `quotas.time_zone` setting, in which budgets reset.
    pub(crate) calendar: Calendar,
    /// The viewer's time zone, if the browser has reported it.
    browser_zone: Option<TimeZone>,
    /// The gateway's URL as the browser reaches it, without a trailing slash. Code samples use it.
    pub(crate) base_url: String,
}

/// The signed-in user.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Account {
    /// The user's role, or `None` if the session was started with the gateway's admin key, which belongs to no user.
    pub(crate) role: Option<String>,
    /// The name of the user at sign-in, or the name of the API key if it has no user.
    pub(crate) name: Option<String>,
}

impl View {
    pub(crate) fn new(admin: Admin, account: Account, uri: &Uri, calendar: Calendar) -> Self {
        let decoded = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
        let path = uri.path().trim_start_matches("/console");
        let segments = path.split('/').filter(|part| !part.is_empty()).map(decoded).collect();
        let pairs = base::query::pairs(uri.query().unwrap_or_default());
        let query = pairs.map(|(name, value)| (name.into_owned(), value.trim().to_owned()));
        let mut query: BTreeMap<_, _> = query.filter(|(_, value)| !value.is_empty()).collect();
        Self {
            admin,
            segments,
            dialog: query.remove("dialog"),
            query,
            account,
            calendar,
            browser_zone: None,
            base_url: String::new(),
        }
    }

    /// Reads the viewer's time zone from the cookie that `assets/pages.js` sets.
    pub(crate) fn with_browser_zone(self, headers: &HeaderMap) -> Self {
        let mut cookies = base::header::elements(headers.get_all(COOKIE), b';');
        let browser_zone = cookies.find_map(|cookie| TimeZone::get(cookie.strip_prefix("tokligence_zone=")?).ok());
        Self { browser_zone, ..self }
    }

    /// Returns the time zone in which times are shown and typed.
    pub(crate) fn zone(&self) -> TimeZone {
        self.browser_zone.clone().or_else(|| TimeZone::get(self.calendar.name()).ok()).unwrap_or(TimeZone::UTC)
    }

    /// Returns the view of `uri` for the admin key, without any admin routes.
    #[cfg(test)]
    pub(crate) fn for_test(uri: &str) -> Self {
        let admin = Admin::new(axum::Router::new(), Default::default(), String::new(), Default::default());
        Self::new(admin, Account::default(), &uri.parse().unwrap(), Calendar::utc())
    }

    /// Returns whether the URL opens the dialog `name`.
    pub(crate) fn is_dialog_open(&self, name: &str) -> bool {
        self.dialog.as_deref() == Some(name)
    }

    /// Returns the rest of the open dialog's name, if the name starts with `prefix`.
    pub(crate) fn dialog_after(&self, prefix: &str) -> Option<&str> {
        self.dialog.as_deref()?.strip_prefix(prefix)
    }

    /// Returns whether the console should show links to the page `path` for the user's role. This only affects
    /// navigation, and the admin API enforces the actual access control.
    pub(crate) fn offers_page(&self, path: &str) -> bool {
        match self.account.role.as_deref() {
            None => path != "me",
            Some("root_admin" | "gateway_admin") => true,
            Some("auditor") => path != "playground",
            Some("team_lead") => {
                ["logs", "mcp", "playground", "keys", "teams", "users", "budget-requests", "usage", "me"]
                    .contains(&path)
            }
            Some("finance") => ["usage", "me"].contains(&path),
            Some(_) => ["mcp", "playground", "me"].contains(&path),
        }
    }

    /// Returns whether the user's role is `auditor`, `finance` or `gateway_user`. These roles cannot manage the
    /// gateway, although they can still manage their own API keys.
    pub(crate) fn is_read_only(&self) -> bool {
        matches!(self.account.role.as_deref(), Some("auditor" | "finance" | "gateway_user"))
    }

    /// Returns whether the user's role can use the endpoint of `action`.
    pub(crate) fn can_call(&self, action: &FormAction) -> bool {
        let role = self.account.role.as_deref().map_or(Some(Role::RootAdmin), Role::parse);
        role.is_some_and(|role| admin_shared::roles::is_allowed(role, &action.operation))
    }

    /// Returns whether the user is a team lead, who sees only one team.
    pub(crate) fn is_lead(&self) -> bool {
        self.account.role.as_deref() == Some("team_lead")
    }

    /// Returns whether the user has full permissions, i.e. has the `root_admin` role or signed in with the gateway's
    /// admin key.
    pub(crate) fn is_root(&self) -> bool {
        matches!(self.account.role.as_deref(), None | Some("root_admin"))
    }

    /// Returns the value of a query parameter, unless it is missing or empty.
    pub(crate) fn param(&self, name: &str) -> Option<&str> {
        self.query.get(name).map(String::as_str)
    }

    /// Returns the value of a query parameter as an owned string, or `None` if it is missing or empty.
    pub(crate) fn owned_param(&self, name: &str) -> Option<String> {
        self.query.get(name).cloned()
    }

    /// Copies the page's query parameters that match `is_selected` to an admin API request. The values are passed on
    /// unparsed, so that the endpoint validates them.
    pub(crate) fn forward_params<R>(&self, mut request: Request<R>, is_selected: impl Fn(&str) -> bool) -> Request<R> {
        request.query.extend(self.query.clone().into_iter().filter(|(name, _)| is_selected(name)));
        request
    }

    /// Returns the URL of this page.
    pub(crate) fn url(&self) -> String {
        self.url_with(&[])
    }

    /// Returns this page's URL with the `(name, value)` query parameters in `changes` applied. An empty value removes
    /// the parameter.
    pub(crate) fn url_with(&self, changes: &[(&str, &str)]) -> String {
        format!("{}{}", self.path(), self.query_with(changes))
    }

    /// Like [`Self::url_with`], but first removes all query parameters except those in `kept`.
    pub(crate) fn url_keeping(&self, kept: &[&str], changes: &[(&str, &str)]) -> String {
        let removed = self.query.keys().map(String::as_str).filter(|name| !kept.contains(name));
        self.url_with(&removed.map(|name| (name, "")).chain(changes.iter().copied()).collect::<Vec<_>>())
    }

    /// Returns this page's URL without the query string.
    pub(crate) fn path(&self) -> String {
        let path: String = self.segments.iter().map(|one| format!("/{}", url_segment(one))).collect();
        format!("/console{path}")
    }

    /// Renders the query parameters as hidden inputs, so that a `GET` form keeps all of them except `replaced`.
    pub(crate) fn hidden_params(&self, replaced: &[&str]) -> Markup {
        let kept = self.query.iter().filter(|(name, _)| !replaced.contains(&name.as_str()));
        html! { @for (name, value) in kept { input type="hidden" name=(name) value=(value); } }
    }

    /// Returns this page's query string with the `(name, value)` pairs in `changes` applied. It includes the leading
    /// `?`, unless no parameters remain.
    pub(crate) fn query_with(&self, changes: &[(&str, &str)]) -> String {
        let mut query = self.query.clone();
        query.extend(changes.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())));
        let pairs = query.iter().filter(|(_, value)| !value.is_empty());
        let pairs: Vec<_> =
            pairs.map(|(name, value)| format!("{}={}", url_segment(name), url_segment(value))).collect();
        if pairs.is_empty() { String::new() } else { format!("?{}", pairs.join("&")) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use admin_api::access::{keys, me, teams};
    use admin_api::spend::corrections;

    #[test]
    fn a_role_is_offered_only_the_forms_that_it_can_submit() {
        let actions = [
            FormAction::new(&teams::DELETE),
            FormAction::new(&teams::CREATE),
            FormAction::new(&keys::CREATE),
            FormAction::new(&corrections::CLOSE_MONTH),
            FormAction::new(&me::CREATE_KEY),
        ];
        for (role, expected) in [
            (None, [true; 5]),
            (Some("gateway_admin"), [false, true, true, true, true]),
            (Some("team_lead"), [false, false, true, false, true]),
            (Some("finance"), [false, false, false, true, true]),
            (Some("auditor"), [false, false, false, false, true]),
            (Some("role_of_a_later_release"), [false; 5]),
        ] {
            let mut view = View::for_test("/console");
            view.account.role = role.map(str::to_owned);
            assert_eq!(actions.each_ref().map(|action| view.can_call(action)), expected, "{role:?}");
        }
    }
}
