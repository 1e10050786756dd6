//! Replica support in the pipeline. The request states what it needs from a replica, and the ledger chooses the replica
//! when it admits the request (decision 0045).

use super::reserve::request_capacity;
use super::{ParsedRequest, RoutedRequest};
use dialects::endpoints::RequestEncoding;
use dialects::prefixes::Prefixes;
use engine::admission::{AdmissionPermit, Rejection};
use engine::app::App;
use engine::error::Error;
use engine::request::context::UpstreamCalledFlag;
use engine::resources::blocking_work::off_reactor;
use ledger::entry::{Prefix, ReplicaNeed};
use ledger::model::{Scope, ScopeKind};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

/// The interval at which a queued request checks whether a replica is starting. This polls local state, so network
/// latency cannot affect it.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Returns the request's requirements for choosing a self-hosted model replica, mainly the tokens of its prompt and of
/// a typical response. The typical length is used instead of the output cap, because agents set caps that they rarely
/// reach.
pub(super) async fn replica_need(app: &App, read: &ParsedRequest) -> Result<Arc<ReplicaNeed>, Error> {
    if read.outline.kind.is_some_and(|kind| kind.encoding == RequestEncoding::Socket) {
        return Err(Error::invalid(
            "model",
            "Models with self-hosted replicas do not support Realtime sessions. Use another model.",
        ));
    }
    app.admission.require_release(3, "replicas are unavailable").map_err(Error::Rejected)?;
    let outline = read.outline.clone();
    let estimate = &read.estimate;
    let Prefixes { hashes, is_continuation: continues } =
        off_reactor(&read.body, move |body| Prefixes::from_request(&outline, body)).await?;
    let all_bytes = hashes.last().map_or(1, |(bytes, _)| *bytes);
    let prefix =
        |(bytes, hash): (u64, u64)| Prefix { hash, tokens: estimate.prompt_tokens.saturating_mul(bytes) / all_bytes };
    Ok(Arc::new(ReplicaNeed {
        prompt_tokens: estimate.prompt_tokens,
        output_tokens: estimate
            .output_max
            .min(estimate.resolved.pool.typical_output.tokens())
            .saturating_mul(read.outline.params.choices),
        prefixes: hashes.into_iter().map(prefix).collect(),
        continues,
        // Batch lines have the lowest priority, so they neither get nor consume a team's share.
        team: read.caller.team.filter(|_| !read.origin.is_batch()).map(|id| Scope { kind: ScopeKind::Team, id }),
        avoided: read.attempts.replicas.failed.clone(),
    }))
}

/// Waits for the request to be admitted. If it is waiting for a self-hosted replica to start, enables keepalive pings
/// to a streaming client, because loading a model takes minutes.
pub(super) async fn admit_with_pings(
    app: &App,
    routed: &mut RoutedRequest,
    called: &UpstreamCalledFlag,
) -> Result<Box<AdmissionPermit>, Rejection> {
    let read = &routed.read;
    let pool = routed.read.estimate.resolved.pool.label.clone();
    let takes_pings = read.attempts.replicas.need.is_some() && read.outline.params.stream && !read.is_array;
    let mut pending = pin!(request_capacity(app, routed));
    while takes_pings && !app.replicas.has_ready(&pool, &[]) {
        if app.replicas.is_starting(&pool) {
            called.set();
            break;
        }
        if let Ok(done) = tokio::time::timeout(POLL_INTERVAL, &mut pending).await {
            return done;
        }
    }
    pending.await
}

/// Looks up the address of the replica that admission assigned to the request, and stores it in `read`. Returns whether
/// the replica was found.
pub(super) async fn locate_replica(app: &App, read: &mut ParsedRequest, admitted: &AdmissionPermit) -> bool {
    let pool = &read.estimate.resolved.pool;
    let tried = &mut read.attempts.replicas;
    let Some((base, need)) = pool.first_target().base().zip(tried.need.as_ref()) else { return false };
    tried.current = app.replicas.locate(&pool.label, base, admitted.replica(), need).await.map(Box::new);
    tried.current.is_some()
}
