//! Takes part in a marketplace, where the operator has agreed to it: buys answers of models that this gateway lacks, and sells what its own
//! users leave free. With defaults not one call leaves.

mod account;
mod agreement;
mod deal;
mod reports;
mod room;
mod sales;
mod service;
mod supply;
mod upkeep;
mod visitors;

pub use account::{Account, SignUp};
pub use agreement::{Agreement, BUYING, Listed, Reply, SELLING, TERMS_VERSION};
pub use deal::{Deal, TAKEN_BACK};
pub use sales::RunningSale;
pub use visitors::PASS;

use crate::error::Error;
use crate::refusal::FREE_TIER;
use crate::routing::Target;
use base::clock;
use http::{HeaderMap, HeaderName, HeaderValue, Method};
use ledger::model::{QuotaWindow, TenantLimits};
use raft::Leader;
use reports::Reports;
use sales::Sales;
use serde_json::{Value, json};
use service::{NoAnswer, Service};
use sha2::{Digest, Sha256};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, PoisonError, RwLock};
use std::time::Duration;
use store::config::{self, Config, Publication};
use store::identity::{Caller, Identity, Limits, ZoneName};
use supply::Supply;
use trade::SigningKey;
use trade::pass::{HEADERS, Request};

/// The id that a buyer gives its request.
const REQUEST: HeaderName = HeaderName::from_static(HEADERS[1]);
/// When it was signed, in seconds since 1970, a point, and the signature.
const SIGNATURE: HeaderName = HeaderName::from_static(HEADERS[2]);

/// What this node does on the marketplace. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct Marketplace(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    parts: Option<Parts>,
    /// None without an account.
    member: RwLock<Option<Arc<Member>>>,
    /// Whether anything is on sale, for those who look with every request.
    is_selling: Arc<AtomicBool>,
}

/// What a member is made of.
#[derive(Debug)]
struct Parts {
    config: Config,
    identity: Identity,
    leader: Leader,
    folder: PathBuf,
    /// The configured API key, read once at startup.
    configured_key: String,
}

/// A gateway with an account there.
#[derive(Debug)]
struct Member {
    config: Config,
    identity: Identity,
    leader: Leader,
    service: Service,
    supply: Supply,
    reports: Reports,
    sales: Sales,
    is_selling: Arc<AtomicBool>,
    /// Until when no node has anything to end for one of our own requests; held by whoever asks them.
    empty_until: tokio::sync::Mutex<Duration>,
    agreement: RwLock<Arc<Agreement>>,
    /// What the key for signatures is made of, with the cluster's id: the same on all nodes.
    secret: String,
    api_key: String,
    signing: OnceLock<Arc<SigningKey>>,
    /// Whether the marketplace knows that key.
    is_introduced: AtomicBool,
    /// Versions of limits that only this module makes are later than those of earlier lives.
    began_s: u64,
}

/// What an upstream call to a supplier carries.
#[derive(Debug)]
pub struct Purchase {
    pub headers: [(HeaderName, HeaderValue); 3],
    pub deal: Deal,
}

impl Marketplace {
    /// Nothing is bought or sold.
    pub fn off() -> Self {
        Self::default()
    }

    /// That of a node, with the account of the configuration if there is one.
    ///
    /// # Errors
    /// When the key cannot be read, or the HTTP client cannot start.
    pub fn new(config: &Config, identity: Identity, leader: Leader, data_dir: &Path) -> Result<Self, String> {
        let key = config.provider.marketplace.api_key.reveal();
        let key = key.map_err(|error| format!("provider.marketplace.api_key: {error}"))?;
        let parts = Parts {
            config: config.clone(),
            identity,
            leader,
            folder: data_dir.join("marketplace"),
            configured_key: key.clone(),
        };
        let shared = Shared { parts: Some(parts), ..Shared::default() };
        let marketplace = Self(Arc::new(shared));
        let key = key.trim();
        if !key.is_empty() {
            marketplace.join(key, key)?;
        }
        Ok(marketplace)
    }

    /// Takes part with an account that was made by command. One that came into the configuration since counts instead.
    pub fn set_account(&self, account: &Account) {
        let is_overruled = account.instead_of != account::mark(&self.configured_key());
        let is_known = self.member().is_some_and(|member| member.api_key == account.api_key);
        if is_overruled || is_known {
            return;
        }
        if let Err(cause) = self.join(&account.api_key, &account.secret) {
            tracing::error!(cause, "this node cannot take part in the marketplace");
        }
    }

    fn join(&self, api_key: &str, secret: &str) -> Result<(), String> {
        let Some(Parts { config, identity, leader, folder, .. }) = &self.0.parts else { return Ok(()) };
        let market = &config.provider.marketplace;
        let service = Service::new(&market.base_url, api_key)?;
        std::fs::create_dir_all(folder).map_err(|error| format!("{}: {error}", folder.display()))?;
        let before = self.member();
        let member = Member {
            supply: Supply::open(service.clone(), market, folder.join("found.json")),
            reports: before
                .as_ref()
                .map_or_else(|| Reports::open(folder.join("reports")), |member| member.reports.clone()),
            config: config.clone(),
            identity: identity.clone(),
            leader: leader.clone(),
            service,
            sales: before.as_ref().map_or_else(Sales::default, |member| member.sales.clone()),
            is_selling: self.0.is_selling.clone(),
            empty_until: tokio::sync::Mutex::default(),
            agreement: RwLock::new(before.map_or_else(Arc::default, |member| member.agreement())),
            secret: secret.to_owned(),
            api_key: api_key.to_owned(),
            signing: OnceLock::new(),
            is_introduced: AtomicBool::new(false),
            began_s: clock::wall_us() / 1_000_000,
        };
        *self.0.member.write().unwrap_or_else(PoisonError::into_inner) = Some(Arc::new(member));
        Ok(())
    }

    fn member(&self) -> Option<Arc<Member>> {
        self.0.member.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn config(&self) -> Option<&Config> {
        self.0.parts.as_ref().map(|parts| &parts.config)
    }

    fn configured_key(&self) -> String {
        self.0.parts.as_ref().map(|parts| parts.configured_key.clone()).unwrap_or_default()
    }

    /// A name for the cluster that says nothing of it.
    fn cluster_name(&self) -> Result<String, String> {
        let id = self.0.parts.as_ref().and_then(|parts| parts.leader.group().cluster_id());
        let id = id.ok_or("the group has no id yet")?;
        Ok(hex::encode(Sha256::new().chain_update(b"name at a marketplace").chain_update(id).finalize()))
    }

    /// Why a caller may reach no supplier, if it may not.
    pub fn bars(&self, caller: &Caller) -> Option<&'static str> {
        let Some(member) = self.member().filter(|member| member.buys()) else {
            return Some("this gateway buys nothing: an admin changes that with `gateway marketplace enable --buy`");
        };
        match () {
            () if caller.pass.is_some() => Some("what was bought is not sold on"),
            () if !member.agreement().allows(caller.key_id, caller.team, None) => {
                Some("this API key and its team may not use any: an admin allows it with `gateway marketplace allow`")
            }
            () => None,
        }
    }

    /// The suppliers of a model that a caller may reach, the best first.
    ///
    /// # Errors
    /// [`Error::NoSupplier`].
    pub async fn suppliers(&self, model: &Arc<str>, caller: &Caller) -> Result<Vec<Arc<Target>>, Error> {
        let none = |why: String| Error::NoSupplier { why };
        let member = self.member().ok_or_else(|| none("the marketplace is off".to_owned()))?;
        let (found, _) = member.supply.of(model).await.map_err(|cause| none(cause.to_string()))?;
        let agreement = member.agreement();
        let may_reach = |target: &Arc<Target>| {
            let supplier = target.supplier.as_ref();
            supplier.is_some_and(|supplier| agreement.allows(caller.key_id, caller.team, Some(&supplier.id)))
                && caller.regions().is_none_or(|regions| target.is_within(regions, model))
        };
        Ok(found.into_iter().filter(may_reach).collect())
    }

    /// What a day's requests to suppliers count in, over the cluster.
    pub fn free_tier(&self) -> Option<TenantLimits> {
        let member = self.member()?;
        let requests_per_day = member.config.provider.marketplace.free_tier_limit;
        let limits = Limits { time_zone: ZoneName::parse("UTC").unwrap_or_default(), ..Limits::default() };
        let limits = limits.with(QuotaWindow::Day.requests(), requests_per_day);
        (requests_per_day > 0).then(|| limits.tenant(FREE_TIER, member.began_s))
    }

    /// Signs a request for a supplier.
    pub fn purchase(&self, target: &Target, request: &str, body: &[u8]) -> Option<Purchase> {
        let (member, supplier) = (self.member()?, target.supplier.as_ref()?);
        let (signing, pass, at_s) = (member.signing()?, supplier.pass(), clock::wall_us() / 1_000_000);
        let body = hex::encode(Sha256::digest(body));
        let lasting = pass.lasting.as_ref().filter(|_| pass.until_s <= at_s);
        let sealed = lasting.unwrap_or(&pass.sealed);
        let said = Request { pass: &pass.id, id: request, body: &body, at_s }.headers(sealed, &signing);
        let header = |(name, text)| Some((HeaderName::from_static(name), HeaderValue::try_from(text).ok()?));
        let [Some(pass_sealed), Some(id), Some(signature)] = said.map(header) else { return None };
        let headers = [pass_sealed, id, signature];
        let of = [request.to_owned(), pass.id.clone()];
        let deal = Deal::bought(&member.reports, &signing, of, supplier);
        if supplier.is_short() {
            let (supply, model) = (member.supply.clone(), supplier.model.clone());
            tokio::spawn(async move { supply.renew(&model).await });
        }
        Some(Purchase { headers, deal })
    }

    /// Gets new passes for a model, since one was refused as spent.
    pub async fn renew(&self, model: &Arc<str>) {
        if let Some(member) = self.member() {
            member.supply.renew(model).await;
        }
    }

    /// Whether something may run for buyers that could make room.
    pub fn is_selling(&self) -> bool {
        self.0.is_selling.load(Ordering::Relaxed)
    }

    /// Why this gateway cannot buy yet, though its operator agrees.
    pub fn is_without_price(&self) -> bool {
        self.config().is_some_and(|config| config.provider.marketplace.max_price_usd_per_million <= 0.0)
    }

    /// What an operator sees.
    pub fn shown(&self) -> Value {
        let terms = json!({ "version": TERMS_VERSION, "buying": BUYING, "selling": SELLING });
        let Some(member) = self.member() else {
            return json!({
                "account": false, "buys": false, "sells": false, "terms": terms,
                "marketplace": self.config().map(|config| store::redact::url(&config.provider.marketplace.base_url)),
                "next": "`gateway marketplace enable` makes one; or set provider.marketplace.api_key, where the marketplace's admin gives keys",
            });
        };
        let (agreement, market) = (member.agreement(), &member.config.provider.marketplace);
        json!({
            "account": true, "buys": member.buys(), "sells": member.sells(), "marketplace": store::redact::url(&market.base_url),
            "buying": agreement.buying, "selling": agreement.selling, "allowed": agreement.allowed,
            "published": member.publications().collect::<Vec<_>>(), "listed": agreement.listed, "terms": terms,
        })
    }

    /// Changes what was agreed, for all nodes; this one knows at once.
    ///
    /// # Errors
    /// When there is no account, or the database does not answer.
    pub async fn change(&self, edit: impl Fn(&mut Agreement)) -> Result<(), NotChanged> {
        let member = self.member().ok_or(NotChanged::NoAccount)?;
        let agreement = agreement::change(&member.identity, edit).await.map_err(NotChanged::Database)?;
        member.keep(agreement);
        // The next request may come to any node, and is to be served.
        tokio::join!(member.introduce(), member.have_others_look());
        Ok(())
    }

    /// What is wrong with a publication here.
    pub fn problem(&self, publication: &Publication) -> Option<(&'static str, String)> {
        let member = self.member()?;
        let no_endpoint = member.config.provider.marketplace.endpoint.is_empty();
        let no_endpoint = no_endpoint.then(|| {
            (
                "pool",
                "set provider.marketplace.endpoint first: the address at which buyers reach this gateway".to_owned(),
            )
        });
        publication.problem(&member.config).or(no_endpoint)
    }

    /// Who serves a model now, as people see it.
    ///
    /// # Errors
    /// Why nobody can be found.
    pub async fn found(&self, model: &str) -> Result<Vec<Value>, String> {
        let member = self
            .member()
            .filter(|member| member.buys())
            .ok_or("this gateway buys nothing: `gateway marketplace enable`")?;
        let (found, _) = member.supply.of(&model.into()).await.map_err(|cause| cause.to_string())?;
        Ok(supply::shown(&found))
    }

    /// The account's money, and what was bought and sold by day.
    ///
    /// # Errors
    /// Why the marketplace does not say.
    pub async fn spend(&self) -> Result<Value, String> {
        let member = self.member().ok_or("no account: `gateway marketplace enable` makes one")?;
        if !member.buys() && !member.sells() {
            return Err(
                "this gateway has not agreed to the marketplace's terms: `gateway marketplace enable`".to_owned()
            );
        }
        let ask = async |path: &str| {
            member.service.ask(Method::GET, path, None).await.map_err(|cause: NoAnswer| cause.to_string())
        };
        let (account, summary) = (ask("/users/me").await?, ask("/usage/summary").await?);
        Ok(json!({ "account": account, "summary": summary["summary"] }))
    }
}

/// Why an agreement stays as it was.
#[derive(Debug)]
pub enum NotChanged {
    /// The configuration has no account.
    NoAccount,
    /// The database does not answer.
    Database(sqlx::Error),
}

impl Member {
    fn agreement(&self) -> Arc<Agreement> {
        self.agreement.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Takes up a document that is newer than the one at hand.
    fn keep(&self, agreement: Agreement) {
        let mut known = self.agreement.write().unwrap_or_else(PoisonError::into_inner);
        if agreement.version >= known.version {
            *known = Arc::new(agreement);
        }
        drop(known);
        self.is_selling.store(self.sells(), Ordering::Relaxed);
    }

    fn market(&self) -> &config::Marketplace {
        &self.config.provider.marketplace
    }

    /// What was said by command counts, else what the configuration says.
    fn agrees(&self, said: Option<&Reply>) -> bool {
        match said {
            Some(reply) => reply.agrees && reply.terms == TERMS_VERSION,
            None => self.market().enabled && self.market().consent == TERMS_VERSION,
        }
    }

    fn buys(&self) -> bool {
        self.agrees(self.agreement().buying.as_ref())
    }

    fn sells(&self) -> bool {
        self.market().sells && self.agrees(self.agreement().selling.as_ref()) && self.publications().next().is_some()
    }

    /// What is on sale: what the configuration says, but for what was said by command since.
    fn publications(&self) -> impl Iterator<Item = Publication> {
        let agreement = self.agreement();
        let configured = self.market().publish.iter().filter(|one| !agreement.sold.contains_key(&one.pool)).cloned();
        let sold = agreement.sold.values().flatten().cloned();
        configured.chain(sold).collect::<Vec<_>>().into_iter()
    }

    /// The key of this cluster: made of secrets that no other has together.
    fn signing(&self) -> Option<Arc<SigningKey>> {
        if let Some(signing) = self.signing.get() {
            return Some(signing.clone());
        }
        let cluster = self.leader.group().cluster_id()?;
        let seed = Sha256::new().chain_update(b"gateway of a marketplace").chain_update(cluster);
        let seed = seed.chain_update(&self.secret);
        Some(self.signing.get_or_init(|| Arc::new(SigningKey::of(&seed.finalize().into()))).clone())
    }
}

/// Reads one of the headers above.
fn said<'a>(headers: &'a HeaderMap, name: &HeaderName) -> &'a str {
    headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}
