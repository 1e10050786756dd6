//! Marketplace background work: reloads the marketplace settings, sends usage reports and, on the leader, keeps the
//! marketplace's listings up to date.

use super::agreement::{self, ListedOffer};
use super::{AgreementCall, Marketplace, MarketplaceError, Member};
use base::clock;
use futures_util::future::{BoxFuture, join_all};
use gateway_config::Publication;
use http::Method;
use jobs::{Job, Jobs, Reporter, Schedule};
use raft::SettingsMessage;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// The interval at which usage reports are sent.
const REPORT_INTERVAL: Duration = Duration::from_millis(500);
/// The interval at which reports that could not be written to disk are retried.
const SAVE_RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// The interval at which the marketplace settings are reloaded from the database and the marketplace's health is
/// checked.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// The interval at which supplier health is reported.
const HEALTH_REPORT_INTERVAL: Duration = Duration::from_secs(60);
/// The interval between the heartbeats that a selling gateway sends to the marketplace. It is well below the
/// marketplace's heartbeat timeout of one minute.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(20);
/// The maximum time to wait for another node to reload the marketplace settings after it is notified of a change. The
/// measured round-trip time to that node is added to this timeout.
const PEER_RELOAD_TIMEOUT: Duration = Duration::from_secs(1);
/// The backoff after a failed marketplace call.
const FAILURE_BACKOFF: Duration = Duration::from_secs(5);

/// Returns whether the deadline `at` has passed. If it has, also moves the deadline to the current time plus `every`.
fn is_due(at: &mut Duration, every: Duration) -> bool {
    let now = clock::boot();
    let is_due = now >= *at;
    if is_due {
        *at = now + every;
    }
    is_due
}

impl Marketplace {
    /// Starts the marketplace's background jobs. They run even if the gateway has no marketplace account yet, because
    /// an account can be created while the node is running.
    pub fn start(&self, jobs: &Jobs) {
        jobs.supervise(Job::new("marketplace"), self.clone(), |marketplace, reporter| {
            Box::pin(marketplace.run(reporter))
        });
        let schedule = Schedule::every(SAVE_RETRY_INTERVAL).with_final_run();
        jobs.schedule(Job::new("marketplace-reports"), schedule, self.clone(), |marketplace| {
            Box::pin(async move {
                if let Some(member) = marketplace.member() {
                    member.reports.flush().await?;
                }
                Ok(())
            })
        });
    }

    /// Loads the marketplace settings. Until then, the node would neither buy nor sell.
    pub async fn load_settings(&self) {
        if let Some(member) = self.member() {
            // A slow database must not keep the node from serving its own models.
            let _ = tokio::time::timeout(POLL_INTERVAL, member.reload_agreement()).await;
        }
    }

    async fn run(&self, reporter: &Reporter) {
        let [mut next_poll, mut next_heartbeat, mut health] =
            [Duration::ZERO, Duration::ZERO, clock::boot() + HEALTH_REPORT_INTERVAL];
        let mut backoff_until = Duration::ZERO;
        loop {
            if let Some(member) = self.member() {
                if is_due(&mut next_poll, POLL_INTERVAL) {
                    member.reload_agreement().await;
                    if member.is_buying() {
                        member.supplier_cache.check_health().await;
                    }
                }
                let takes_part =
                    !member.marketplace_config().offline_mode && (member.is_buying() || member.is_selling());
                if takes_part && member.is_buying() && is_due(&mut health, HEALTH_REPORT_INTERVAL) {
                    member.send_health().await;
                }
                if !takes_part {
                    reporter.skip();
                } else if clock::boot() >= backoff_until {
                    let attended = member.send_updates(&mut next_heartbeat).await;
                    reporter.report(&attended);
                    if attended.is_err() {
                        backoff_until = clock::boot() + FAILURE_BACKOFF;
                    }
                }
            }
            tokio::time::sleep(REPORT_INTERVAL).await;
        }
    }

    /// Reloads the marketplace settings from the database after another node reports that they have changed.
    pub fn handle_reload_request(&self, call: AgreementCall) -> BoxFuture<'static, SettingsMessage> {
        let member = self.member();
        Box::pin(async move {
            if let Some(member) = member {
                member.reload_agreement().await;
            }
            call.response()
        })
    }
}

impl Member {
    async fn reload_agreement(&self) {
        if self.identity.database_is_down() {
            return;
        }
        match agreement::read(&self.identity).await {
            Ok(agreement) => self.cache_agreement(agreement),
            Err(error) => tracing::warn!(%error, "failed to read the marketplace settings"),
        }
    }

    /// Notifies the other nodes to reload the marketplace settings. A node that misses the notification reloads them
    /// within seconds anyway.
    pub(super) async fn notify_peers(&self) {
        let group = self.leader.group();
        let own_id = group.identity().node_id;
        let others = group.members().into_iter().map(|member| member.id).filter(|id| *id != own_id);
        let notifications = others.map(|id| group.exchange_settings(id, AgreementCall.request(), PEER_RELOAD_TIMEOUT));
        join_all(notifications).await;
    }

    /// Registers the cluster's public signing key with the marketplace, if the gateway buys or sells and the key is not
    /// registered yet. This can run on any node, not only on the leader.
    pub(super) async fn ensure_key_registered(&self) {
        if !self.marketplace_config().offline_mode
            && (self.is_buying() || self.is_selling())
            && !self.is_key_registered.load(Ordering::Relaxed)
        {
            // The background job retries on its next iteration.
            let _ = self.register_key().await;
        }
    }

    async fn register_key(&self) -> Result<(), String> {
        let signing = self.signing_key().ok_or("the cluster has no ID yet")?;
        let body = json!({ "public_key": signing.public_key().to_string() });
        self.request(Method::PUT, "/users/me/gateway-key", Some(&body)).await?;
        self.is_key_registered.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Sends pending usage reports to the marketplace. On the leader, also registers the public signing key, updates
    /// the listings, and sends a heartbeat if the time `next_heartbeat` has passed.
    async fn send_updates(&self, next_heartbeat: &mut Duration) -> Result<(), String> {
        // Reports go first, so that responses are paid for even if publishing fails.
        while self.reports.send_pending(&self.client).await? > 0 {}
        if !self.leader.group().leadership().borrow().is_leader {
            return Ok(());
        }
        if !self.is_key_registered.load(Ordering::Relaxed) {
            self.register_key().await?;
        }
        self.sync_listings().await?;
        if self.is_selling() && is_due(next_heartbeat, HEARTBEAT_INTERVAL) {
            let here = json!({ "endpoint": self.marketplace_config().endpoint });
            self.request(Method::POST, "/services/alive", Some(&here)).await?;
        }
        Ok(())
    }

    /// Reports each supplier's latency and success rate to the marketplace, on a best-effort basis.
    async fn send_health(&self) {
        for health in self.supplier_cache.take_health_reports() {
            if let Err(cause) = self.request(Method::POST, "/v1/marketplace/health", Some(&health)).await {
                tracing::debug!(cause, "failed to report a supplier's performance to the marketplace");
            }
        }
    }

    async fn request(&self, method: Method, path: &str, body: Option<&Value>) -> Result<Value, String> {
        self.client.request(method, path, body).await.map_err(|cause: MarketplaceError| cause.to_string())
    }

    /// Creates, updates and deletes this gateway's marketplace listings so that they match the models that the gateway
    /// currently offers for sale.
    async fn sync_listings(&self) -> Result<(), String> {
        let agreement = self.agreement();
        let endpoint = self.marketplace_config().endpoint.trim_end_matches('/').to_owned();
        // Include the effective region. If the gateway's region changes, buyers who are restricted to the previous
        // region must find out.
        let with_region = |mut publication: Publication| {
            if publication.region.is_empty() {
                publication.region.clone_from(&self.marketplace_config().region);
            }
            (publication.pool.clone(), publication)
        };
        let wanted: BTreeMap<String, Publication> = match self.is_selling() {
            true => self.publications().map(with_region).collect(),
            false => BTreeMap::new(),
        };
        let is_listed = |listed: &ListedOffer| {
            listed.endpoint == endpoint && wanted.get(&listed.publication.pool) == Some(&listed.publication)
        };
        let mut listed = agreement.listed.clone();
        let mut signing_key = agreement.signing_key.clone();
        for (pool, gone) in agreement.listed.iter().filter(|(_, listed)| !is_listed(listed)) {
            if !wanted.contains_key(pool) || gone.endpoint != endpoint {
                match self.client.request(Method::DELETE, &format!("/services/{}", gone.id), None).await {
                    // The listing may already have been deleted.
                    Ok(_) | Err(MarketplaceError::Rejected(_)) => {}
                    Err(cause) => return Err(cause.to_string()),
                }
            }
            listed.remove(pool);
        }
        let mut result = Ok(());
        for (pool, publication) in &wanted {
            if listed.contains_key(pool) {
                continue;
            }
            let region = if publication.region.is_empty() { "anywhere" } else { &publication.region };
            let service = json!({
                "model": pool, "endpoint": endpoint, "region": region, "capacity": publication.tokens_per_sec,
                "input_usd_per_million": publication.input_usd_per_million,
                "output_usd_per_million": publication.output_usd_per_million,
                "reference": publication.reference,
            });
            let response = match self.request(Method::POST, "/services", Some(&service)).await {
                Ok(response) => response,
                Err(cause) => {
                    result = Err(format!("{pool}: {cause}"));
                    continue;
                }
            };
            let id = response["id"].as_str().unwrap_or_default().to_owned();
            signing_key = response["signing_key"].as_str().map(str::to_owned);
            let offer = ListedOffer { id, publication: publication.clone(), endpoint: endpoint.clone() };
            listed.insert(pool.clone(), offer);
            tracing::info!(pool, "published a model on the marketplace");
        }
        if listed == agreement.listed && signing_key == agreement.signing_key {
            return result;
        }
        let change = agreement::update(&self.identity, |it| {
            (it.listed, it.signing_key) = (listed.clone(), signing_key.clone());
        });
        self.cache_agreement(change.await.map_err(|error| error.to_string())?);
        result
    }
}
