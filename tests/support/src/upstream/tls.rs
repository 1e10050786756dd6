//! Serves the scripted upstream over TLS, as hosted providers do.
//!
//! A listener supports one HTTP version, and disconnects clients that use another. It plays only normal responses and
//! their timing, because the scripted faults need control over the connection.

use super::chat::{self, ChatParams, MockCompletion};
use super::record::{Call, CallGuard};
use super::script::{Reply, ReplyAction};
use super::{UpstreamState, wire};
use crate::certificates::CertificateFiles;
use crate::clock;
use axum::body::Body;
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode, Version};
use hyper_util::rt::{TokioExecutor, TokioIo};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};
use tokio_rustls::TlsAcceptor;

/// The number of concurrent streams per connection. It is high so that the bare proxy needs no connection pool.
const STREAMS_MAX: u32 = 1 << 20;

pub(super) fn acceptor(files: &CertificateFiles, version: Version) -> anyhow::Result<TlsAcceptor> {
    let chain = vec![CertificateDer::from_pem_file(&files.cert)?];
    let mut config = rustls::ServerConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_single_cert(chain, PrivateKeyDer::from_pem_file(&files.key)?)?;
    config.alpn_protocols = vec![if version == Version::HTTP_2 { "h2" } else { "http/1.1" }.into()];
    Ok(Arc::new(config).into())
}

pub(super) async fn accept(listener: TcpListener, tls: TlsAcceptor, version: Version, shared: Arc<UpstreamState>) {
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            accepted = listener.accept() => match accepted {
                Ok((stream, _)) => {
                    shared.recorder.count_connection();
                    connections.spawn(serve_connection(stream, tls.clone(), version, Arc::clone(&shared)));
                }
                // The process may be out of file descriptors, so retry after a short delay.
                Err(_) => tokio::time::sleep(Duration::from_millis(5)).await,
            },
            Some(_) = connections.join_next() => {}
        }
    }
}

async fn serve_connection(
    stream: TcpStream,
    tls: TlsAcceptor,
    version: Version,
    shared: Arc<UpstreamState>,
) -> anyhow::Result<()> {
    stream.set_nodelay(true)?;
    let stream = TokioIo::new(tls.accept(stream).await?);
    let service = service_fn(move |request| respond(request, Arc::clone(&shared)));
    if version != Version::HTTP_2 {
        return Ok(hyper::server::conn::http1::Builder::new().serve_connection(stream, service).await?);
    }
    let mut builder = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
    // The load generator disconnects thousands of streams together, which must not look like an attack.
    builder.max_concurrent_streams(STREAMS_MAX).max_pending_accept_reset_streams(STREAMS_MAX as usize);
    Ok(builder.serve_connection(stream, service).await?)
}

async fn respond(request: Request<Incoming>, shared: Arc<UpstreamState>) -> hyper::Result<Response<Body>> {
    let (head, body) = request.into_parts();
    let text = |value: &HeaderValue| String::from_utf8_lossy(value.as_bytes()).into_owned();
    let request = wire::Request {
        method: head.method.to_string(),
        path: head.uri.path().to_owned(),
        headers: head.headers.iter().map(|(name, value)| (name.to_string(), text(value))).collect(),
        arrived_us: clock::boot_us(),
        keep_alive: true,
        body: body.collect().await?.to_bytes(),
    };
    let params: ChatParams<'_> = match serde_json::from_slice(&request.body) {
        Ok(params) => params,
        Err(error) => return Ok(error_response(StatusCode::BAD_REQUEST, &error.to_string())),
    };
    let script = shared.active_script();
    let reply = script.choose(&request, &params.model);
    if reply.act != ReplyAction::Answer || reply.hold.is_some() {
        return Ok(error_response(StatusCode::NOT_IMPLEMENTED, "scripted faults and gates need the port without TLS"));
    }
    let stream = params.stream.unwrap_or(false);
    let call = Call { model: params.model.to_string(), stream, arrived_us: request.arrived_us, ..Call::default() };
    let mut open = shared.recorder.record_arrival(call);
    if head.version == Version::HTTP_2 {
        shared.recorder.count_http2_request();
    }
    open.sent.status = 200;
    let completion = MockCompletion::new(open.seq, &request, &params, reply);
    if stream {
        return Ok(response("text/event-stream", stream_body(completion, reply, open)));
    }
    open.finish();
    Ok(response("application/json", completion.body().into()))
}

/// Returns a body that sends each content chunk at the time that `reply` specifies.
fn stream_body(completion: MockCompletion, reply: &Reply, mut open: CallGuard) -> Body {
    let chunks = completion.chunk_count();
    let interval = Duration::from_micros(reply.spread_ms * 1_000 / chunks.max(1) + reply.chunk_delay_ms * 1_000);
    let started = Instant::now();
    let due = stream::iter(0..chunks + 2).then(move |part| async move {
        if !interval.is_zero() && part > 0 {
            sleep_until(started + interval.mul_f64(part.min(chunks) as f64)).await;
        }
        part
    });
    Body::from_stream(due.map(move |part| {
        let mut events = match part {
            0 => completion.opening_events(),
            _ if part <= chunks => completion.content(part - 1),
            _ => completion.closing_events(),
        };
        if part > chunks {
            events.extend(completion.has_done().then(|| "[DONE]".to_owned()));
            open.finish();
        }
        let mut out = String::new();
        for event in &events {
            out.extend([if event.starts_with("event: ") { "" } else { "data: " }, event, "\n\n"]);
        }
        Ok::<_, Infallible>(Bytes::from(out))
    }))
}

fn response(content_type: &'static str, body: Body) -> Response<Body> {
    let mut response = Response::new(body);
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

fn error_response(status: StatusCode, message: &str) -> Response<Body> {
    let mut response = response("application/json", chat::error_body(status.as_u16(), message).into());
    *response.status_mut() = status;
    response
}
