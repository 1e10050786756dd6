//! What a page is asked for: by whom, at which address.

use crate::admin::{Admin, part};
use http::Uri;
use percent_encoding::percent_decode_str;
use std::collections::BTreeMap;
use store::calendar::Calendar;

#[derive(Debug)]
pub(crate) struct View {
    pub(crate) admin: Admin,
    /// The address behind `/console`, without its question mark.
    pub(crate) parts: Vec<String>,
    query: BTreeMap<String, String>,
    /// None with the configured admin key.
    role: Option<String>,
    /// The calendar of `quotas.time_zone`.
    pub(crate) calendar: Calendar,
}

/// The pages, as the menu has them.
const MENU: [(&str, &str); 9] = [
    ("", "Now"),
    ("people", "People and keys"),
    ("models", "Models"),
    ("money", "Money"),
    ("requests", "Requests"),
    ("firewall", "Firewall"),
    ("changes", "Changes and cluster"),
    ("playground", "Playground"),
    ("me", "Me"),
];

impl View {
    pub(crate) fn of(admin: Admin, role: Option<String>, uri: &Uri, calendar: Calendar) -> Self {
        let decoded = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
        let path = uri.path().trim_start_matches("/console");
        let parts = path.split('/').filter(|part| !part.is_empty()).map(decoded).collect();
        let pairs = uri.query().unwrap_or_default().split('&').filter_map(|pair| pair.split_once('='));
        let query = pairs.map(|(name, value)| (decoded(name), decoded(&value.replace('+', " ")).trim().to_owned()));
        Self { admin, parts, role, calendar, query: query.filter(|(_, value)| !value.is_empty()).collect() }
    }

    /// The pages that whoever looks can use.
    pub(crate) fn menu(&self) -> impl Iterator<Item = (&'static str, &'static str)> {
        MENU.into_iter().filter(|(path, _)| self.offers(path))
    }

    /// Whether a page is of use to whoever looks. What it shows, the admin routes decide.
    pub(crate) fn offers(&self, path: &str) -> bool {
        match self.role.as_deref() {
            None => path != "me",
            Some("root_admin" | "gateway_admin") => true,
            Some("auditor") => path != "playground",
            Some("team_lead") => ["people", "money", "me"].contains(&path),
            Some("finance") => ["money", "me"].contains(&path),
            Some(_) => path == "me",
        }
    }

    /// Whether whoever looks changes nothing but what is their own.
    pub(crate) fn only_looks(&self) -> bool {
        matches!(self.role.as_deref(), Some("auditor" | "finance" | "gateway_user"))
    }

    /// Whether a form is of use to whoever looks.
    pub(crate) fn may_call(&self, call: &str) -> bool {
        !self.only_looks()
            || call.contains(" /me/")
            || self.role.as_deref() == Some("finance") && call == "put /usage/closed"
    }

    /// Whether whoever looks sees one team alone.
    pub(crate) fn is_lead(&self) -> bool {
        self.role.as_deref() == Some("team_lead")
    }

    /// Whether whoever looks may do everything.
    pub(crate) fn is_root(&self) -> bool {
        matches!(self.role.as_deref(), None | Some("root_admin"))
    }

    /// A parameter that says something.
    pub(crate) fn asked(&self, name: &str) -> Option<&str> {
        self.query.get(name).map(String::as_str)
    }

    /// The address of this page.
    pub(crate) fn address(&self) -> String {
        self.with(&[])
    }

    /// The address of this page with other parameters; an empty one is left out.
    pub(crate) fn with(&self, changes: &[(&str, &str)]) -> String {
        let path: String = self.parts.iter().map(|one| format!("/{}", part(one))).collect();
        format!("/console{path}{}", self.query_with(changes))
    }

    /// The parameters, from their question mark on.
    pub(crate) fn query_with(&self, changes: &[(&str, &str)]) -> String {
        let mut query = self.query.clone();
        query.extend(changes.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())));
        let pairs = query.iter().filter(|(_, value)| !value.is_empty());
        let pairs: Vec<_> = pairs.map(|(name, value)| format!("{}={}", part(name), part(value))).collect();
        if pairs.is_empty() { String::new() } else { format!("?{}", pairs.join("&")) }
    }
}
