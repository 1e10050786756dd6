//! Decides whether a scrape receives the metrics that name teams or spend.

use gateway_config::{Secret, SecretError};
use http::header::{AUTHORIZATION, HeaderMap};
use sha2::{Digest, Sha256};

/// The metrics that a scrape can read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScrapeAccess {
    /// All metrics except the team metrics.
    Public,
    /// All metrics.
    Teams,
    /// No metrics, because the scrape has credentials that are not the metrics token.
    Denied,
}

/// Compares a scrape's `Authorization` header with the metrics token. Without a configured token, the header is
/// ignored, because a proxy in front of the gateway may require it.
pub(super) async fn authorize(token: &Secret, headers: &HeaderMap) -> Result<ScrapeAccess, SecretError> {
    let Some(header) = headers.get(AUTHORIZATION).filter(|_| !token.is_empty()) else {
        return Ok(ScrapeAccess::Public);
    };
    let credentials = header.to_str().ok().and_then(|text| text.split_once(' '));
    let Some((_, presented)) = credentials.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer")) else {
        return Ok(ScrapeAccess::Denied);
    };
    // The time that it takes to compare two digests reveals nothing about the token.
    let is_valid = Sha256::digest(presented.trim()) == Sha256::digest(token.fetch().await?);
    Ok(if is_valid { ScrapeAccess::Teams } else { ScrapeAccess::Denied })
}
