//! Handles each event of a realtime session. Most events are forwarded unchanged.

use super::client_event::{ClientEvent, EventRejection, ParsedEvent, string_length};
use super::policy::named_models;
use super::running_response::RunningResponse;
use super::settings::GATEWAY_UPDATE_ID;
use super::{CloseReason, Conversation};
use crate::cost::estimate::VOICE_OUTPUT_MAX;
use crate::origin::Origin;
use crate::realtime_route::RealtimeRoute;
use crate::relay::HeldCall;
use crate::request_rules;
use crate::settlement::CallEnding;
use ::firewall::rules::Mode;
use axum::body::Body;
use bytes::Bytes;
use dialects::chat::Usage;
use dialects::endpoints::{
    Attachments, EndpointKind, REALTIME, REALTIME_TRANSCRIPTION, ReportedUsage, restore_base64, strip_base64,
};
use dialects::json_limits::{self, Input};
use dialects::tokens::Meter;
use dialects::{Family, Route};
use engine::error::{Error, ResponseError};
use engine::request::context::RequestContext;
use engine::resources::blocking_work::{analyze_off_reactor, off_reactor};
use engine::resources::memory::MemoryReservation;
use engine::screening::Findings;
use http::{HeaderValue, Response};
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio_tungstenite::tungstenite::Message;

/// The duration of input audio that counts as one token, in milliseconds. Source: OpenAI, "Managing costs" of the
/// Realtime API.
const INPUT_MS_PER_TOKEN: u64 = 100;

/// The fields that the gateway reads from every realtime event that the provider sends. `delta` and `response` are
/// borrowed to avoid copying audio data.
#[derive(Deserialize)]
struct ProviderEventHead<'a> {
    r#type: String,
    response_id: Option<String>,
    item_id: Option<String>,
    audio_start_ms: Option<u64>,
    audio_end_ms: Option<u64>,
    #[serde(borrow)]
    delta: Option<&'a RawValue>,
    #[serde(borrow)]
    response: Option<&'a RawValue>,
}

impl Conversation {
    pub(super) async fn on_client_event(&mut self, event: Bytes) -> Result<(), CloseReason> {
        let memory = self.context.app.body_limits.memory.clone();
        let key = self.client.key_id;
        let read = off_reactor(&event, {
            let event = event.clone();
            move |_| ClientEvent::read(&event, &memory, key)
        });
        let read = read.await.unwrap_or_else(|error| Err(EventRejection::new(error, Value::Null)));
        let forwarded = match read {
            Ok(ClientEvent::Audio { text, base64_chars: letters, reserved }) => {
                self.buffered_chars += letters;
                Ok(Some((text, reserved)))
            }
            Ok(ClientEvent::Other(event)) => {
                let event_id = event.tree["event_id"].clone();
                self.prepare_for_provider(event).await.map_err(|error| EventRejection::new(error, event_id))
            }
            Err(rejection) => Err(rejection),
        };
        match forwarded {
            Ok(Some((text, _reserved))) => return self.send_to_provider(text).await,
            Ok(None) => {}
            Err(rejection) => self.reject(&rejection.error, &rejection.event_id).await,
        }
        Ok(())
    }

    /// Checks and screens a client event, and returns the text to send to the provider together with its memory
    /// reservation. Returns `None` for a `response.create` event, which is sent later, after admission.
    async fn prepare_for_provider(
        &mut self,
        event: ParsedEvent,
    ) -> Result<Option<(String, Option<MemoryReservation>)>, Error> {
        let ParsedEvent { text, mut tree, reserved } = event;
        let is_update = tree["type"] == "session.update";
        // The session's own model is replaced with its upstream name below.
        if let Some(model) = tree.pointer_mut("/session/model").filter(|_| is_update) {
            *model = Value::Null;
        }
        let named = named_models(&tree);
        self.check_named_models(&named).await?;
        let without_audio = strip_base64(&text);
        let audio_tokens = self.settings.input_audio_ms((text.len() - without_audio.len()) as u64) / INPUT_MS_PER_TOKEN;
        if tree["type"] == "response.create" {
            self.new_tokens += audio_tokens;
            self.request_response(tree, reserved);
            return Ok(None);
        }
        if let Some(screened) = self.screen_event(&without_audio, &named).await? {
            tree = serde_json::from_str(&restore_base64(&screened, &text)).map_err(|_| Error::NotScreened)?;
        }
        let mut meter = Meter::new(self.route.resolved.pool.tokenizer);
        let text_tokens = analyze_off_reactor(&without_audio.into(), move |event| {
            dialects::json::visit_texts(&String::from_utf8_lossy(event), &mut |piece| meter.add(piece));
            meter.tokens()
        })
        .await?;
        self.new_tokens += audio_tokens + text_tokens;
        match tree["type"].as_str() {
            Some("input_audio_buffer.clear") => self.buffered_chars = 0,
            // The client may request a response before the provider has confirmed this commit.
            Some("input_audio_buffer.commit") => {
                self.new_tokens += self.settings.input_audio_ms(self.buffered_chars) / INPUT_MS_PER_TOKEN;
            }
            _ => {}
        }
        if let Some(session) = tree.get_mut("session").filter(|_| is_update) {
            self.settings.rewrite_for_provider(session, &self.route.target.upstream_model(&self.route.resolved.model));
        }
        Ok(Some((tree.to_string(), reserved)))
    }

    /// Applies guardrails to a client event. `named` lists the models that the event specifies, whose rules also apply.
    /// Returns the changed event, or `None` if it is unchanged.
    async fn screen_event(&mut self, event: &str, named: &BTreeSet<&str>) -> Result<Option<String>, Error> {
        let (caller, screen) = self.current_policy(named).await?;
        let app = &self.context.app;
        let route = Route::from_kind(&REALTIME);
        let body = Bytes::from(format!(r#"{{"model":{},"response":{event}}}"#, json!(self.route.model)));
        let outline = Arc::new(dialects::parse_outline(&route, &body)?);
        crate::state_access::check(app, &caller, route.wire, &body).await?;
        let mut context = RequestContext::new(self.context.arrival(), Family::Openai);
        let screen_params = (&caller, self.route.resolved.pool.tokenizer, screen);
        let (outline, changed, _) =
            request_rules::screen_request(app, &route, screen_params, outline, body.clone(), &mut context).await?;
        Ok(outline.member(&changed, "response").filter(|_| changed != body).map(str::to_owned))
    }

    /// Runs a response or transcription request of this realtime session through the pipeline for admission. Pass false
    /// for `waits` if the provider has already started the work, which limits the wait for capacity to one second.
    fn request_admission(
        &self,
        kind: &'static EndpointKind,
        body: &Value,
        attached: Attachments,
        waits: bool,
    ) -> impl Future<Output = Response<Body>> + use<> {
        let mut request = self.context.request(body.to_string().into());
        request
            .extensions_mut()
            .insert(Origin::Realtime(Arc::new(RealtimeRoute { attachments: attached, ..self.route.clone() })));
        if !waits {
            request.headers_mut().insert("x-tokligence-timeout-ms", HeaderValue::from_static("1000"));
        }
        self.context.run_pipeline(Route::from_kind(kind), request)
    }

    fn admit_response(&self, response: &Value, waits: bool) -> impl Future<Output = Response<Body>> + use<> {
        let named = ["max_output_tokens", "max_response_output_tokens"].iter().find_map(|name| response.get(name));
        let cap = named.map_or(self.settings.output_cap(), Value::as_u64);
        let body = json!({ "model": self.route.model, "max_output_tokens": cap, "response": response });
        self.request_admission(
            &REALTIME,
            &body,
            Attachments { tokens: self.known_tokens + self.new_tokens, ..Attachments::default() },
            waits,
        )
    }

    fn request_response(&mut self, mut event: Value, reserved: Option<MemoryReservation>) {
        if !event["event_id"].is_string() {
            event["event_id"] = self.context.app.request_ids.next().to_string().replace("req_", "event_").into();
        }
        if !event["response"].is_object() {
            event["response"] = json!({});
        }
        let reply = self.admit_response(&event["response"], true);
        self.admitting.push_back(Box::pin(async move {
            let _reserved = reserved;
            (event, reply.await)
        }));
    }

    /// Handles the pipeline's result for a client's `response.create` event. If the request was admitted, sends the
    /// event to the provider with the output cap that was reserved. Otherwise, sends the rejection to the client.
    pub(super) async fn on_admitted(&mut self, mut event: Value, mut reply: Response<Body>) -> Result<(), CloseReason> {
        let Some(held) = HeldCall::take(&mut reply) else {
            self.has_final_rejection |= self.forward_rejection(reply, &event["event_id"]).await;
            return Ok(());
        };
        let Ok(mut screened) = serde_json::from_slice::<Value>(&held.info.body) else {
            RunningResponse::new(held).end_rejected(None);
            self.reject(&Error::NotScreened, &event["event_id"]).await;
            return Ok(());
        };
        event["response"] = screened["response"].take();
        if let Some(cap) =
            held.info.cap.filter(|cap| screened["max_output_tokens"] != *cap && event["response"].is_object())
        {
            event["response"]["max_output_tokens"] = cap.min(VOICE_OUTPUT_MAX).into();
        }
        self.requested.push_back((event["event_id"].clone(), RunningResponse::new(held)));
        self.send_to_provider(event.to_string()).await
    }

    pub(super) async fn on_provider_event(&mut self, message: Option<Message>) -> Result<(), CloseReason> {
        let connection = self.provider.get_mut();
        if matches!(message, Some(Message::Text(_) | Message::Binary(_))) {
            connection.memory.reset_for_next_message();
        }
        if connection.rejection.take().is_some() {
            return self.end_with_error(&ResponseError::NoMemory.into()).await;
        }
        let text = match message {
            Some(Message::Text(text)) => text,
            Some(Message::Close(_)) | None => return Err(CloseReason::ProviderDisconnected),
            Some(_) => return Ok(()),
        };
        let mut memory = self.context.app.body_limits.memory.for_response(self.client.key_id);
        if let Err(error) = memory.reserve_for_parsing(Input::Response, text.as_ref(), None).await {
            return self.end_with_error(&error.into()).await;
        }
        let Ok(head) = serde_json::from_str::<ProviderEventHead<'_>>(&text) else {
            return self.send_to_client(text.to_string()).await;
        };
        let item = head.item_id.clone().unwrap_or_default();
        match head.r#type.as_str() {
            "session.created" | "session.updated" | "error" => {
                self.on_session_event(&head.r#type, &text).await?;
                // The session may now have another transcription model.
                return match self.refresh_policy().await {
                    Err(error) if !self.is_ending => self.end_with_error(&error).await,
                    _ => Ok(()),
                };
            }
            "input_audio_buffer.speech_started" => self.speech_started_ms = head.audio_start_ms.unwrap_or(0),
            "input_audio_buffer.speech_stopped" => {
                self.speech_ms = Some(head.audio_end_ms.unwrap_or(0).saturating_sub(self.speech_started_ms));
            }
            "input_audio_buffer.committed" if !self.is_ending => {
                self.send_to_client(text.to_string()).await?;
                return self.on_audio_committed(item).await;
            }
            name if name.starts_with("conversation.item.") => return self.on_item_event(name, &item, &text).await,
            name if name.starts_with("response.") => return self.on_response_event(&head, &text).await,
            _ => {}
        }
        self.send_to_client(text.to_string()).await
    }

    /// Applies guardrails to a provider's `conversation.item.*` event and forwards it to the client. If the event ends
    /// the transcription of `item`, also settles that transcription's usage.
    async fn on_item_event(&mut self, event_type: &str, item: &str, text: &str) -> Result<(), CloseReason> {
        let mut findings = Findings::default();
        let screened = match self.is_ending {
            true => Ok(Vec::new()),
            false => self.transcripts.screen((event_type, item), text, &mut findings),
        };
        let counts = &self.context.app.activity.firewall_counts;
        if let Some((rule, ..)) = findings.iter().find(|(_, mode, _)| screened.is_err() && *mode == Mode::Enforce) {
            counts.record_block(rule, self.transcripts.team);
        }
        match self.transcribing.get_mut(item).and_then(|held| held.call.findings()) {
            Some(of_call) => of_call.response.extend(findings),
            None => counts.record(&findings),
        }
        match event_type {
            "conversation.item.input_audio_transcription.completed" => {
                if let Some(HeldCall { call, .. }) = self.transcribing.remove(item) {
                    let usage = call.endpoint_usage(&ReportedUsage::parse(&REALTIME_TRANSCRIPTION, text.as_bytes()));
                    call.end(CallEnding::Completed { http_status: 200, usage });
                }
            }
            "conversation.item.input_audio_transcription.failed" => {
                if let Some(HeldCall { call, .. }) = self.transcribing.remove(item) {
                    call.end(CallEnding::Completed { http_status: 400, usage: Usage::default() });
                }
            }
            _ => {}
        }
        match screened {
            Ok(events) => {
                for event in events {
                    self.send_to_client(event).await?;
                }
                Ok(())
            }
            Err(blocked) => self.end_with_error(&blocked).await,
        }
    }

    async fn on_session_event(&mut self, event_type: &str, text: &str) -> Result<(), CloseReason> {
        let Some(mut event) = json_limits::parse_tree(text).filter(Value::is_object) else {
            return match event_type {
                "error" => self.send_to_client(text.to_owned()).await,
                // The session's settings decide what it costs, so it cannot continue without them.
                _ => self.end_with_error(&Error::UpstreamBroken("has session settings that cannot be parsed")).await,
            };
        };
        if event["type"] == "error" {
            let about = &event["error"]["event_id"];
            if about == GATEWAY_UPDATE_ID {
                self.awaits_update = false;
                return Ok(());
            }
            let rejected =
                self.requested.iter().position(|(id, _)| id == about).and_then(|at| self.requested.remove(at));
            rejected.into_iter().for_each(|(_, running)| running.end_rejected(Some(text)));
        } else if !std::mem::replace(&mut self.has_started, true) {
            if let Some(update) = self.settings.initialize(&event["session"]) {
                self.awaits_update = true;
                self.send_to_provider(update.to_string()).await?;
            }
        } else {
            self.settings.rewrite_for_client(&mut event["session"]);
            if std::mem::take(&mut self.awaits_update) {
                return Ok(());
            }
        }
        self.send_to_client(event.to_string()).await
    }

    /// Handles the provider's notice that the input audio buffer became the conversation item `item`. Requests
    /// admission for the item's transcription, and requests a response if silence detection ended the speaker's turn.
    async fn on_audio_committed(&mut self, item: String) -> Result<(), CloseReason> {
        let speech_ms = self.speech_ms.take();
        let buffered = std::mem::take(&mut self.buffered_chars);
        let milliseconds = speech_ms.unwrap_or_else(|| self.settings.input_audio_ms(buffered));
        self.new_tokens += speech_ms.unwrap_or(0).div_ceil(INPUT_MS_PER_TOKEN);
        if let Some(model) = self.settings.transcription_model() {
            let attached = Attachments { milliseconds, is_duration_estimated: true, ..Attachments::default() };
            let mut reply =
                self.request_admission(&REALTIME_TRANSCRIPTION, &json!({ "model": model }), attached, false).await;
            let Some(held) = HeldCall::take(&mut reply) else {
                // End the session, or the provider would keep transcribing without being counted.
                self.forward_rejection(reply, &Value::Null).await;
                return Err(CloseReason::Rejected);
            };
            self.transcribing.insert(item, held);
        }
        if speech_ms.is_some() && self.settings.should_auto_respond() {
            self.request_response(json!({ "type": "response.create" }), None);
        }
        Ok(())
    }

    async fn on_response_event(&mut self, head: &ProviderEventHead<'_>, text: &str) -> Result<(), CloseReason> {
        let response = head.response.map(RawValue::get);
        let id = head.response_id.clone().or_else(|| dialects::responses::items::id(response?)).unwrap_or_default();
        if head.r#type == "response.created" {
            self.on_response_created(&id).await?;
        }
        let Some(running) = self.running.get_mut(&id) else { return self.send_to_client(text.to_owned()).await };
        let events = if matches!(head.r#type.as_str(), "response.output_audio.delta" | "response.audio.delta") {
            running.record_audio(self.settings.output_audio_ms(string_length(head.delta)));
            Ok(vec![text.to_owned()])
        } else {
            head.delta
                .map(RawValue::get)
                .into_iter()
                .filter(|delta| delta.starts_with('"'))
                .for_each(|delta| running.record_text(delta));
            if self.is_ending { Ok(Vec::new()) } else { running.screen_event(text) }
        };
        if head.r#type == "response.done" {
            let tokens = self.running.remove(&id).map_or(0, |running| running.complete(response.unwrap_or_default()));
            if tokens > self.known_tokens {
                (self.known_tokens, self.new_tokens) = (tokens, 0);
            }
        } else if running.check_cap_exceeded() {
            self.cancel(&id).await?;
        }
        match events {
            Ok(events) => {
                for event in events {
                    self.send_to_client(event).await?;
                }
                Ok(())
            }
            Err(blocked) => self.end_with_error(&blocked).await,
        }
    }

    /// Handles the provider's `response.created` event for the response `id`. If the provider started the response
    /// without a request, e.g. after a long silence, the response goes through admission now and is canceled if it is
    /// rejected.
    async fn on_response_created(&mut self, id: &str) -> Result<(), CloseReason> {
        let mut running = match self.requested.pop_front() {
            Some((_, running)) => running,
            None => {
                let mut reply = self.admit_response(&json!({}), false).await;
                let Some(held) = HeldCall::take(&mut reply) else {
                    self.cancel(id).await?;
                    self.forward_rejection(reply, &Value::Null).await;
                    return Err(CloseReason::Rejected);
                };
                RunningResponse::new(held)
            }
        };
        running.mark_started(id);
        self.running.insert(id.to_owned(), running);
        if self.is_ending { self.cancel(id).await } else { Ok(()) }
    }
}
