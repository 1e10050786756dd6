//! Serves the Responses API over a WebSocket.
//!
//! Each `response.create` is handled like an HTTP request, so every provider can serve it. The connection remembers the
//! last response of each lane (the requests with the same `stream_id`), so the next request can continue from it even
//! if nothing is stored.

use super::{ClientSocket, Handshake, SocketContext, SocketEvent, SseDataParser};
use crate::inference::CountedBody;
use crate::{inference, pipeline, response_headers};
use axum::body::Body;
use bytes::Bytes;
use dialects::json_limits::Input;
use dialects::responses::items;
use dialects::responses::socket::{self, CreateEvent, EventEffect};
use dialects::{Family, Route, Wire};
use engine::app::App;
use engine::error::{Error, envelope};
use engine::request::body::reserve_for_parsing;
use engine::resources::blocking_work::scan_off_reactor;
use http::{HeaderMap, HeaderValue, Request, Response};
use http_body_util::BodyExt;
use ledger::model::KeyId;
use std::collections::{HashSet, VecDeque};
use std::sync::Arc;
use store::identity::RouteGroup;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_tungstenite::tungstenite::protocol::frame::coding::CloseCode;

/// The maximum number of responses that can run concurrently on one WebSocket connection.
const RUNNING_MAX: usize = 16;
const WAITING_MAX: usize = 16;
const REMEMBERED_MAX: usize = 32;

/// The `openai-beta` value that selects the WebSocket version. It must not be sent to a provider over HTTP.
const BETA: &str = "responses_websockets";

type Lane = Option<String>;

/// Authenticates the client and accepts its WebSocket handshake.
pub(crate) async fn open(app: Arc<App>, request: Request<Body>) -> Response<Body> {
    let mut context = inference::new_context(&app, &request, Family::Openai);
    let opened = async {
        let mut handshake = Handshake::from_request(app.clone(), request)?;
        context.caller = Some(handshake.context.authenticate(RouteGroup::Chat).await?);
        remove_beta_header(Arc::make_mut(&mut handshake.context.headers));
        Ok(handshake.accept(RouteGroup::Chat, HeaderMap::new(), serve))
    };
    let outcome = opened.await;
    response_headers::finish(&app, &context, outcome)
}

fn remove_beta_header(headers: &mut HeaderMap) {
    let betas =
        headers.get_all("openai-beta").iter().filter_map(|list| list.to_str().ok()).flat_map(|list| list.split(','));
    let others = betas.map(str::trim).filter(|beta| !beta.starts_with(BETA)).collect::<Vec<_>>().join(",");
    headers.remove("openai-beta");
    if let Some(others) = HeaderValue::try_from(others).ok().filter(|others| !others.is_empty()) {
        headers.insert("openai-beta", others);
    }
}

/// The most recent response for one `stream_id` of a WebSocket connection. It is kept in memory so that the next
/// request can continue from it even if it was not stored.
struct LastResponse {
    lane: Lane,
    id: String,
    /// The conversation's items so far, as a JSON array. If the conversation continues the stored response in
    /// `stored_id`, the array contains only the items that follow that response.
    items: Bytes,
    stored_id: Option<String>,
}

/// A message from the task of a running response to its WebSocket connection: an event to send to the client, or the
/// notice that the response has finished.
enum LaneMessage {
    Event(String),
    Finished(Lane, TurnOutcome),
}

/// The effect of a finished request on the responses that its connection remembers.
enum TurnOutcome {
    /// The response completed. It is included if the connection must remember it.
    Completed(Option<LastResponse>),
    /// The request failed. The connection forgets the response that the request continued, whose ID is included.
    /// Source: OpenAI, "WebSocket Mode" (2026-12).
    Failed(Option<String>),
}

struct Connection {
    context: SocketContext,
    /// The tasks of the running responses. Dropping them ends their calls.
    tasks: JoinSet<()>,
    running: HashSet<Lane>,
    /// The `response.create` requests that have not started yet. Each is paired with its body, which counts against the
    /// API key's memory budget while it waits.
    waiting: VecDeque<(CreateEvent, Bytes)>,
    remembered: VecDeque<LastResponse>,
    sender: mpsc::Sender<LaneMessage>,
    key_id: KeyId,
}

async fn serve(context: SocketContext, mut client: ClientSocket) {
    let (sender, mut receiver) = mpsc::channel(16);
    let key_id = client.key_id;
    let (tasks, running, waiting, remembered) = Default::default();
    let mut connection = Connection { context, tasks, running, waiting, remembered, sender, key_id };
    let stopping = client.stopping.clone();
    let (code, reason) = loop {
        if !client.should_close() {
            connection.start_queued();
        } else if connection.running.is_empty() {
            // Clients recognize this error code and retry on a new connection.
            for (create, _) in std::mem::take(&mut connection.waiting) {
                client
                    .send(reject_turn(&connection.context, Error::SocketClosing, create.stream_id.as_deref()).await)
                    .await;
            }
            break (CloseCode::Restart, "Open a new connection to continue.");
        }
        let is_connected = tokio::select! {
            () = stopping.cancelled(), if !stopping.is_cancelled() => true,
            Some(receiver) = receiver.recv() => match receiver {
                LaneMessage::Event(event) => client.send(event).await,
                LaneMessage::Finished(lane, outcome) => {
                    connection.finish_response(&lane, outcome);
                    true
                }
            },
            heard = client.next(connection.waiting.len() < WAITING_MAX) => match heard {
                SocketEvent::Text(event) => match connection.on_client_event(event).await {
                    Ok(()) => true,
                    Err((error, lane)) => {
                        client.send(reject_turn(&connection.context, error, lane.as_deref()).await).await
                    }
                },
                SocketEvent::CheckDue => match connection.context.invalid_key_error(RouteGroup::Chat).await {
                    Some(error) => {
                        let id = connection.context.app.request_ids.next();
                        client.send(envelope::socket_event(&error, id)).await;
                        break (CloseCode::Policy, "The API key is no longer valid.");
                    }
                    None => client.ping_if_idle().await,
                },
                SocketEvent::TooLarge(error) => {
                    client.send(reject_turn(&connection.context, error, None).await).await;
                    break (CloseCode::Size, "The event is too large.");
                }
                SocketEvent::Closed => false,
            },
        };
        if !is_connected {
            break (CloseCode::Normal, "");
        }
    };
    connection.tasks.shutdown().await;
    client.close(code, reason).await;
}

impl Connection {
    async fn on_client_event(&mut self, event: Bytes) -> Result<(), (Error, Lane)> {
        let memory = &self.context.app.body_limits.memory;
        let read = async {
            let _parsing = reserve_for_parsing(memory, self.key_id, Input::Conversation, &event).await?;
            Ok(scan_off_reactor(&event, CreateEvent::read).await??)
        };
        let mut create = read.await.map_err(|error: Error| (error, None))?;
        let body = memory.track_body(self.key_id, std::mem::take(&mut create.body).into());
        let body = body.map_err(|error| (error, create.stream_id.clone()))?;
        self.waiting.push_back((create, body));
        Ok(())
    }

    /// Starts queued requests in order, up to `RUNNING_MAX`. A request stays queued while another response with the
    /// same `stream_id` is running.
    fn start_queued(&mut self) {
        while self.running.len() < RUNNING_MAX
            && let Some(at) = self.waiting.iter().position(|(create, _)| !self.running.contains(&create.stream_id))
            && let Some((create, body)) = self.waiting.remove(at)
        {
            let before = self.remembered.iter().find(|known| Some(&known.id) == create.previous_response_id.as_ref());
            let before = before.map(|known| (known.items.clone(), known.stored_id.clone()));
            self.running.insert(create.stream_id.clone());
            let task = ResponseTask {
                context: self.context.clone(),
                sender: self.sender.clone(),
                lane: create.stream_id.clone(),
                key_id: self.key_id,
            };
            self.tasks.spawn(task.run(create, body, before));
        }
    }

    fn finish_response(&mut self, lane: &Lane, outcome: TurnOutcome) {
        self.running.remove(lane);
        while self.tasks.try_join_next().is_some() {}
        match outcome {
            TurnOutcome::Completed(Some(remembered)) => {
                self.remembered.retain(|known| known.lane != *lane);
                self.remembered.push_front(remembered);
                self.remembered.truncate(REMEMBERED_MAX);
            }
            // A failure in one lane does not affect the other lanes.
            TurnOutcome::Failed(Some(id)) => self.remembered.retain(|known| known.lane != *lane || known.id != id),
            TurnOutcome::Completed(None) | TurnOutcome::Failed(None) => {}
        }
    }
}

/// Records a turn that was rejected before it reached the pipeline, and returns the error event for its lane.
async fn reject_turn(context: &SocketContext, error: Error, lane: Option<&str>) -> String {
    socket::with_stream_id(context.reject(&Route::from_wire(Wire::Responses), error).await, lane)
}

/// The task that serves one `response.create` request and sends its events to the WebSocket connection.
struct ResponseTask {
    context: SocketContext,
    sender: mpsc::Sender<LaneMessage>,
    lane: Lane,
    key_id: KeyId,
}

impl ResponseTask {
    async fn run(self, create: CreateEvent, body: Bytes, before: Option<(Bytes, Option<String>)>) {
        let failed = TurnOutcome::Failed(create.previous_response_id.clone());
        let outcome = match self.respond(create, body, before).await {
            Ok(completed) => completed.unwrap_or(failed),
            Err(error) => {
                self.send_event(reject_turn(&self.context, error, None).await).await;
                failed
            }
        };
        let _ = self.sender.send(LaneMessage::Finished(self.lane.clone(), outcome)).await;
    }

    /// Serves the request. Returns `None` if it failed and the client has already received the error.
    async fn respond(
        &self,
        mut create: CreateEvent,
        mut body: Bytes,
        before: Option<(Bytes, Option<String>)>,
    ) -> Result<Option<TurnOutcome>, Error> {
        let app = &self.context.app;
        if let Some((items, stored_id)) = before {
            let go_on = move |body: &[u8]| {
                create.body = String::from_utf8_lossy(body).into_owned();
                create.prepend_history(&items, stored_id).map(|()| create)
            };
            create = engine::resources::blocking_work::off_reactor(&body, go_on).await??;
            drop(body);
            let whole = std::mem::take(&mut create.body);
            if whole.len() > app.body_limits.bytes_max {
                return Err(Error::BodyTooLarge { limit: app.body_limits.bytes_max });
            }
            body = app.body_limits.memory.track_body(self.key_id, whole.into())?;
            // A warm-up does not enter the pipeline, which checks all other requests.
            if !create.generates {
                reserve_for_parsing(&app.body_limits.memory, self.key_id, Input::Conversation, &body).await?;
            }
        }
        let end = match create.generates {
            true => {
                let mut request = self.context.request(Bytes::new());
                request.extensions_mut().insert(CountedBody(body.clone()));
                self.relay(self.context.run_pipeline(Route::from_wire(Wire::Responses), request).await).await
            }
            false => Some(self.warm_up(&create).await?),
        };
        let Some((id, output)) = end else { return Ok(None) };
        // A response that the gateway stores does not need to be remembered.
        if create.generates && create.store && app.settings.responses.store {
            return Ok(Some(TurnOutcome::Completed(None)));
        }
        // A turn in a conversation lacks the earlier items, so it can be continued only through that conversation.
        let collect = move |body: &[u8]| match items::conversation_id(body) {
            Some(_) => None,
            None => socket::conversation_items(body, &output),
        };
        let items = engine::resources::blocking_work::off_reactor(&body, collect).await?;
        // If the conversation does not fit, the client is told that the response is unknown and resends everything.
        let items = items.filter(|items| items.len() <= app.body_limits.bytes_max);
        let items = items.and_then(|items| app.body_limits.memory.track_body(self.key_id, items.into()).ok());
        let stored_id = create.previous_response_id;
        let remembered = items.map(|items| LastResponse { lane: self.lane.clone(), id, items, stored_id });
        Ok(Some(TurnOutcome::Completed(remembered)))
    }

    /// Handles a warm-up request, with which agents send their instructions in advance. Sends the client an empty
    /// response, and returns its ID and an empty list of output items. No provider is called and nothing is charged.
    async fn warm_up(&self, create: &CreateEvent) -> Result<(String, Vec<String>), Error> {
        let caller = self.context.authenticate(RouteGroup::Chat).await?;
        pipeline::resolve_allowed_model(&self.context.app, &caller, &create.model)?;
        let id = self.context.app.request_ids.next().to_string().replace("req_", "resp_");
        for event in socket::empty_response_events(&id, &create.model, base::clock::wall_us() / 1_000_000) {
            self.send_event(event).await;
        }
        Ok((id, Vec::new()))
    }

    /// Forwards the pipeline's response `reply` to the client, event by event. Returns `(response ID, output items)`,
    /// or `None` if the response was rejected or did not complete.
    async fn relay(&self, reply: Response<Body>) -> Option<(String, Vec<String>)> {
        if !crate::relay::is_event_stream(reply.headers()) {
            self.send_event(envelope::as_socket_event(reply).await.to_string()).await;
            return None;
        }
        let mut body = reply.into_body();
        let mut events = SseDataParser::new();
        let mut items = Vec::new();
        let mut end = None;
        while let Some(Ok(frame)) = body.frame().await {
            for mut event in events.feed(frame.into_data().unwrap_or_default()) {
                match socket::classify_event(&event) {
                    EventEffect::Item(item) => items.push(item),
                    EventEffect::End(id, output) => {
                        end = Some((id, if output.is_empty() { std::mem::take(&mut items) } else { output }));
                    }
                    // An HTTP stream closes after an error. On a socket, Codex keeps waiting unless the error has a
                    // status.
                    EventEffect::Error => event.insert_str(1, "\"status\":502,"),
                    EventEffect::Other => {}
                }
                self.send_event(event).await;
            }
        }
        end
    }

    async fn send_event(&self, event: String) {
        // If the connection is gone, this task is aborted.
        let _ = self.sender.send(LaneMessage::Event(socket::with_stream_id(event, self.lane.as_deref()))).await;
    }
}
