//! `[issuers.NAME]`: whose tokens are believed, and what they say of people, teams and roles.

use super::{Problem, Secret};
use reqwest::Url;
use reqwest::header::HeaderMap;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::IpAddr;

/// Names a cluster of Kubernetes in whose pods the nodes run.
pub const KUBERNETES: &str = "kubernetes";

/// The roles that an issuer can give.
pub const ROLES: [&str; 6] = ["gateway_user", "gateway_admin", "root_admin", "team_lead", "auditor", "finance"];

/// One issuer of tokens: a company's sign-in, or a cluster of Kubernetes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Issuer {
    /// Its address, as its tokens have it in `iss`; `kubernetes` is the cluster that the node runs in.
    pub issuer: String,
    /// Tokens for one of these are taken instead of API keys.
    pub audiences: Vec<String>,
    /// What the gateway is called there; people sign in with it.
    pub client_id: String,
    /// The secret that belongs to it, if it has one.
    pub client_secret: Secret,
    /// What is asked of it when somebody signs in.
    pub scopes: Vec<String>,
    /// The console's address as browsers see it, where the request does not say it.
    pub address: String,
    /// Claims that every token and sign-in must have, each with its allowed values.
    pub required_claims: BTreeMap<String, ClaimValues>,
    /// The claim that identifies a user or a program permanently.
    pub subject: String,
    /// Whether an email address counts as verified when the token does not say so.
    pub trust_email: bool,
    /// The claim that has a person's e-mail address.
    pub email: String,
    /// The claim that has the name.
    pub name: String,
    /// The claim that has the team, or several; dots lead into tables.
    pub team: String,
    /// What its teams are called here, where that is another name.
    pub teams: BTreeMap<String, String>,
    /// Whether a team that is unknown here is made.
    pub new_teams: bool,
    /// The claim that has the role, or groups.
    pub role: String,
    /// The roles here that these have.
    pub roles: BTreeMap<String, String>,
    /// The claim that has a priority.
    pub priority: String,
    /// People with an address of one of these are made at their first visit.
    pub domains: Vec<String>,
    /// The profile that gives these people their limits.
    pub user_profile: String,
    /// The profile that gives new teams theirs.
    pub team_profile: String,
    /// How long a sign-in is good.
    pub sign_in_hours: u64,
    /// The days after a user's last sign-in until the user's keys stop working; 0: never. The default depends on the install's age.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub away_days: Option<u64>,
    /// The certificate of its own authority, where machines do not know it.
    pub ca_file: String,
    /// A token that it wants to see before it says its keys.
    pub token_file: String,
}

/// The allowed values of a required claim.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged, expecting = "must be a string or a list of strings; put numbers in quotes")]
pub enum ClaimValues {
    /// One value.
    One(String),
    /// Any of these values.
    Any(Vec<String>),
}

impl ClaimValues {
    /// Returns the values. Each can contain one `*`.
    pub fn patterns(&self) -> &[String] {
        match self {
            Self::One(value) => std::slice::from_ref(value),
            Self::Any(values) => values,
        }
    }
}

impl Default for Issuer {
    fn default() -> Self {
        Self {
            issuer: String::new(),
            audiences: Vec::new(),
            client_id: String::new(),
            client_secret: Secret::default(),
            scopes: ["openid", "email", "profile"].map(str::to_owned).into(),
            address: String::new(),
            required_claims: BTreeMap::new(),
            subject: "sub".to_owned(),
            trust_email: false,
            email: "email".to_owned(),
            name: "name".to_owned(),
            team: String::new(),
            teams: BTreeMap::new(),
            new_teams: false,
            role: String::new(),
            roles: BTreeMap::new(),
            priority: String::new(),
            domains: Vec::new(),
            user_profile: String::new(),
            team_profile: String::new(),
            sign_in_hours: 12,
            away_days: None,
            ca_file: String::new(),
            token_file: String::new(),
        }
    }
}

/// What is wrong with the issuers.
pub(super) fn check(issuers: &BTreeMap<String, Issuer>, found: &mut Vec<Problem>) {
    let is_address = |text: &str| Url::parse(text).is_ok_and(|url| matches!(url.scheme(), "http" | "https"));
    for (name, issuer) in issuers {
        let mut wrong = |key: &str, problem: &str| found.push(Problem::new(format!("issuers.{name}.{key}"), problem));
        if issuer.issuer != KUBERNETES && !is_address(&issuer.issuer) {
            wrong("issuer", "must be an address, as its tokens have it in `iss`, or kubernetes");
        }
        if Url::parse(&issuer.issuer)
            .is_ok_and(|url| url.scheme() == "http" && !is_loopback(url.host_str().unwrap_or_default()))
        {
            wrong(
                "issuer",
                "must begin with https://: whoever can change its keys on their way can sign in as anybody",
            );
        }
        if issuer.audiences.is_empty() && issuer.client_id.is_empty() {
            wrong("audiences", "must name what tokens are for, or client_id what people sign in with");
        }
        if !issuer.address.is_empty() && !is_address(&issuer.address) {
            wrong("address", "must be like https://gateway.example.com");
        }
        if issuer.subject.is_empty() {
            wrong("subject", "must name a claim, e.g. sub");
        }
        for (claim, values) in &issuer.required_claims {
            let is_valid = |value: &String| !value.is_empty() && value.matches('*').count() <= 1;
            if values.patterns().is_empty() || !values.patterns().iter().all(is_valid) {
                wrong("required_claims", &format!("`{claim}` must list at least one value, each with at most one `*`"));
            }
        }
        if issuer.sign_in_hours == 0 {
            wrong("sign_in_hours", "must be at least 1");
        }
        let unknown = |role: &&String| !ROLES.contains(&role.as_str());
        if let Some(role) = issuer.roles.values().find(unknown) {
            let names = ROLES.join(", ");
            wrong("roles", &format!("`{role}` is none: they are {names}"));
        }
    }
}

fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
}

/// The gateway's address as the sender of a request sees it, where `address` does not say it. An issuer sends nobody to one that was not
/// registered there.
pub fn seen_address(headers: &HeaderMap, authority: Option<&str>) -> String {
    let text = |name: &str| headers.get(name)?.to_str().ok()?.split(',').next().map(str::trim);
    let host = text("x-forwarded-host").or_else(|| text("host")).or(authority).unwrap_or("localhost");
    let is_here = is_loopback(host.rsplit_once(':').map_or(host, |(name, _)| name));
    format!("{}://{host}", text("x-forwarded-proto").unwrap_or(if is_here { "http" } else { "https" }))
}
