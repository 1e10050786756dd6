//! Authenticates buyers, who call this gateway with a marketplace pass instead of an API key.

use super::{Deal, Marketplace, Member, REQUEST_ID_HEADER, RunningSale, SIGNATURE_HEADER, header_text};
use crate::admission::claims::{ClaimOutcome, propose_claim};
use crate::error::Error;
use base::clock;
use gateway_config::Publication;
use http::{HeaderMap, HeaderName};
use ledger::entry::Op;
use ledger::model::{
    BucketLimit, KeyId, NodeId, PoolLimits, Priority, QuotaLimit, QuotaWindow, Quotas, Scope, ScopeKind, TenantLimits,
};
use market_protocol::PublicKey;
use market_protocol::pass::{HEADERS, Pass, PassError, Request};
use serde_json::json;
use sha2::{Digest, Sha256};
use std::sync::Arc;
use store::identity::{Caller, OwnerList, Scopes, Tier};

/// The header that carries a buyer's pass, which is an access token signed by the marketplace.
pub const PASS_HEADER: HeaderName = HeaderName::from_static(HEADERS[0]);

/// The time for which a buyer's request ID is remembered in order to reject replays, in microseconds. It is longer than
/// the validity of a request's signature.
const REPLAY_WINDOW_US: u64 = 300_000_000;

/// The priority of requests from marketplace buyers. A higher number means a lower priority, so no configurable
/// priority is lower than this one.
const BUYER_PRIORITY: Priority = Priority(31);

/// A request from a marketplace buyer whose pass (a signed access token) has been verified.
#[derive(Debug)]
pub struct BuyerRequest {
    member: Arc<Member>,
    pass: Arc<Pass>,
    publication: Publication,
}

impl Marketplace {
    /// Reads and verifies the marketplace pass (a signed access token) that a buyer sends in place of an API key.
    ///
    /// # Errors
    ///
    /// Returns [`Error::BadPass`] if the pass is not valid for this gateway.
    pub fn authenticate_buyer(&self, headers: &HeaderMap) -> Result<BuyerRequest, Error> {
        let bad = |cause: PassError| Error::BadPass { reason: cause.to_string() };
        // This is not the buyer's fault, so return an error that makes its gateway try another supplier.
        let nothing_sold = || Error::NoSupplier { reason: "this gateway no longer sells the model".to_owned() };
        let member = self.member().filter(|member| member.is_selling()).ok_or_else(nothing_sold)?;
        let key = member.agreement().signing_key.as_deref().and_then(|key| PublicKey::parse(key).ok());
        let endpoint = member.marketplace_config().endpoint.trim_end_matches('/');
        let pass = Pass::verify(
            header_text(headers, &PASS_HEADER),
            &key.ok_or_else(nothing_sold)?,
            endpoint,
            clock::wall_us() / 1_000_000,
        );
        let pass = Arc::new(pass.map_err(bad)?);
        let publication = member.publications().find(|publication| publication.pool == pass.model);
        let publication = publication.ok_or_else(nothing_sold)?;
        Ok(BuyerRequest { member: member.clone(), pass, publication })
    }
}

impl BuyerRequest {
    /// Returns the name of the pool (model) whose capacity the buyer purchased.
    pub fn pool(&self) -> &str {
        &self.publication.pool
    }

    /// Builds the `Caller` that represents the marketplace buyer in admission control, with the lowest priority.
    ///
    /// The caller is restricted to the purchased model, the budget of its pass, and the share of the pool's limits that
    /// is for sale.
    pub fn caller(&self, limits: &PoolLimits) -> Arc<Caller> {
        let Self { member, pass, publication } = self;
        let key_id = derive_id("pass", &pass.id);
        let budget = Some(QuotaLimit::hard(pass.max_nano_usd));
        // A renewed pass has a larger budget and a later expiry, so the expiry serves as the version.
        let pass_limits = TenantLimits {
            quotas: Quotas::default().with(QuotaWindow::Total.budget(), budget),
            ..TenantLimits::unlimited(Scope { kind: ScopeKind::Key, id: key_id }, pass.until_s)
        };
        let all_buyers = Scope { kind: ScopeKind::Team, id: derive_id("sold", &publication.pool) };
        let version = member.started_s.saturating_add(member.agreement().version);
        let all_buyers = buyer_limits(limits, u64::from(publication.share_percent), all_buyers, version);
        Arc::new(Caller {
            owners: OwnerList::for_key(KeyId(key_id), 1),
            key_name: format!("buyer {}", pass.buyer).into(),
            key_prefix: "marketplace".into(),
            tier: Tier::External,
            priority: BUYER_PRIORITY,
            ceiling: BUYER_PRIORITY,
            tenants: Arc::new([pass_limits, all_buyers]),
            session: None,
            scopes: Scopes::default(),
            role: None,
            expires_at: None,
            details: store::identity::CallerDetails::for_model(&pass.model),
            request_tokens_max: None,
            degraded: None,
            pass: Some(pass.clone()),
        })
    }

    /// Verifies that the buyer signed this exact request and that it is not a replay, then registers the sale. `body`
    /// is the hex-encoded SHA-256 of the request body, and `own` is this gateway's ID for the request. Returns a `Deal`
    /// for reporting the usage to the marketplace, and a guard that tracks the sale while it runs.
    ///
    /// # Errors
    /// Returns [`Error::BadPass`] if verification fails, or [`Error::ReplayCheckUnavailable`] if the cluster cannot
    /// check for a replay, even after the time that a leader election takes.
    pub async fn accept(&self, headers: &HeaderMap, body: &str, own: [u8; 16]) -> Result<(Deal, RunningSale), Error> {
        let Self { member, pass, publication } = self;
        let request = header_text(headers, &REQUEST_ID_HEADER);
        let signed = header_text(headers, &SIGNATURE_HEADER);
        let (at_s, signature) = signed.split_once('.').unwrap_or_default();
        let signed_request = Request { pass: &pass.id, id: request, body_hash: body, at_s: at_s.parse().unwrap_or(0) };
        let checked = pass.verify_request(&signed_request, signature, clock::wall_us() / 1_000_000);
        checked.map_err(|cause| Error::BadPass { reason: cause.to_string() })?;
        let claim = Op::Claim {
            key: derive_id(&pass.id, request),
            node: NodeId(member.leader.group().identity().node_id),
            request: own,
            asked: derive_id("asked", body),
            ttl_us: REPLAY_WINDOW_US,
        };
        match propose_claim(&member.leader, claim).await.outcome {
            ClaimOutcome::Acquired => {}
            ClaimOutcome::Taken => {
                return Err(Error::BadPass { reason: "this request ID has already been used".to_owned() });
            }
            ClaimOutcome::Unavailable => return Err(Error::ReplayCheckUnavailable),
        }
        let sale = member.sales.start(&publication.pool.as_str().into());
        let proof = json!({ "body": body, "at_s": signed_request.at_s, "signature": signature });
        let ids = [request.to_owned(), pass.id.clone()];
        let deal = Deal::for_sale(
            &member.reports,
            ids,
            &pass.model.as_str().into(),
            pass.price,
            (proof, sale.preempted.clone()),
        );
        Ok((deal, sale))
    }
}

fn derive_id(kind: &str, name: &str) -> [u8; 16] {
    let hash = Sha256::new().chain_update(kind).chain_update([0]).chain_update(name).finalize();
    std::array::from_fn(|at| hash[at])
}

/// Returns the limits that all marketplace buyers of a model share: `percent` percent of the model's request, token and
/// concurrency limits.
fn buyer_limits(limits: &PoolLimits, percent: u64, scope: Scope, version: u64) -> TenantLimits {
    let share = |units: u64| (units.saturating_mul(percent) / 100).max(1);
    let bucket = |limit: Option<BucketLimit>| {
        limit.map(|mut limit| {
            limit.rate.units = share(limit.rate.units);
            limit.burst = share(limit.burst);
            limit
        })
    };
    TenantLimits {
        requests: bucket(limits.requests),
        tokens: bucket(limits.tokens),
        concurrent: limits.concurrent.map(share),
        ..TenantLimits::unlimited(scope, version)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ledger::model::Rate;

    #[test]
    fn buyers_share_a_fraction_of_each_limit_and_at_least_one_permit() {
        let limits = PoolLimits {
            concurrent: Some(9),
            requests: Some(BucketLimit { rate: Rate::per_sec(10), burst: 20 }),
            ..PoolLimits::default()
        };
        let scope = Scope { kind: ScopeKind::Team, id: [1; 16] };
        let half = buyer_limits(&limits, 50, scope, 1);
        assert_eq!(
            (half.concurrent, half.requests.unwrap().rate, half.requests.unwrap().burst),
            (Some(4), Rate::per_sec(5), 10)
        );
        assert_eq!(buyer_limits(&limits, 1, scope, 1).concurrent, Some(1));
    }
}
