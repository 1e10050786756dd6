//! Calls upstreams: one HTTP client for all of them, and the loopback that needs none. Sends what it is given; what is
//! in it was decided before.

mod batch_service;
mod bucket;
mod direct;
mod event_stream;
mod gated;
mod headers;
mod http_clients;
mod idle;
mod loopback;
mod masked;
mod model_trial;
mod opening;
mod refusals;
mod socket;
mod to_cloud;
mod trial;

pub use bucket::Bucket;
pub use gated::{Files, Payload};
pub use headers::{HeldBack, for_target, id_at_provider, kept, passed_back};
pub use model_trial::ModelTrial;
pub use refusals::WithoutCredit;
pub use socket::{ProviderSocket, take_socket};
pub use to_cloud::OfCloud;
pub use trial::KeyTrial;

use crate::admission::Admission;
use crate::error::Error;
use crate::gate::{Gate, Passed};
use crate::replicas::Replica;
use crate::routing::credential::Credential;
use crate::routing::{CallFailure, Cause, Place, Pool, Target, pace};
use bytes::Bytes;
use gated::GatedBody;
use http::header::{ACCEPT_ENCODING, HeaderMap, HeaderValue};
use http::{Method, Response, StatusCode};
use http_body_util::BodyExt;
use http_clients::{CallSlot, HttpClients, Way};
use ipnet::IpNet;
use ledger::entry::ProviderReport;
use reqwest::Url;
use std::sync::Arc;
use std::time::Duration;
use store::config::{self, Dialect};
use tokio::time::Instant;

/// What an upstream says, its body still on the way.
pub type Answer = Response<reqwest::Body>;

/// The client of all upstreams. Clones share its connections.
#[derive(Clone, Debug)]
pub struct Client {
    lines: Arc<HttpClients>,
    pub first_byte_max: Duration,
    pub idle_max: Duration,
    pub ping_after: Duration,
    pub answer_bytes_max: usize,
    pub event_bytes_max: usize,
    pub cancel_grace: Duration,
}

impl Client {
    /// `networks`: private ones in which suppliers of the marketplace may be.
    pub(crate) fn new(config: &config::Upstream, networks: Vec<IpNet>) -> Result<Self, String> {
        let millis = Duration::from_millis;
        Ok(Self {
            lines: Arc::new(HttpClients::new(config, networks)?),
            first_byte_max: millis(config.first_byte_timeout_ms),
            idle_max: millis(config.idle_timeout_ms),
            ping_after: millis(config.ping_interval_ms),
            answer_bytes_max: config.max_response_bytes,
            event_bytes_max: config.max_event_bytes,
            cancel_grace: millis(config.cancel_grace_ms),
        })
    }

    /// Sends a request to `path` with the headers of [`for_target`], if it passes its gate, and waits for the head of the answer. Dropping the future breaks
    /// the call off. Where the provider refuses a new key, the one before is tried at once.
    ///
    /// # Errors
    /// [`Error::UpstreamUnreachable`] when there is no connection, [`Error::UpstreamCut`] when it breaks, [`Error::UpstreamClosed`] when it
    /// had been idle and was just closed,
    /// [`Error::UpstreamTimeout`] when no answer comes in time.
    pub fn send(
        &self,
        target: &Target,
        path: &str,
        headers: HeaderMap,
        body: Payload,
        gate: Gate,
        deadline: Instant,
    ) -> impl Future<Output = Result<Answer, Error>> {
        self.send_at((target, None), path, headers, body, gate, deadline)
    }

    /// As [`Self::send`], to one replica of the target where one is given.
    ///
    /// # Errors
    /// As there.
    pub async fn send_at(
        &self,
        (target, replica): (&Target, Option<&Replica>),
        path: &str,
        headers: HeaderMap,
        body: Payload,
        gate: Gate,
        deadline: Instant,
    ) -> Result<Answer, Error> {
        let (base, credentials) = match &target.place {
            Place::Http { base, credentials } => (replica.map_or(base, |replica| &replica.base), credentials),
            Place::Loopback if gate.pass() => return Ok(loopback::answer(&body.joined())),
            Place::Loopback | Place::Marketplace => return Err(Error::UpstreamUnreachable),
        };
        if let Some(cloud) = &target.cloud {
            let request = to_cloud::CloudRequest { target, cloud, base, path, headers, body };
            return Box::pin(self.send_to_cloud(request, gate, deadline)).await;
        }
        let request = |credential: Option<&Credential>, headers: HeaderMap, body: Payload, gate: Gate| {
            let mut request = http::Request::new(GatedBody::new(body, gate));
            *request.method_mut() = Method::POST;
            *request.headers_mut() = headers;
            if let Some(credential) = credential {
                credential.put(request.headers_mut());
            }
            add_needed(target.dialect, request.headers_mut());
            request
        };
        let (sent, second) = credentials.in_order();
        let spare = second.map(|second| Box::new((second, headers.clone(), body.clone(), gate.clone())));
        let answer = self.execute(target, (base, path), request(sent.as_ref(), headers, body, gate), deadline).await?;
        let Some(spare) = spare.filter(|_| answer.status() == StatusCode::UNAUTHORIZED) else {
            return Ok(masked::masked(answer, sent.as_ref()));
        };
        let again = async move {
            let (sent, headers, body, gate) = *spare;
            let again =
                self.execute(target, (base, path), request(Some(&sent), headers, body, gate.clone()), deadline).await;
            credentials.note_second(&target.name, &sent, gate.lock().passed == Passed::TooLate);
            Ok(masked::masked(again?, Some(&sent)))
        };
        Box::pin(again).await
    }

    /// Sends a request to a service that is no provider of models, over connections like theirs, and waits for the head of the answer.
    pub(crate) async fn ask(&self, request: reqwest::Request) -> Result<Answer, reqwest::Error> {
        let (http, taken) = self.lines.take(request.url().scheme() == "https");
        Ok(holding(http.execute(request).await?.into(), taken))
    }

    /// Sends a request, and waits for the head of the answer.
    async fn execute(
        &self,
        target: &Target,
        to: (&Url, &str),
        request: http::Request<GatedBody>,
        deadline: Instant,
    ) -> Result<Answer, Error> {
        let is_tls = to.0.scheme() == "https";
        let (way, taken) = match target.supplier {
            Some(_) => (Way::Around(self.lines.to_suppliers.to(to.0).ok_or(Error::UpstreamUnreachable)?), None),
            None => self.lines.way(is_tls),
        };
        let began = Instant::now();
        let until = deadline.min(began + self.first_byte_max);
        let (outcome, is_old) =
            opening::noted(to.0, request.body().gate(), tokio::time::timeout_at(until, way.send(to, request))).await;
        // What never went out says nothing of its target.
        let was_sent = !matches!(&outcome, Ok(Err(cause)) if cause.causes().any(|cause| cause.is::<gated::TooLate>()));
        if let Some(supplier) = target.supplier.as_ref().filter(|_| was_sent) {
            let is_answer = |answer: &Answer| answer.status().is_success();
            let answered = matches!(&outcome, Ok(Ok(answer)) if is_answer(answer));
            supplier.note_call(answered.then(|| began.elapsed()));
        }
        match outcome {
            Ok(Ok(mut answer)) => {
                if let Some(cloud) = &target.cloud {
                    answer = Box::pin(to_cloud::as_of_vendor(cloud, answer)).await;
                }
                let status = answer.status().as_u16();
                if status >= 500 || status == 401 {
                    target.faults.note(Cause::Status, format!("HTTP status {status}"));
                } else {
                    target.faults.went_well();
                }
                let mut answer = refusals::read(answer, target.dialect.family()).await;
                let means = if is_of_cloudflare(status) { StatusCode::BAD_GATEWAY } else { answer.status() };
                *answer.status_mut() = means;
                note_pace(target, &mut answer);
                Ok(holding(answer, taken))
            }
            Ok(Err(cause)) => {
                let error = failure(&cause);
                let was_idle = is_old && idle::is_close(&cause) && began.elapsed() < idle::HEARD_WITHIN;
                if !was_idle && was_sent && error != Error::NoRoom {
                    target.faults.note(Cause::of(&cause), cause.root());
                }
                Err(if was_idle { Error::UpstreamClosed } else { error })
            }
            Err(_) => {
                target.faults.note(Cause::Timeout, format!("no answer in {:.0} s", began.elapsed().as_secs_f64()));
                Err(Error::UpstreamTimeout)
            }
        }
    }
}

/// Whether Cloudflare says that it got no proper answer of the provider behind it. Source: developers.cloudflare.com, "Cloudflare 5xx errors"; 529
/// is Anthropic's overload.
fn is_of_cloudflare(status: u16) -> bool {
    matches!(status, 520..=527 | 530)
}

/// Takes note of the pace that an answer allows. Suppliers of the marketplace have no account of ours.
fn note_pace(target: &Target, answer: &mut Answer) {
    let now = Instant::now();
    if target.supplier.is_some() {
        answer.extensions_mut().remove::<WithoutCredit>();
    }
    if answer.extensions().get::<WithoutCredit>().is_some() {
        if target.pace.note_without_credit(now) {
            tracing::error!(
                provider = %target.name,
                "the provider says that the account of this target has nothing left to pay with; it is asked again once a minute"
            );
        }
        return;
    }
    target.pace.note_answer(answer.status().as_u16(), answer.headers(), now, base::clock::wall_us());
}

/// Tells the ledger what the head of an answer says of its provider's limits, if that ever speaks of any.
pub async fn record_provider_limits(
    admission: &Admission,
    pool: &Pool,
    target: &Target,
    outcome: &Result<Answer, Error>,
) {
    let speaks_of_limits = |answer: &&Answer| answer.extensions().get::<WithoutCredit>().is_none();
    let answer = outcome.as_ref().ok().filter(|_| target.pace.is_known()).filter(speaks_of_limits);
    let Some(answer) = answer else { return };
    let said = pace::said(answer.status().as_u16(), answer.headers(), base::clock::wall_us());
    if said != ProviderReport::default() {
        Box::pin(admission.report_provider(&target.provider_pool, pool.request_max, said)).await;
    }
}

/// Puts on what each request to a vendor needs, where the client did not say it. Who names no packing takes any (RFC 9110, 12.5.3), and
/// answers are read as they pass.
fn add_needed(dialect: Dialect, headers: &mut HeaderMap) {
    headers.insert(ACCEPT_ENCODING, HeaderValue::from_static("identity"));
    if let Some((name, value)) = dialect.family().vendor().needs_header {
        headers.entry(name).or_insert(HeaderValue::from_static(value));
    }
}

/// The address of a path, and of the query behind it, behind a base URL, whose own query goes along.
fn address(base: &Url, path: &str) -> Url {
    let (path, asked) = path.split_once('?').map_or((path, None), |(path, asked)| (path, Some(asked)));
    let mut url = base.clone();
    url.set_path(&[base.path().trim_end_matches('/'), path].concat());
    if let Some(asked) = asked {
        let query = base.query().map_or_else(|| asked.to_owned(), |query| format!("{asked}&{query}"));
        url.set_query(Some(&query));
    }
    url
}

/// An answer that holds its call's place on the connection until its body is gone.
fn holding(answer: Answer, taken: Option<CallSlot>) -> Answer {
    let Some(taken) = taken else { return answer };
    let hold = move |frame: http_body::Frame<Bytes>| {
        let _ = &taken;
        frame
    };
    answer.map(|body| reqwest::Body::wrap(body.map_frame(hold)))
}

/// What the system says when a process, or the machine, may open no more files (errno(3): EMFILE, ENFILE).
const NO_MORE_FILES: [i32; 2] = [24, 23];

fn failure(cause: &CallFailure) -> Error {
    let code = |cause: &(dyn std::error::Error + 'static)| cause.downcast_ref::<std::io::Error>()?.raw_os_error();
    if cause.causes().filter_map(code).any(|code| NO_MORE_FILES.contains(&code)) {
        // The upstream is well.
        Error::NoRoom
    } else if cause.is_connect {
        Error::UpstreamUnreachable
    } else if cause.is_timeout {
        Error::UpstreamTimeout
    } else {
        Error::UpstreamCut
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_stands_behind_the_base_url_and_queries_go_together() {
        for (base, path, expected) in [
            ("http://a:1", "/chat/completions", "http://a:1/chat/completions"),
            ("https://a/v1/", "/messages", "https://a/v1/messages"),
            ("https://a/v1?api-version=2", "/embeddings", "https://a/v1/embeddings?api-version=2"),
            ("https://a/v1?k=2", "/models/x%2Fy:stream?alt=sse", "https://a/v1/models/x%2Fy:stream?alt=sse&k=2"),
        ] {
            assert_eq!(address(&Url::parse(base).unwrap(), path).as_str(), expected);
        }
    }
}
