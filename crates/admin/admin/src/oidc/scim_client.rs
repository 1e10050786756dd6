//! Authenticates an issuer's directory by its SCIM token, and derives the directory's rules from the issuer's settings.

use super::claims::ROLE_ORDER;
use base::clock::boot_us;
use gateway_config::{Issuer, request_base_url};
use http::request::Parts;
use http::uri::Authority;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use store::identity::{KeyHash, RoleMapping, ScimDirectory};

/// The minimum length of a token, so that it cannot be guessed.
const TOKEN_CHARS_MIN: usize = 32;

/// In each interval, a node records a directory's first request and at most `RECORDS_MAX` requests in total.
const RECORD_INTERVAL_US: u64 = 10_000_000;
const RECORDS_MAX: u32 = 20;

/// The directory of an issuer that has a `scim_token`.
#[derive(Clone)]
pub(crate) struct ScimClient {
    pub(crate) directory: Arc<ScimDirectory>,
    config: Arc<Issuer>,
    recorded: Arc<Mutex<RecordedRequests>>,
}

#[derive(Default)]
struct RecordedRequests {
    interval_end_us: u64,
    count: u32,
}

impl ScimClient {
    /// Returns the client of the issuer `name`, or `None` if the issuer has no `scim_token`.
    pub(super) fn from_config(name: &str, issuers: &BTreeMap<String, Issuer>) -> Option<Self> {
        let config = issuers.get(name).filter(|config| !config.scim_token.is_empty())?;
        let domains = issuers.values().flat_map(|issuer| &issuer.domains);
        let is_own = |domain: &String| config.domains.iter().any(|own| own.eq_ignore_ascii_case(domain));
        let roles = ROLE_ORDER.into_iter().rev().flat_map(|role| {
            config.roles.iter().filter_map(move |(group, value)| {
                let (name, team) = Issuer::split_role(value);
                (name == role.as_str()).then(|| RoleMapping {
                    group: group.clone(),
                    role,
                    team: team.map(str::to_owned),
                })
            })
        });
        // Teams and roles each have one source, so that sign-ins and the directory do not undo each other's changes.
        let directory = ScimDirectory {
            issuer: name.to_owned(),
            issuer_url: config.issuer.clone(),
            user_profile: config.user_profile.clone(),
            foreign_domains: domains.filter(|domain| !is_own(domain)).cloned().collect(),
            teams: config.team.is_empty().then(|| config.teams.clone()),
            roles: if config.role.is_empty() { roles.collect() } else { Vec::new() },
        };
        Some(Self { directory: Arc::new(directory), config: Arc::new(config.clone()), recorded: Arc::default() })
    }

    /// Returns the hash of the token, or the reason why the token is unusable.
    pub(crate) async fn token_hash(&self) -> Result<KeyHash, String> {
        let token = self.config.scim_token.fetch().await.map_err(|error| error.to_string())?;
        if token.len() < TOKEN_CHARS_MIN {
            return Err(format!("it has fewer than {TOKEN_CHARS_MIN} characters"));
        }
        Ok(KeyHash::from_secret(&token))
    }

    /// Returns the gateway's URL as the directory sees it.
    pub(crate) fn public_url(&self, head: &Parts) -> String {
        match self.config.address.trim_end_matches('/') {
            "" => request_base_url(&head.headers, head.uri.authority().map(Authority::as_str)),
            address => address.to_owned(),
        }
    }

    /// Returns whether to record a request in the database, and counts it if so.
    pub(crate) fn should_record(&self, is_rejection: bool) -> bool {
        let now_us = boot_us();
        let mut recorded = self.recorded.lock();
        if now_us >= recorded.interval_end_us {
            *recorded = RecordedRequests { interval_end_us: now_us + RECORD_INTERVAL_US, count: 0 };
        }
        let should_record = recorded.count < if is_rejection { RECORDS_MAX } else { 1 };
        recorded.count += u32::from(should_record);
        should_record
    }
}
