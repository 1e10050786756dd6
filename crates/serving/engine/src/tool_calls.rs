//! Admits, charges and records one MCP tool call, from its arrival until it ends in any way.
//!
//! A tool call is one request with a price and no tokens. It passes through the same admission, usage journal and
//! request log as a model request.

mod health_check;
mod messages;
mod record;
mod reserve;

use crate::admission::session_names::RequestedSession;
use crate::admission::{AdmissionPermit, Session, priority};
use crate::app::App;
use crate::error::Error;
use crate::mcp::servers::McpServer;
use crate::observability::traces::CallTrace;
use crate::request::context::RequestContext;
use crate::routing::circuits::{CircuitStatus, Probe};
use crate::routing::confirmation::watch_probe;
use crate::storage::capture::Recording;
pub use dialects::FailureClass;
use dialects::chat::RequestedTier;
use http::{HeaderMap, HeaderValue};
use ledger::model::Priority;
use std::sync::Arc;
use std::time::Duration;
use store::identity::Caller;
use store::tool_limits::{MCP_ENDPOINT, call_name, pool_name};
use store::usage::OpenAttempt;

/// The default time for which a call waits for a rate limit or a concurrency limit. Agents do not retry tool calls, so
/// a short wait in the gateway is better than a rejection.
const WAIT_MAX: Duration = Duration::from_secs(5);

/// The operation that a client requests from an MCP server.
#[derive(Clone, Copy, Debug)]
pub enum Operation<'a> {
    /// A call of the tool that has this name on the server.
    Tool(&'a str),
    /// Another method, such as `resources/read`. It has no price and does not count as one of a session's tool calls.
    Other(&'a str),
}

/// The fields of a request's `_meta` object that identify the agent's session.
#[derive(Clone, Copy, Debug, Default)]
pub struct SessionHints<'a> {
    /// The session's name, as Codex sends it.
    pub session_id: Option<&'a str>,
    /// The ID that the model gave the tool call, as Claude Code sends it.
    pub tool_use_id: Option<&'a str>,
}

/// The way in which a call ended.
#[derive(Clone, Debug)]
pub enum ToolCallEnd {
    /// The server returned a result. The call is charged.
    Completed,
    /// The server returned a result with `isError`. The call is charged.
    ToolError,
    /// The server needs more input. The price is charged when the client repeats the call.
    InputRequired,
    /// The call ran and is charged, but the gateway withheld its result.
    Blocked(Error),
    /// The server rejected the call with a JSON-RPC error or an HTTP 4xx status. The call has no cost.
    Refused { http_status: u16 },
    /// The call failed but may have run, so it is charged.
    Failed { code: &'static str, message: String },
    /// The call certainly did not run, so it counts toward no limit.
    NotSent { class: FailureClass, code: &'static str, message: String },
    /// No connection could be opened.
    Unreachable { code: &'static str, message: String },
}

/// The reason that the gateway rejected a call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ToolRejection {
    /// The machine-readable error code.
    pub code: &'static str,
    /// The HTTP status that a model request would receive for the same reason.
    pub status: u16,
    /// The message for the agent, which also states whether and when to retry.
    pub message: String,
    /// The delay after which a retry may succeed, or `None` if the agent should not retry.
    pub retry_after: Option<Duration>,
}

/// One request to an MCP server. Dropping it records that the client canceled the call, and charges the call if it was
/// admitted.
pub struct ToolCall {
    app: Arc<App>,
    caller: Arc<Caller>,
    context: Box<RequestContext>,
    target: Option<Target>,
    session: Option<Session>,
    /// The permission to test a server whose circuit breaker is open.
    probe: Option<Probe>,
    running: Option<Box<RunningCall>>,
    /// Whether the call has been recorded, which happens exactly once.
    has_ended: bool,
}

/// The server and the tool that a call uses, and the terms of the call.
#[derive(Clone)]
struct Target {
    server: Arc<McpServer>,
    /// The tool's name, or `None` for another method.
    tool: Option<Arc<str>>,
    method: Arc<str>,
    /// The name of the server's ledger pool and circuit breaker.
    pool: Arc<str>,
    /// The name that logs and reports show in place of a model.
    name: Arc<str>,
    price_nano_usd: u64,
    priority: Priority,
    max_wait: Duration,
}

/// The resources of a call that has been admitted.
struct RunningCall {
    permit: AdmissionPermit,
    open: OpenAttempt,
    started_us: u64,
    trace: Option<CallTrace>,
    recording: Option<Box<Recording>>,
}

impl ToolCall {
    /// Starts tracking a request from `caller`.
    pub fn start(app: Arc<App>, mut context: RequestContext, caller: Arc<Caller>, headers: &HeaderMap) -> Self {
        context.caller = Some(caller.clone());
        context.log.endpoint = MCP_ENDPOINT;
        context.trace = app.traces.start_trace(headers, context.arrival.id.0, context.arrival.at_us);
        let context = Box::new(context);
        Self { app, caller, context, target: None, session: None, probe: None, running: None, has_ended: false }
    }

    /// Returns the request's context. Its `findings` are stored in the usage record.
    pub fn context(&mut self) -> &mut RequestContext {
        &mut self.context
    }

    /// Returns whether content capture will store the call if it is admitted.
    pub fn will_be_captured(&self) -> bool {
        self.app.capture.selects_tool_call(self.context.arrival.id, &self.caller)
    }

    /// Sets what the call uses, finds its session, and checks the server's circuit breaker.
    ///
    /// # Errors
    /// Returns the recorded rejection if a header is invalid, the session has ended, or the circuit breaker is open.
    pub async fn select(
        &mut self,
        server: &Arc<McpServer>,
        operation: Operation<'_>,
        headers: &HeaderMap,
        hints: SessionHints<'_>,
    ) -> Result<(), ToolRejection> {
        let selected = Box::pin(self.try_select(server, operation, headers, hints)).await;
        selected.map_err(|error| self.record_error(&error))
    }

    async fn try_select(
        &mut self,
        server: &Arc<McpServer>,
        operation: Operation<'_>,
        headers: &HeaderMap,
        hints: SessionHints<'_>,
    ) -> Result<(), Error> {
        let (tool, method) = match operation {
            Operation::Tool(tool) => (Some(tool), "tools/call"),
            Operation::Other(method) => (None, method),
        };
        let pool: Arc<str> = pool_name(&server.name).into();
        let name: Arc<str> = call_name(&server.name, tool.unwrap_or(method)).into();
        (self.context.pool, self.context.content.model) = (Some(pool.clone()), Some(name.clone()));
        let app = &self.app;
        let scheduled = app.scheduled_priorities.for_caller(&self.caller);
        self.target = Some(Target {
            server: server.clone(),
            tool: tool.map(Arc::from),
            method: method.into(),
            pool: pool.clone(),
            name,
            price_nano_usd: tool.map_or(0, |tool| server.price_nano_usd(tool)),
            priority: priority::choose(
                &self.caller,
                scheduled,
                headers,
                RequestedTier::Standard,
                app.settings.priorities,
            )?,
            max_wait: priority::max_wait(headers, app.settings.queue_wait.min(WAIT_MAX), app.settings.queue_wait_max)?,
        });
        if self.context.content.tag.is_err() {
            return Err(messages::invalid_tag());
        }
        self.find_session(headers, hints).await?;
        let circuits = &self.app.routing_policy.circuits;
        self.probe = match circuits.status(&pool) {
            CircuitStatus::Closed => None,
            CircuitStatus::Open(retry_after) => return Err(Error::CircuitOpen { retry_after }),
            CircuitStatus::ProbeDue => {
                let probe = circuits.acquire_probe(&pool, server.timeout).await;
                let probe = probe.ok_or(Error::CircuitOpen { retry_after: Duration::from_secs(1) })?;
                watch_probe(&probe, health_check::new(&self.app, server));
                Some(probe)
            }
        };
        Ok(())
    }

    async fn find_session(&mut self, headers: &HeaderMap, hints: SessionHints<'_>) -> Result<(), Error> {
        let key = self.caller.key_id();
        let Some(terms) = self.caller.session else {
            self.name_trace_session(hints.session_id.and_then(RequestedSession::agent_name));
            return Ok(());
        };
        let mut requested =
            RequestedSession::read_with_default(headers, || RequestedSession::agent_name(hints.session_id?))?;
        if let (None, Some(id)) = (&requested.name, hints.tool_use_id)
            && let Some(found) = self.app.activity.tool_uses.find(key, id).await
        {
            requested = Arc::unwrap_or_clone(found);
        }
        self.name_trace_session(requested.name.clone());
        self.session = self.app.admission.resolve_session(key, terms, &requested).await?;
        self.context.content.session_id =
            self.session.as_ref().and_then(|session| Some(session.tenants.first()?.scope.id));
        Ok(())
    }

    fn name_trace_session(&self, name: Option<Arc<str>>) {
        if let (Some(trace), Some(name)) = (&self.context.trace, name) {
            trace.set_default_session(name);
        }
    }

    /// Reserves the call's capacity and price, and records that the call is about to be sent. Call this after
    /// [`Self::select`] and immediately before sending. `arguments` is what content capture stores as the request.
    ///
    /// # Errors
    /// Returns the recorded rejection if a limit does not allow the call, or if the call cannot be recorded.
    pub async fn admit(&mut self, arguments: &[u8]) -> Result<(), ToolRejection> {
        let Some(target) = self.target.clone().filter(|_| !self.has_ended && self.running.is_none()) else {
            return Err(self.record_error(&Error::Internal));
        };
        let admitted = match Box::pin(self.reserve(&target)).await {
            Ok(permit) => self.record_start(&target, permit, arguments),
            Err(rejection) => Err(rejection.into()),
        };
        admitted.map_err(|error| self.record_error(&error))
    }

    /// Returns the header with which the server continues the call's trace, once the call has been admitted.
    pub fn traceparent(&self) -> Option<HeaderValue> {
        Some(self.running.as_ref()?.trace.as_ref()?.traceparent_header())
    }

    /// Ends the call. Call this before the client receives the end of the response. `result` is what content capture
    /// stores as the response.
    pub fn settle(mut self, end: ToolCallEnd, result: &[u8]) {
        self.record_end(Some(end), result);
    }

    /// Ends a call that `error` prevented.
    pub fn reject(mut self, error: &Error) -> ToolRejection {
        self.record_error(error)
    }

    /// Ends a call that the caller may not make. `message` is stored, so it must not contain the call's arguments.
    pub fn deny(mut self, status: u16, code: &'static str, message: &str) {
        let rejection = ToolRejection { code, status, message: message.to_owned(), retry_after: None };
        self.record_rejection(&rejection, message.into(), None);
    }
}

impl Drop for ToolCall {
    fn drop(&mut self) {
        self.record_end(None, &[]);
    }
}
