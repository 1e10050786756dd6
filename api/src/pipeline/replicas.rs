//! Replica support in the pipeline. The request states what it needs from a replica, and the ledger chooses the replica
//! when it admits the request.

use super::ParsedRequest;
use dialects::prefixes::Prefixes;
use engine::admission::{AdmissionPermit, Rejection};
use engine::app::App;
use engine::error::Error;
use engine::request::client_link::ClientLink;
use engine::resources::blocking_work::off_reactor;
use ledger::entry::{Prefix, ReplicaNeed};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

/// The interval at which a queued request checks whether a replica is starting. This polls local state, so network
/// latency cannot affect it.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Returns the request's requirements for choosing a self-hosted model replica, mainly the tokens of its prompt and of
/// a typical response. The typical length is used instead of the output cap, because agents set caps that they rarely
/// reach.
pub(super) async fn replica_need(app: &App, request: &ParsedRequest) -> Result<Arc<ReplicaNeed>, Error> {
    if request.is_on_socket() {
        return Err(Error::invalid(
            "model",
            "Models with self-hosted replicas do not support Realtime sessions. Use another model.",
        ));
    }
    if !app.admission.has_ledger_state() {
        return Err(Rejection::Unavailable { retry_after: Duration::from_secs(1) }.into());
    }
    let outline = request.outline.clone();
    let estimate = &request.estimate;
    let Prefixes { hashes, is_continuation } =
        off_reactor(&request.body, move |body| Prefixes::from_request(&outline, body)).await?;
    let all_bytes = hashes.last().map_or(1, |(bytes, _)| *bytes);
    let prefix =
        |(bytes, hash): (u64, u64)| Prefix { hash, tokens: estimate.prompt_tokens.saturating_mul(bytes) / all_bytes };
    Ok(Arc::new(ReplicaNeed {
        prompt_tokens: estimate.prompt_tokens,
        output_tokens: estimate
            .output_max
            .min(estimate.resolved.pool.typical_output.tokens())
            .saturating_mul(request.outline.params.choices),
        prefixes: hashes.into_iter().map(prefix).collect(),
        continues: is_continuation,
        // Batch lines have the lowest priority, so they neither get nor consume a team's share.
        team: request.caller.team().filter(|_| !request.origin.is_batch()).map(|id| id.scope()),
        avoided: request.attempts.replicas.failed.clone(),
    }))
}

/// Enables keepalive pings to a streaming client once a replica of `pool` is starting, because loading a model takes
/// minutes. Returns without enabling them if a replica is ready.
pub(super) async fn ping_during_cold_start(app: &App, pool: &str, link: &ClientLink) {
    while !app.replicas.has_ready(pool, &[]) {
        if app.replicas.is_starting(pool) {
            return link.allow_pings();
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Looks up the address of the replica that admission assigned to the request, and stores it in `request`. Returns whether
/// the replica was found.
pub(super) async fn locate_replica(app: &App, request: &mut ParsedRequest, admitted: &mut AdmissionPermit) -> bool {
    let pool = &request.estimate.resolved.pool;
    let tried = &mut request.attempts.replicas;
    let Some((base, need)) = pool.first_target().base().zip(tried.need.as_ref()) else { return false };
    let lookup = pin!(app.replicas.locate(&pool.label, base, admitted.replica(), need));
    tried.current = admitted.hold_during(lookup).await.map(Box::new);
    tried.current.is_some()
}
