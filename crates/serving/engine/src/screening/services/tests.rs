//! Tests the external guardrail clients against real HTTP servers on loopback.

mod clouds;

use super::*;
use axum::extract::{ConnectInfo, State};
use axum::response::{IntoResponse, Response};
use axum::{Router, body::Bytes};
use http::{HeaderMap, StatusCode};
use serde_json::{Value, json};
use std::net::SocketAddr;
use store::audit::Actor;
use store::identity::{Identity, KeySettings};

const GUARDRAIL: &str = "/beta/litellm_basic_guardrail_api";

/// A request that the mock guardrail received.
#[derive(Clone, Debug)]
struct ReceivedRequest {
    path: String,
    query: String,
    headers: HeaderMap,
    key: Option<String>,
    connection: u16,
    question: Value,
}

type Answers = fn(&ReceivedRequest) -> Response;

/// A mock guardrail server that records its requests.
#[derive(Clone)]
struct Server {
    url: String,
    asked: Arc<Mutex<Vec<ReceivedRequest>>>,
}

impl Server {
    async fn start(answer: Answers) -> Self {
        let asked: Arc<Mutex<Vec<ReceivedRequest>>> = Arc::default();
        let table = Router::new().fallback(note).with_state((asked.clone(), answer));
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let service = table.into_make_service_with_connect_info::<SocketAddr>();
        tokio::spawn(async move { axum::serve(listener, service).await });
        Self { url, asked }
    }

    fn service(&self) -> Service {
        // The timeout is long, so that a slow machine does not affect the result.
        Service { url: self.url.clone(), deadline_ms: 30_000, ..Service::default() }
    }

    /// Returns the requests received since the last call.
    fn asked(&self) -> Vec<ReceivedRequest> {
        std::mem::take(&mut *self.asked.lock())
    }
}

async fn note(
    State((all, answer)): State<(Arc<Mutex<Vec<ReceivedRequest>>>, Answers)>,
    ConnectInfo(from): ConnectInfo<SocketAddr>,
    uri: http::Uri,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    let key = headers.get("x-api-key").map(|key| key.to_str().unwrap().to_owned());
    let question = serde_json::from_slice(&body).unwrap_or_else(|_| String::from_utf8_lossy(&body).into());
    let query = uri.query().unwrap_or_default().to_owned();
    let asked = ReceivedRequest { path: uri.path().to_owned(), query, headers, key, connection: from.port(), question };
    all.lock().push(asked.clone());
    if asked.question.to_string().contains("hang") {
        std::future::pending::<()>().await;
    }
    answer(&asked)
}

/// The guardrail client and the caller whose texts are screened.
struct Gateway {
    services: Services,
    caller: Arc<Caller>,
}

impl Gateway {
    async fn new() -> Self {
        Self::with(&[]).await
    }

    /// Creates the fixture with the given cloud environment variables.
    async fn with(variables: &[(&str, &str)]) -> Self {
        let variables: Vec<_> = variables.iter().map(|(name, value)| (name.into(), value.into())).collect();
        let dir = tempfile::tempdir().unwrap();
        let identity = Identity::open(&format!("sqlite:{}", dir.path().join("id.db").display())).await.unwrap();
        let (_, key) = identity.create_key(&KeySettings::named("app"), None, &Actor::node()).await.unwrap();
        let services = Services::new(
            Client::new(
                &gateway_config::Upstream::default(),
                Vec::new(),
                jobs::Jobs::default(),
                crate::resources::memory::BodyMemory::new(0),
            )
            .unwrap(),
            CloudVariables::from_env(&variables),
        );
        Self { services, caller: identity.lookup(key.expose()).await.unwrap() }
    }

    async fn ask(&self, filter: Filter<'_>, texts: &[&str]) -> Result<Vec<Verdict>, GuardrailUnavailable> {
        let source = Source { caller: &self.caller, request: RequestId([3; 16]), is_response: false };
        self.services.check(filter, &alone(texts), source).await
    }
}

fn alone<'a>(texts: &[&'a str]) -> Vec<Text<'a>> {
    texts.iter().map(|text| Text { text, field: "" }).collect()
}

fn said(value: Value) -> Response {
    axum::Json(value).into_response()
}

/// A mock guardrail that blocks texts containing "bad", replaces names, and echoes the texts in its block reason.
fn guardrail(asked: &ReceivedRequest) -> Response {
    let texts: Vec<&str> = asked.question["texts"].as_array().unwrap().iter().map(|it| it.as_str().unwrap()).collect();
    if texts.iter().any(|text| text.contains("bad")) {
        return said(json!({ "action": "BLOCKED", "blocked_reason": texts.concat() }));
    }
    if texts.iter().any(|text| text.contains("Ann")) {
        let texts: Vec<_> = texts.iter().map(|text| text.replace("Ann", "somebody")).collect();
        return said(json!({ "action": "GUARDRAIL_INTERVENED", "texts": texts, "images": null }));
    }
    said(json!({ "action": "NONE" }))
}

#[tokio::test]
async fn a_litellm_filter_is_called_in_litellm_format_and_once_per_text() {
    let server = Server::start(guardrail).await;
    let gateway = Gateway::new().await;
    let service = server.service();
    let filter = Filter::Guardrail(&service);
    let changed = Verdict::Changed("I am somebody".into());
    assert_eq!(
        gateway.ask(filter, &["hi", "", "I am Ann"]).await,
        Ok(vec![Verdict::Clean, Verdict::Clean, changed.clone()])
    );
    let first = server.asked();
    let [ReceivedRequest { path, key: None, question, .. }] = &first[..] else { panic!("{first:?}") };
    assert_eq!(path, GUARDRAIL);
    let expected = json!({
        "input_type": "request", "litellm_call_id": format!("req_{}", "03".repeat(16)), "litellm_trace_id": null,
        "texts": ["hi", "I am Ann"], "images": null, "tools": null, "tool_calls": null, "structured_messages": null,
        "request_data": {}, "additional_provider_specific_params": {},
    });
    assert_eq!(question, &expected);
    // An agent resends the whole history with one new text.
    let history = gateway.ask(filter, &["hi", "", "I am Ann", "and so on"]).await;
    assert_eq!(history, Ok(vec![Verdict::Clean, Verdict::Clean, changed, Verdict::Clean]));
    let second = server.asked();
    assert_eq!((second.len(), &second[0].question["texts"]), (1, &json!(["and so on"])));
    assert_eq!(second[0].connection, first[0].connection, "the connection was not kept");
    gateway.ask(filter, &["and so on", "hi"]).await.unwrap();
    assert!(server.asked().is_empty());
    // Different settings can give a different verdict, so the cache must not be used.
    let other = Service { url: format!("{}/at{GUARDRAIL}", server.url), send_identity: true, ..service.clone() };
    gateway.ask(Filter::Guardrail(&other), &["hi"]).await.unwrap();
    let asked = server.asked();
    assert_eq!((asked.len(), &*asked[0].path), (1, &*format!("/at{GUARDRAIL}")));
    let whose = &asked[0].question["request_data"];
    assert_eq!(
        whose,
        &json!({ "user_api_key_hash": hex::encode(gateway.caller.key_id()), "user_api_key_alias": "app" })
    );
}

#[tokio::test]
async fn a_block_is_reported_once_and_its_reason_is_not_disclosed() {
    let server = Server::start(guardrail).await;
    let gateway = Gateway::new().await;
    let service = server.service();
    for expected_calls in [1, 1] {
        let verdicts = gateway.ask(Filter::Guardrail(&service), &["hi", "bad word"]).await;
        assert_eq!(format!("{verdicts:?}"), "Ok([Blocked, Clean])");
        assert_eq!(server.asked().len(), expected_calls, "nobody knows which of them it was");
    }
    for expected_calls in [1, 0] {
        assert_eq!(gateway.ask(Filter::Guardrail(&service), &["bad"]).await, Ok(vec![Verdict::Blocked]));
        assert_eq!(server.asked().len(), expected_calls);
    }
}

#[tokio::test]
async fn a_malformed_filter_response_gives_no_verdict() {
    let answers: [(&str, Answers); 8] = [
        ("another status", |_| (StatusCode::UNAUTHORIZED, "").into_response()),
        ("a redirect", |_| (StatusCode::TEMPORARY_REDIRECT, [("location", "/elsewhere")]).into_response()),
        ("no action", |_| said(json!({ "status": "ok" }))),
        ("an unknown action", |_| said(json!({ "action": "MAYBE" }))),
        ("another number of texts", |_| said(json!({ "action": "NONE", "texts": ["a", "b"] }))),
        ("more than 8 MB", |_| {
            said(json!({ "action": "NONE", "blocked_reason": "x".repeat(service_client::RESPONSE_BYTES_MAX) }))
        }),
        ("a page", |_| "<html>".into_response()),
        ("texts that it does not take", |_| StatusCode::UNPROCESSABLE_ENTITY.into_response()),
    ];
    for (what, answer) in answers {
        let server = Server::start(answer).await;
        let gateway = Gateway::new().await;
        let service = server.service();
        assert_eq!(gateway.ask(Filter::Guardrail(&service), &["hi"]).await, Err(GuardrailUnavailable), "{what}");
        let asked = server.asked();
        assert!(asked.iter().all(|asked| asked.path == GUARDRAIL), "{what}: {asked:?}");
    }
}

#[tokio::test]
async fn the_deadline_covers_the_whole_check() {
    let server = Server::start(guardrail).await;
    let gateway = Gateway::new().await;
    let service = Service { deadline_ms: 20, ..server.service() };
    assert_eq!(gateway.ask(Filter::Guardrail(&service), &["hang"]).await, Err(GuardrailUnavailable));
}

#[tokio::test]
async fn a_filter_that_fails_five_times_is_skipped_by_the_rule_that_calls_it() {
    let answer: Answers = |asked| match asked.question["texts"][0].as_str() {
        Some("fail") => StatusCode::BAD_GATEWAY.into_response(),
        _ => said(json!({ "action": "NONE" })),
    };
    let server = Server::start(answer).await;
    let gateway = Gateway::new().await;
    let service = server.service();
    for expected_calls in [1, 1, 1, 1, 1, 0, 0] {
        assert_eq!(gateway.ask(Filter::Guardrail(&service), &["fail"]).await, Err(GuardrailUnavailable));
        assert_eq!(server.asked().len(), expected_calls);
    }
    assert_eq!(gateway.ask(Filter::Guardrail(&service), &["hi"]).await, Err(GuardrailUnavailable));
    let other = Service { deadline_ms: 20_000, ..service };
    assert_eq!(gateway.ask(Filter::Guardrail(&other), &["hi"]).await, Ok(vec![Verdict::Clean]));
}

#[tokio::test]
async fn texts_that_a_filter_rejects_do_not_affect_its_health() {
    let server = Server::start(|_| StatusCode::BAD_REQUEST.into_response()).await;
    let gateway = Gateway::new().await;
    let service = server.service();
    for _ in 0..7 {
        assert_eq!(gateway.ask(Filter::Guardrail(&service), &["hi"]).await, Err(GuardrailUnavailable));
    }
    assert_eq!(server.asked().len(), 7);
}

#[tokio::test]
async fn a_key_is_read_from_the_source_that_the_rule_specifies() {
    let server = Server::start(guardrail).await;
    let gateway = Gateway::new().await;
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("key");
    let service = Service { key: format!("file:{}", path.display()), ..server.service() };
    assert_eq!(gateway.ask(Filter::Guardrail(&service), &["hi"]).await, Err(GuardrailUnavailable));
    assert!(server.asked().is_empty(), "it was asked without its key");
    std::fs::write(&path, "secret\n").unwrap();
    gateway.ask(Filter::Guardrail(&service), &["hi"]).await.unwrap();
    assert_eq!(server.asked()[0].key.as_deref(), Some("secret"));
}

/// Finds names and cities, and reports their positions in characters as Presidio does.
fn analyze(text: &Value) -> Value {
    let text = text.as_str().unwrap();
    let found = [("Zoë", "PERSON", 0.85), ("Köln", "LOCATION", 0.4)].into_iter().filter_map(|(name, kind, score)| {
        let start = text[..text.find(name)?].chars().count();
        Some(json!({ "entity_type": kind, "start": start, "end": start + name.chars().count(), "score": score,
            "analysis_explanation": null }))
    });
    found.collect()
}

fn found(range: Range<usize>, kind: &str, score_percent: u8) -> Match {
    Match { range, kind: kind.into(), score_percent }
}

#[tokio::test]
async fn presidio_gets_all_texts_in_one_call_and_its_offsets_become_bytes() {
    let analyzer: Answers = |asked| match &asked.question["text"] {
        Value::Array(texts) => said(texts.iter().map(analyze).collect()),
        text => said(analyze(text)),
    };
    let server = Server::start(analyzer).await;
    let gateway = Gateway::new().await;
    let service = Service { score_percent_min: 40, ..server.service() };
    let text = "für Zoë in Köln";
    let both = vec![found(5..9, "PERSON", 85), found(13..18, "LOCATION", 40)];
    let verdicts = gateway.ask(Filter::Presidio(&service), &["hi", text]).await;
    assert_eq!(verdicts, Ok(vec![Verdict::Clean, Verdict::Found(both.into())]));
    assert_eq!((&text[5..9], &text[13..18]), ("Zoë", "Köln"));
    let asked = server.asked();
    assert_eq!((asked.len(), &*asked[0].path), (1, "/analyze"));
    assert_eq!(asked[0].question, json!({ "text": ["hi", text], "language": "en", "score_threshold": 0.4 }));
    let service = Service { entities: vec!["PERSON".to_owned()], ..server.service() };
    let verdicts = gateway.ask(Filter::Presidio(&service), &[text]).await;
    assert_eq!(verdicts, Ok(vec![Verdict::Found([found(5..9, "PERSON", 85)].into())]));
    let expected = json!({ "text": text, "language": "en", "score_threshold": 0.5, "entities": ["PERSON"] });
    assert_eq!(server.asked()[0].question, expected);
}

#[tokio::test]
async fn an_older_presidio_is_called_with_one_text_at_a_time() {
    let analyzer: Answers = |asked| match &asked.question["text"] {
        Value::Array(_) => (StatusCode::INTERNAL_SERVER_ERROR, axum::Json(json!({ "error": "" }))).into_response(),
        text => said(analyze(text)),
    };
    let server = Server::start(analyzer).await;
    let gateway = Gateway::new().await;
    let service = server.service();
    for (texts, expected_calls) in [(["a", "Zoë"], 3), (["b", "Zoë!"], 2)] {
        let expected = vec![Verdict::Clean, Verdict::Found([found(0..4, "PERSON", 85)].into())];
        assert_eq!(gateway.ask(Filter::Presidio(&service), &texts).await, Ok(expected));
        assert_eq!(server.asked().len(), expected_calls);
    }
}

#[tokio::test]
async fn out_of_range_offsets_and_invalid_kinds_give_no_verdict() {
    let wrong: [Answers; 3] = [
        |_| said(json!([{ "entity_type": "PERSON", "start": 0, "end": 3, "score": 1.0 }])),
        |_| said(json!([{ "entity_type": "PERSON", "start": 1, "end": 1, "score": 1.0 }])),
        |_| said(json!([{ "entity_type": "ann@example.com", "start": 0, "end": 1, "score": 1.0 }])),
    ];
    for analyzer in wrong {
        let server = Server::start(analyzer).await;
        let gateway = Gateway::new().await;
        assert_eq!(gateway.ask(Filter::Presidio(&server.service()), &["hi"]).await, Err(GuardrailUnavailable));
    }
}
