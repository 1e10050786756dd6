//! Marketplace participation: buys responses from models that this gateway lacks, and sells capacity that its own users
//! leave idle.
//!
//! The operator must opt in. With the default settings, the gateway never contacts the marketplace.

mod account;
mod agreement;
mod buyer_auth;
mod client;
mod maintenance;
mod peer_calls;
mod preemption;
mod reports;
mod sales;
mod supplier_cache;
mod trade_meter;
mod trade_tracker;

pub use account::{Account, AccountError, SignUpOutcome};
pub use agreement::{Agreement, BUYER_TERMS, ListedOffer, SELLER_TERMS, TERMS_VERSION, TermsReply};
pub use buyer_auth::PASS_HEADER;
pub use peer_calls::{AgreementCall, PreemptionCall};
pub use sales::RunningSale;
pub use trade_meter::TradeMeter;
pub use trade_tracker::{Deal, PREEMPTED_MARKER};

use crate::error::Error;
use crate::error::rejection::FREE_TIER;
use crate::routing::Target;
use crate::routing::destinations::Restrictions;
use base::clock;
use client::{MarketplaceClient, MarketplaceError};
use gateway_config::{Config, Publication};
use http::{HeaderMap, HeaderName, HeaderValue, Method};
use ledger::model::{QuotaWindow, TenantLimits};
use market_protocol::SigningKey;
use market_protocol::pass::{HEADERS, Request};
use parking_lot::RwLock;
use raft::Leader;
use reports::Reports;
use sales::Sales;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use store::identity::{Caller, Identity, Limits, ZoneName};
use supplier_cache::SupplierCache;

/// The header that carries the buyer's request ID.
const REQUEST_ID_HEADER: HeaderName = HeaderName::from_static(HEADERS[1]);
/// The header that carries the signing time in Unix seconds and the signature, separated by a period.
const SIGNATURE_HEADER: HeaderName = HeaderName::from_static(HEADERS[2]);

/// This node's handle to the marketplace. Clones share the same state.
#[derive(Clone, Debug)]
pub struct Marketplace(base::OpaqueArc<MarketplaceState>);

impl Default for Marketplace {
    fn default() -> Self {
        Self(base::OpaqueArc::new(MarketplaceState::default()))
    }
}

#[derive(Debug, Default)]
struct MarketplaceState {
    parts: Option<MemberParts>,
    /// The state of the gateway's marketplace account, or `None` if the gateway has no account.
    member: RwLock<Option<Arc<Member>>>,
    /// Whether any model is for sale. The flag is cached because every request checks it.
    is_selling: Arc<AtomicBool>,
}

/// The dependencies from which a `Member` is built once the gateway has a marketplace API key.
#[derive(Debug)]
struct MemberParts {
    config: Config,
    identity: Identity,
    leader: Leader,
    folder: PathBuf,
    /// The configured API key, read once at startup.
    configured_key: String,
}

/// The state of a gateway that has a marketplace account.
#[derive(Debug)]
struct Member {
    config: Config,
    identity: Identity,
    leader: Leader,
    client: MarketplaceClient,
    supplier_cache: SupplierCache,
    reports: Reports,
    sales: Sales,
    is_selling: Arc<AtomicBool>,
    /// The boot clock time until which this node sends no preemption requests, which ask other nodes to free capacity
    /// by canceling a marketplace buyer's request. The time is set when no node had a request to cancel. A task holds
    /// the lock while it queries the other nodes.
    no_sales_until: tokio::sync::Mutex<Duration>,
    agreement: RwLock<Arc<Agreement>>,
    /// The account secret, which is the same on all nodes. The cluster's signing key is derived from this secret and
    /// the cluster ID.
    secret: String,
    api_key: String,
    signing_key: OnceLock<Arc<SigningKey>>,
    /// Whether the public signing key has been registered with the marketplace.
    is_key_registered: AtomicBool,
    /// The Unix time in seconds at which this account state was created. It is used in the version numbers of the
    /// limits generated for the marketplace, so that limits generated after a restart replace the older ones.
    started_s: u64,
}

/// One request that is bought from a marketplace supplier. It consists of the signed headers to send with the upstream
/// request, and the `Deal` that reports the request's usage afterward.
#[derive(Debug)]
pub struct Purchase {
    pub headers: [(HeaderName, HeaderValue); 3],
    pub deal: Deal,
}

impl Marketplace {
    /// Returns a disabled marketplace that neither buys nor sells.
    pub fn disabled() -> Self {
        Self::default()
    }

    /// Creates a node's marketplace handle, using the configured account if there is one.
    pub fn new(config: &Config, identity: Identity, leader: Leader, data_dir: &Path) -> Result<Self, SetupError> {
        let key = config.provider.marketplace.api_key.provider_key().reveal();
        let key = key.map_err(|error| SetupError(format!("provider.marketplace.api_key: {error}")))?;
        let parts = MemberParts {
            config: config.clone(),
            identity,
            leader,
            folder: data_dir.join("marketplace"),
            configured_key: key.clone(),
        };
        let shared = MarketplaceState { parts: Some(parts), ..MarketplaceState::default() };
        let marketplace = Self(base::OpaqueArc::new(shared));
        let key = key.trim();
        if !key.is_empty() {
            marketplace.activate_account(key, key).map_err(SetupError)?;
        }
        Ok(marketplace)
    }

    /// Starts using a marketplace account that was created with a gateway command. Does nothing if the API key in the
    /// configuration has changed since the account was created, because that key takes precedence.
    pub fn set_account(&self, account: &Account) {
        let is_overruled = account.instead_of != account::key_fingerprint(&self.configured_key());
        let is_known = self.member().is_some_and(|member| member.api_key == account.api_key);
        if is_overruled || is_known {
            return;
        }
        if let Err(cause) = self.activate_account(&account.api_key, &account.secret) {
            tracing::error!(cause, "this node cannot use the marketplace");
        }
    }

    fn activate_account(&self, api_key: &str, secret: &str) -> Result<(), String> {
        let Some(MemberParts { config, identity, leader, folder, .. }) = &self.0.parts else { return Ok(()) };
        let market = &config.provider.marketplace;
        let service = MarketplaceClient::new(&market.base_url, api_key)?;
        std::fs::create_dir_all(folder).map_err(|error| format!("{}: {error}", folder.display()))?;
        let before = self.member();
        let member = Member {
            supplier_cache: SupplierCache::open(service.clone(), market, folder.join("found.json")),
            reports: before
                .as_ref()
                .map_or_else(|| Reports::open(folder.join("reports")), |member| member.reports.clone()),
            config: config.clone(),
            identity: identity.clone(),
            leader: leader.clone(),
            client: service,
            sales: before.as_ref().map_or_else(Sales::default, |member| member.sales.clone()),
            is_selling: self.0.is_selling.clone(),
            no_sales_until: tokio::sync::Mutex::default(),
            agreement: RwLock::new(before.map_or_else(Arc::default, |member| member.agreement())),
            secret: secret.to_owned(),
            api_key: api_key.to_owned(),
            signing_key: OnceLock::new(),
            is_key_registered: AtomicBool::new(false),
            started_s: clock::wall_us() / 1_000_000,
        };
        *self.0.member.write() = Some(Arc::new(member));
        Ok(())
    }

    fn member(&self) -> Option<Arc<Member>> {
        self.0.member.read().clone()
    }

    fn config(&self) -> Option<&Config> {
        self.0.parts.as_ref().map(|parts| &parts.config)
    }

    fn configured_key(&self) -> String {
        self.0.parts.as_ref().map(|parts| parts.configured_key.clone()).unwrap_or_default()
    }

    /// Returns a name for this cluster to use on the marketplace. It is a hash of the cluster ID, so it reveals nothing
    /// about the cluster.
    fn cluster_name(&self) -> Result<String, String> {
        let id = self.0.parts.as_ref().and_then(|parts| parts.leader.group().cluster_id());
        let id = id.ok_or("the cluster has no ID yet")?;
        Ok(hex::encode(Sha256::new().chain_update(b"name at a marketplace").chain_update(id).finalize()))
    }

    /// Returns the reason that a caller cannot use any supplier, or `None` if the caller can.
    pub fn denial_reason(&self, caller: &Caller) -> Option<&'static str> {
        let Some(member) = self.member().filter(|member| member.is_buying()) else {
            return Some(
                "buying is disabled on this gateway (an administrator can enable it with `gateway marketplace \
                 enable --buy`)",
            );
        };
        match () {
            () if caller.pass.is_some() => Some("capacity bought on the marketplace cannot be resold"),
            () if !member.agreement().allows(caller.key_id(), caller.team(), None) => Some(
                "this API key and its team are not allowed to use suppliers (an administrator can allow \
                 them with `gateway marketplace allow`)",
            ),
            () => None,
        }
    }

    /// Returns the suppliers of a model that a caller can use, best first.
    pub async fn suppliers(&self, model: &Arc<str>, caller: &Caller) -> Result<Vec<Arc<Target>>, Error> {
        let none = |reason: String| Error::NoSupplier { reason };
        let member = self.member().ok_or_else(|| none("the marketplace is disabled".to_owned()))?;
        let (found, _) = member.supplier_cache.get(model).await.map_err(|cause| none(cause.to_string()))?;
        let agreement = member.agreement();
        let restrictions = Restrictions::for_caller(caller);
        let may_reach = |target: &Arc<Target>| {
            let supplier = target.supplier.as_ref();
            supplier.is_some_and(|supplier| agreement.allows(caller.key_id(), caller.team(), Some(&supplier.id)))
                && restrictions.check_region(target, model).is_ok()
        };
        Ok(found.into_iter().filter(may_reach).collect())
    }

    /// Returns the marketplace free tier limit, which is a cluster-wide daily quota on the number of requests to
    /// suppliers. Returns `None` if the gateway has no marketplace account or `free_tier_limit` is 0.
    pub fn free_tier(&self) -> Option<TenantLimits> {
        let member = self.member()?;
        let requests_per_day = member.config.provider.marketplace.free_tier_limit;
        let limits = Limits { time_zone: ZoneName::parse("UTC").unwrap_or_default(), ..Limits::default() };
        let limits = limits.with_quota(QuotaWindow::Day.requests(), requests_per_day);
        (requests_per_day > 0).then(|| limits.to_tenant_limits(FREE_TIER, member.started_s, base::clock::wall_us()))
    }

    /// Signs a request to the marketplace supplier `target`, and returns the headers to send and the deal that tracks
    /// the usage. `request` is the request ID. Returns `None` if the target is not a supplier or the request cannot be
    /// signed.
    pub fn purchase(&self, target: &Target, request: &str, wire: dialects::Wire, body: &[u8]) -> Option<Purchase> {
        let member = self.member()?;
        let supplier = target.supplier.as_ref()?;
        let signing = member.signing_key()?;
        let pass = supplier.pass();
        let at_s = clock::wall_us() / 1_000_000;
        let meter = TradeMeter::new(wire, body).ok()?;
        let body = hex::encode(Sha256::digest(body));
        let long_lived = pass.long_lived.as_ref().filter(|_| pass.until_s <= at_s);
        let signed_pass = long_lived.unwrap_or(&pass.signed);
        let header_values =
            Request { pass: &pass.id, id: request, body_hash: &body, at_s }.signed_headers(signed_pass, &signing);
        let header = |(name, text)| Some((HeaderName::from_static(name), HeaderValue::try_from(text).ok()?));
        let [Some(pass_header), Some(id), Some(signature)] = header_values.map(header) else { return None };
        let headers = [pass_header, id, signature];
        let ids = [request.to_owned(), pass.id.clone()];
        let deal = Deal::for_purchase(&member.reports, &signing, ids, supplier, meter);
        if supplier.needs_renewal() {
            let supply = member.supplier_cache.clone();
            let model = supplier.model.clone();
            tokio::spawn(async move { supply.renew_passes(&model).await });
        }
        Some(Purchase { headers, deal })
    }

    /// Fetches new passes (access tokens with a spending limit) for the suppliers of a model. Called after a supplier
    /// rejected a pass because its spending limit was reached.
    pub async fn renew_passes(&self, model: &Arc<str>) {
        if let Some(member) = self.member() {
            member.supplier_cache.replace_spent_passes(model).await;
        }
    }

    /// Returns whether this gateway sells capacity on the marketplace. If it does, a request from one of its own
    /// clients may be able to free capacity by canceling a buyer's request.
    pub fn is_selling(&self) -> bool {
        self.0.is_selling.load(Ordering::Relaxed)
    }

    /// Returns whether the configuration sets no maximum purchase price (`max_price_usd_per_million`). Without that
    /// price, the gateway cannot buy on the marketplace, even if the operator has accepted the terms.
    pub fn is_max_price_unset(&self) -> bool {
        self.config().is_some_and(|config| config.provider.marketplace.max_price_usd_per_million <= 0.0)
    }

    /// Returns the marketplace status as shown to operators.
    pub fn status_json(&self) -> Value {
        let terms = json!({ "version": TERMS_VERSION, "buying": BUYER_TERMS, "selling": SELLER_TERMS });
        let Some(member) = self.member() else {
            return json!({
                "account": false, "buys": false, "sells": false, "terms": terms,
                "marketplace": self.config().map(|config| gateway_config::redact::url(&config.provider.marketplace.base_url)),
                "next": "Create an account with `gateway marketplace enable`. If the marketplace administrator \
                    issues API keys, set `provider.marketplace.api_key` instead.",
            });
        };
        let agreement = member.agreement();
        let market = &member.config.provider.marketplace;
        json!({
            "account": true, "buys": member.is_buying(), "sells": member.is_selling(), "marketplace": gateway_config::redact::url(&market.base_url),
            "buying": agreement.buying, "selling": agreement.selling, "allowed": agreement.allowed,
            "published": member.publications().collect::<Vec<_>>(), "listed": agreement.listed, "terms": terms,
        })
    }

    /// Applies `edit` to the cluster's marketplace settings in the database, and notifies the other nodes. The change
    /// takes effect on this node immediately.
    pub async fn update_agreement(&self, edit: impl Fn(&mut Agreement)) -> Result<(), AgreementError> {
        let member = self.member().ok_or(AgreementError::NoAccount)?;
        let agreement = agreement::update(&member.identity, edit).await.map_err(AgreementError::Database)?;
        member.cache_agreement(agreement);
        // The next request can arrive at any node, so all nodes must be ready to serve it.
        tokio::join!(member.ensure_key_registered(), member.notify_peers());
        Ok(())
    }

    /// Checks whether this gateway can offer a model for sale with the settings in `publication`. Returns the name of
    /// the invalid field and an error message, or `None` if no problem is found.
    pub fn validate_publication(&self, publication: &Publication) -> Option<(&'static str, String)> {
        let member = self.member()?;
        let no_endpoint = member.config.provider.marketplace.endpoint.is_empty();
        let no_endpoint = no_endpoint.then(|| {
            (
                "pool",
                "set `provider.marketplace.endpoint` first, to the URL at which buyers can reach this gateway"
                    .to_owned(),
            )
        });
        publication.problem(&member.config).or(no_endpoint)
    }

    /// Returns the current suppliers of a model, formatted for display.
    pub async fn list_suppliers(&self, model: &str) -> Result<Vec<Value>, AccountError> {
        let member = self.member().filter(|member| member.is_buying()).ok_or(AccountError::BuyingDisabled)?;
        let (found, _) = member.supplier_cache.get(&model.into()).await.map_err(AccountError::from_request)?;
        Ok(supplier_cache::to_json(&found))
    }

    /// Returns the account's balance and a daily summary of purchases and sales.
    ///
    /// # Errors
    ///
    /// Returns an error if there is no account, the terms are not accepted, or the marketplace request fails.
    pub async fn spend_summary(&self) -> Result<Value, AccountError> {
        let member = self.member().ok_or(AccountError::NoAccount)?;
        if !member.is_buying() && !member.is_selling() {
            return Err(AccountError::TermsNotAccepted);
        }
        let ask =
            async |path: &str| member.client.request(Method::GET, path, None).await.map_err(AccountError::from_request);
        let account = ask("/users/me").await?;
        let summary = ask("/usage/summary").await?;
        Ok(json!({ "account": account, "summary": summary["summary"] }))
    }
}

/// The error for a configured marketplace account that this node cannot use.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct SetupError(String);

/// The reason that the cluster's marketplace settings could not be updated.
#[derive(Debug)]
pub enum AgreementError {
    /// The gateway has no marketplace account.
    NoAccount,
    /// The database is unavailable.
    Database(sqlx::Error),
}

impl Member {
    fn agreement(&self) -> Arc<Agreement> {
        self.agreement.read().clone()
    }

    /// Replaces this node's cached marketplace settings with `agreement`, unless `agreement` has an older version.
    fn cache_agreement(&self, agreement: Agreement) {
        let mut known = self.agreement.write();
        if agreement.version >= known.version {
            *known = Arc::new(agreement);
        }
        drop(known);
        self.is_selling.store(self.is_selling(), Ordering::Relaxed);
    }

    fn marketplace_config(&self) -> &gateway_config::Marketplace {
        &self.config.provider.marketplace
    }

    /// Returns whether the operator has accepted the current marketplace terms. `terms_reply` is the operator's stored
    /// acceptance or rejection. If it is `None`, the consent in the configuration applies.
    fn has_accepted_terms(&self, terms_reply: Option<&TermsReply>) -> bool {
        match terms_reply {
            Some(reply) => reply.agrees && reply.terms == TERMS_VERSION,
            None => self.marketplace_config().enabled && self.marketplace_config().consent == TERMS_VERSION,
        }
    }

    fn is_buying(&self) -> bool {
        self.has_accepted_terms(self.agreement().buying.as_ref())
    }

    fn is_selling(&self) -> bool {
        self.marketplace_config().sells
            && self.has_accepted_terms(self.agreement().selling.as_ref())
            && self.publications().next().is_some()
    }

    /// Returns the models that this gateway offers for sale. A model that was published or withdrawn by command
    /// overrides its entry in the configuration.
    fn publications(&self) -> impl Iterator<Item = Publication> {
        let agreement = self.agreement();
        let configured =
            self.marketplace_config().publish.iter().filter(|one| !agreement.sold.contains_key(&one.pool)).cloned();
        let sold = agreement.sold.values().flatten().cloned();
        configured.chain(sold).collect::<Vec<_>>().into_iter()
    }

    /// Returns this cluster's signing key. It is derived from the cluster ID and the account secret, a combination that
    /// no other party has.
    fn signing_key(&self) -> Option<Arc<SigningKey>> {
        if let Some(signing) = self.signing_key.get() {
            return Some(signing.clone());
        }
        let cluster = self.leader.group().cluster_id()?;
        let seed = Sha256::new().chain_update(b"gateway of a marketplace").chain_update(cluster);
        let seed = seed.chain_update(&self.secret);
        Some(self.signing_key.get_or_init(|| Arc::new(SigningKey::from_seed(&seed.finalize().into()))).clone())
    }
}

/// Returns the value of a marketplace header, or an empty string if it is missing or invalid.
fn header_text<'a>(headers: &'a HeaderMap, name: &HeaderName) -> &'a str {
    headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}
