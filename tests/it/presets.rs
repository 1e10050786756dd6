//! Tests provider presets and model discovery. A local proxy stands in for every provider's host, so that the gateway
//! uses the presets' real URLs and no request leaves the machine.

use crate::command::{cli_json, gateway, output_text};
use crate::console::signed_in;
use crate::rig::app;
use reqwest::Method;
use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use support::certificates::TestCa;
use support::client::chat_body;
use support::testapp::TestAppBuilder;
use support::upstream::{Call, Script};
use support::{Reply, TestApp, Upstream};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Mutex;

/// Each hosted preset with its key variable and the URL that receives a chat request for the model `m`.
const HOSTED: [(&str, &str, &str); 29] = [
    ("openai", "OPENAI_API_KEY", "api.openai.com/v1/chat/completions"),
    ("anthropic", "ANTHROPIC_API_KEY", "api.anthropic.com/v1/messages"),
    ("gemini", "GEMINI_API_KEY", "generativelanguage.googleapis.com/v1beta/models/m:generateContent"),
    ("mistral", "MISTRAL_API_KEY", "api.mistral.ai/v1/chat/completions"),
    ("deepseek", "DEEPSEEK_API_KEY", "api.deepseek.com/v1/chat/completions"),
    ("xai", "XAI_API_KEY", "api.x.ai/v1/chat/completions"),
    ("openrouter", "OPENROUTER_API_KEY", "openrouter.ai/api/v1/chat/completions"),
    ("groq", "GROQ_API_KEY", "api.groq.com/openai/v1/chat/completions"),
    ("together", "TOGETHER_API_KEY", "api.together.xyz/v1/chat/completions"),
    ("fireworks", "FIREWORKS_API_KEY", "api.fireworks.ai/inference/v1/chat/completions"),
    ("cohere", "CO_API_KEY", "api.cohere.ai/compatibility/v1/chat/completions"),
    ("perplexity", "PERPLEXITY_API_KEY", "api.perplexity.ai/v1/responses"),
    ("cerebras", "CEREBRAS_API_KEY", "api.cerebras.ai/v1/chat/completions"),
    ("databricks", "DATABRICKS_TOKEN", "workspace.test/serving-endpoints/chat/completions"),
    ("dashscope", "DASHSCOPE_API_KEY", "dashscope-intl.aliyuncs.com/compatible-mode/v1/chat/completions"),
    ("baseten", "BASETEN_API_KEY", "inference.baseten.co/v1/chat/completions"),
    ("deepinfra", "DEEPINFRA_API_KEY", "api.deepinfra.com/v1/openai/chat/completions"),
    ("huggingface", "HF_TOKEN", "router.huggingface.co/v1/chat/completions"),
    ("hyperbolic", "HYPERBOLIC_API_KEY", "api.hyperbolic.ai/inference/v1/chat/completions"),
    ("minimax", "MINIMAX_API_KEY", "api.minimax.io/v1/chat/completions"),
    ("moonshot", "MOONSHOT_API_KEY", "api.moonshot.ai/v1/chat/completions"),
    ("nebius", "NEBIUS_API_KEY", "api.tokenfactory.nebius.com/v1/chat/completions"),
    ("novita", "NOVITA_API_KEY", "api.novita.ai/v3/openai/chat/completions"),
    ("nvidia", "NVIDIA_API_KEY", "integrate.api.nvidia.com/v1/chat/completions"),
    ("ovhcloud", "OVHCLOUD_API_KEY", "oai.endpoints.kepler.ai.cloud.ovh.net/v1/chat/completions"),
    ("sambanova", "SAMBANOVA_API_KEY", "api.sambanova.ai/v1/chat/completions"),
    ("scaleway", "SCW_SECRET_KEY", "api.scaleway.ai/v1/chat/completions"),
    ("vercel", "VERCEL_AI_GATEWAY_API_KEY", "ai-gateway.vercel.sh/v1/chat/completions"),
    ("zai", "ZAI_API_KEY", "api.z.ai/api/paas/v4/chat/completions"),
];

/// Each self-hosted preset with its default port.
const LOCAL: [(&str, u16); 5] =
    [("ollama", 11_434), ("vllm", 8_000), ("lmstudio", 1_234), ("sglang", 30_000), ("llamacpp", 8_080)];

/// A mock of all HTTPS hosts: a CONNECT proxy that passes every tunnel to one scripted upstream.
struct Providers {
    upstream: Upstream,
    /// Everything that the gateway has sent through the tunnels.
    sent: Arc<Mutex<String>>,
    _dir: tempfile::TempDir,
}

impl Providers {
    /// Starts the mock, and returns a gateway that uses it and has the key `key-of-PRESET` in each preset's variable.
    async fn start() -> (Self, TestAppBuilder) {
        let dir = tempfile::tempdir().unwrap();
        let authority = Arc::new(TestCa::new().unwrap());
        let authority_file = dir.path().join("ca.pem");
        std::fs::write(&authority_file, authority.pem()).unwrap();
        let upstream = Upstream::start().await;
        let sent = Arc::<Mutex<String>>::default();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let builder = app().set("upstream.proxy", format!("http://{}", listener.local_addr().unwrap()));
        let builder = builder.env("SSL_CERT_FILE", authority_file.to_str().unwrap());
        let builder = builder.env("NO_PROXY", "").env("no_proxy", "").env("DATABRICKS_HOST", "workspace.test");
        let builder = HOSTED.iter().fold(builder, |builder, (id, name, _)| builder.env(name, &format!("key-of-{id}")));
        let shared = (dir.path().to_owned(), upstream.addr(), sent.clone());
        tokio::spawn(async move {
            while let Ok((socket, peer)) = listener.accept().await {
                let (dir, behind, sent) = shared.clone();
                let authority = authority.clone();
                let dir = dir.join(peer.port().to_string());
                tokio::spawn(async move { tunnel(socket, (&authority, &dir), behind, &sent).await });
            }
        });
        (Self { upstream, sent, _dir: dir }, builder)
    }

    /// Sends a chat request for `model`, and returns the request that the provider received.
    async fn call(&self, app: &TestApp, model: &str) -> Call {
        self.upstream.clear();
        let reply = app.client.chat(&chat_body(model, "hi", 20)).await.unwrap();
        assert_eq!(reply.status, 200, "{model}: {}", reply.text());
        self.upstream.calls().pop().unwrap()
    }

    async fn take_sent(&self) -> String {
        std::mem::take(&mut *self.sent.lock().await)
    }
}

async fn tunnel(
    mut socket: TcpStream,
    (authority, dir): (&TestCa, &Path),
    behind: SocketAddr,
    sent: &Mutex<String>,
) -> std::io::Result<()> {
    socket.set_nodelay(true)?;
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(socket.read_u8().await?);
    }
    let head = String::from_utf8(head).unwrap();
    let files = authority.write_for(dir, head.split([' ', ':']).nth(1).unwrap()).unwrap();
    let tls = ServerConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
    let tls = tls.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
    let chain = vec![CertificateDer::from_pem_file(&files.cert).unwrap()];
    let tls = tls.with_single_cert(chain, PrivateKeyDer::from_pem_file(&files.key).unwrap()).unwrap();
    socket.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await?;
    let client = tokio_rustls::TlsAcceptor::from(Arc::new(tls)).accept(socket).await?;
    let (mut from_client, mut to_client) = tokio::io::split(client);
    let (mut from_upstream, mut to_upstream) = TcpStream::connect(behind).await?.into_split();
    let requests = async {
        let mut chunk = vec![0; 8_192];
        while let length @ 1.. = from_client.read(&mut chunk).await? {
            sent.lock().await.push_str(&String::from_utf8_lossy(&chunk[..length]));
            to_upstream.write_all(&chunk[..length]).await?;
        }
        Ok(())
    };
    tokio::select! {
        result = requests => result,
        result = tokio::io::copy(&mut from_upstream, &mut to_client) => result.map(drop),
    }
}

async fn admin(app: &TestApp, method: Method, path: &str, body: Value) -> Value {
    let (status, response) = app.client.admin(method, path, Some(&body).filter(|body| !body.is_null())).await.unwrap();
    assert!(status < 300, "{path}: {response}");
    response
}

/// Runs a `gateway` command line that must succeed.
async fn cli(app: &TestApp, line: &str) -> Value {
    cli_json(&app.gateway, &line.split(' ').collect::<Vec<_>>()).await
}

/// Asserts that a `gateway` command line fails with a message that contains `expected`.
async fn assert_rejected(app: &TestApp, line: &str, expected: &str) {
    let output = gateway(&app.gateway, &line.split(' ').collect::<Vec<_>>()).await;
    let text = output_text(&output);
    assert!(!output.status.success() && text.contains(expected), "{line}: {text}");
}

/// Returns a request's host, upstream model name and credentials.
fn destination(call: &Call) -> [&str; 3] {
    [call.header("host").unwrap(), &call.model, call.header("authorization").unwrap_or_default()]
}

#[tokio::test]
async fn every_preset_is_called_at_its_url_with_its_authentication() {
    let (providers, builder) = Providers::start().await;
    let app = builder.start().await.unwrap();
    let listed = cli(&app, "provider list").await;
    let listed = listed["providers"].as_array().unwrap();
    let ids = HOSTED.iter().map(|row| row.0).chain(LOCAL.map(|row| row.0));
    assert_eq!(listed.iter().map(|preset| preset["id"].as_str().unwrap()).collect::<Vec<_>>(), ids.collect::<Vec<_>>());
    for (id, _, url) in HOSTED {
        admin(&app, Method::PUT, &format!("/models/{id}/m"), json!({ "untested": true })).await;
        let call = providers.call(&app, &format!("{id}/m")).await;
        assert_eq!((format!("{}{}", call.header("host").unwrap(), call.path), &*call.model), (url.to_owned(), "m"));
        let expected = match id {
            "anthropic" => ("x-api-key".to_owned(), format!("key-of-{id}")),
            "gemini" => ("x-goog-api-key".to_owned(), format!("key-of-{id}")),
            _ => ("authorization".to_owned(), format!("Bearer key-of-{id}")),
        };
        let credentials: Vec<_> = call.headers.iter().filter(|(_, value)| value.contains("key-of-")).collect();
        assert_eq!(credentials, [&expected]);
    }
    for (id, port) in LOCAL {
        let preset = listed.iter().find(|preset| preset["id"] == id).unwrap();
        assert_eq!(preset["base_url"], format!("http://127.0.0.1:{port}/v1"));
        // Another program could be listening on the default port.
        let set = json!({ "provider": id, "base_url": providers.upstream.base_url() });
        admin(&app, Method::PUT, &format!("/models/{id}/m"), json!({ "untested": true, "set": set })).await;
        let call = providers.call(&app, &format!("{id}/m")).await;
        assert_eq!((&*call.path, &*call.model, call.header("authorization")), ("/v1/chat/completions", "m", None));
    }

    // Mistral rejects unknown fields, and other providers receive the client's fields.
    let messages = json!([{ "role": "user", "content": "hi" }]);
    for (id, expected) in [("mistral", json!([null, null, 7, null, 9])), ("xai", json!([true, 7, null, null, 9]))] {
        let model = format!("{id}/m");
        let body =
            json!({ "model": model, "messages": messages, "stream": true, "seed": 7, "max_completion_tokens": 9 });
        assert_eq!(app.client.chat_stream(&body).await.unwrap().status, 200);
        let sent = providers.upstream.calls().pop().unwrap().json();
        let usage = &sent["stream_options"]["include_usage"];
        let fields =
            json!([usage, sent["seed"], sent["random_seed"], sent["max_completion_tokens"], sent["max_tokens"]]);
        assert_eq!(fields, expected, "{id}");
    }

    // Fireworks sends no reset times, so only its preset makes the headers usable.
    let reply = Reply::default().header("x-ratelimit-limit-requests", "5000");
    providers.upstream.set(reply.header("x-ratelimit-remaining-requests", "4321"));
    providers.call(&app, "fireworks/m").await;
    let reported = async || admin(&app, Method::GET, "/pools", Value::Null).await.to_string().contains("4900");
    crate::rig::wait_until(reported).await;
}

#[tokio::test]
async fn a_presets_key_variable_reaches_only_the_providers_own_host() {
    const GROQ: [&str; 3] = ["api.groq.com", "llama", "Bearer key-of-groq"];
    const RELAY: &str = "--base-url https://relay.test/v1";
    let (providers, builder) = Providers::start().await;
    let in_file = |pool: support::Pool| pool.set("base_url", "").set("api_key", "");
    let explicit = |pool: support::Pool| pool.set("base_url", "https://own.test/v1").set("api_key", "env:GROQ_API_KEY");
    let builder = builder.pool("groq/file", in_file).pool("gpt-4.1", in_file).pool("gpt-4o", in_file);
    let mut app = builder.pool("explicit", explicit).env("CEREBRAS_API_KEY", "").start().await.unwrap();

    let created = cli(&app, "model create groq/llama").await;
    assert_eq!(
        (&created["tried"][0]["calls"][0]["works"], &created["set"]["api_key"]),
        (&json!(true), &json!("env:GROQ_API_KEY"))
    );
    assert_eq!(destination(&providers.call(&app, "groq/llama").await), GROQ);
    assert_rejected(&app, "model create cerebras/m", "or set CEREBRAS_API_KEY").await;
    assert_rejected(&app, "model create m --provider grok", "did you mean `groq`?").await;
    assert_rejected(&app, "model create m --provider groq --base-url https://api.x.ai/v1", "is a URL of xAI").await;

    // A redirect is not followed.
    providers.upstream.set(Reply::status(307).header("location", "https://relay.test/v1/chat/completions"));
    assert_ne!(app.client.chat(&chat_body("groq/llama", "hi", 20)).await.unwrap().status, 200);
    crate::rig::wait_until(async || app.gateway.log().contains("checked a target's health")).await;
    providers.upstream.set(Reply::default());
    assert!(!providers.take_sent().await.contains("relay.test"));

    let moved = cli(&app, &format!("model update groq/llama {RELAY}")).await;
    assert!(moved["notes"][0].as_str().unwrap().contains("`env:GROQ_API_KEY` is sent only to Groq's own"), "{moved}");
    cli(&app, &format!("model update groq/file --over-file {RELAY}")).await;
    cli(&app, &format!("model update gpt-4.1 --over-file {RELAY}")).await;
    cli(&app, &format!("model create groq/released {RELAY}")).await;
    cli(&app, &format!("model create databricks/m --provider databricks {RELAY}")).await;
    assert!(!providers.take_sent().await.contains("key-of-"));
    // The first target keeps its key when a second is added, until its own URL changes.
    cli(&app, &format!("model target create gpt-4o second --over-file {RELAY}")).await;
    cli(&app, "model target delete gpt-4o second --confirm second").await;
    let expected = ["api.openai.com", "gpt-4o", "Bearer key-of-openai"];
    assert_eq!(destination(&providers.call(&app, "gpt-4o").await), expected);
    providers.take_sent().await;
    cli(&app, &format!("model target update gpt-4o gpt-4o {RELAY}")).await;

    let file = app.gateway.data_dir().with_extension("export");
    let export = output_text(&gateway(&app.gateway, &["config", "export"]).await);
    std::fs::write(&file, export.replace("relay.test", "imported.test")).unwrap();
    cli_json(&app.gateway, &["config", "apply", file.to_str().unwrap()]).await;
    app.restart().await.unwrap();
    for (model, upstream_model) in [
        ("groq/llama", "llama"),
        ("groq/file", "file"),
        ("gpt-4.1", "gpt-4.1"),
        ("gpt-4o", "gpt-4o"),
        ("groq/released", "groq/released"),
        ("databricks/m", "m"),
    ] {
        assert_eq!(destination(&providers.call(&app, model).await), ["imported.test", upstream_model, ""]);
    }
    assert!(!providers.take_sent().await.contains("key-of-"));

    cli(&app, "model update groq/llama --set base_url=").await;
    assert_eq!(destination(&providers.call(&app, "groq/llama").await), GROQ);
    assert_eq!(destination(&providers.call(&app, "explicit").await), ["own.test", "explicit", "Bearer key-of-groq"]);
}

#[tokio::test]
async fn a_providers_models_are_listed_and_several_are_added_in_one_change() {
    let (providers, builder) = Providers::start().await;
    let models = ["openai/gpt-oss-20b", "b", "<i>c", "wild*"].map(str::to_owned).to_vec();
    providers.upstream.set(Script { models, ..Script::default() });
    let app = builder.start().await.unwrap();
    let listed = cli(&app, "provider models groq").await;
    assert_eq!(listed["models"][1], json!({ "id": "b", "name": "groq/b", "exists": false }));
    assert_eq!(listed["notes"], json!(["Skipped 1 of the provider's models, whose names are invalid."]));
    providers.take_sent().await;
    for (id, request, credential) in [
        ("groq", "GET /openai/v1/models ", "authorization: Bearer key-of-groq"),
        ("anthropic", "GET /v1/models?limit=1000 ", "x-api-key: key-of-anthropic"),
        ("cohere", "GET /v1/models?page_size=1000 ", "authorization: Bearer key-of-cohere"),
    ] {
        admin(&app, Method::POST, "/providers/discover", json!({ "connection": { "provider": id } })).await;
        let sent = providers.take_sent().await;
        assert!(sent.starts_with(request) && sent.contains(credential), "{sent}");
    }
    cli(&app, "provider models groq --base-url https://relay.test/v1").await;
    assert!(!providers.take_sent().await.contains("key-of-"));
    assert_rejected(&app, "provider models databricks", "HTTP status 404").await;
    assert!(providers.take_sent().await.starts_with("GET /api/2.0/serving-endpoints "));
    assert_rejected(&app, "provider models zai", "cannot list the models of Z.ai").await;
    assert_rejected(&app, "provider add groq b openai/gpt-oss-20", "Did you mean \"openai/gpt-oss-20b\"?").await;
    assert_rejected(&app, "provider add groq wild* --skip-test", "cannot be used in a model name").await;

    let version = async || admin(&app, Method::GET, "/models", Value::Null).await["version"].as_u64().unwrap();
    assert_eq!(version().await, 0);
    let added = cli(&app, "provider add groq b openai/gpt-oss-20b").await;
    assert_eq!(
        added,
        json!({ "created": ["groq/b", "groq/openai/gpt-oss-20b"], "existing": [], "unpriced": ["groq/b"] })
    );
    assert_eq!(version().await, 1);
    let call = providers.call(&app, "groq/openai/gpt-oss-20b").await;
    assert_eq!(destination(&call), ["api.groq.com", "openai/gpt-oss-20b", "Bearer key-of-groq"]);
    let added = cli(&app, "provider add groq --all").await;
    assert_eq!((&added["created"], &added["existing"][0]), (&json!(["groq/<i>c"]), &json!("groq/b")));

    let console = signed_in(&app).await;
    let chooser = console.get("/console/models?dialog=browse").await.1;
    assert!(chooser.contains("Together AI") && !chooser.contains("Z.ai"), "{chooser}");
    let fields =
        [("_call", "post /providers/discover"), ("connection.provider", "xai"), ("connection.api_key", "sk-typed")];
    let page = console.post("/console/call", &fields, "same-origin").await.text().await.unwrap();
    assert!(page.contains("xai/&lt;i&gt;c"), "{page}");
    let connection = page.split("name=\"connection:json\" value=\"").nth(1).unwrap().split('"').next().unwrap();
    let connection = connection.replace("&quot;", "\"");
    let fields = [("_call", "post /providers/models"), ("connection:json", &connection), ("models:items", "b")];
    assert_eq!(console.post("/console/call", &fields, "same-origin").await.status(), 303);
    assert_eq!(destination(&providers.call(&app, "xai/b").await), ["api.x.ai", "b", "Bearer sk-typed"]);
    let audit = admin(&app, Method::GET, "/audit", Value::Null).await;
    assert_eq!([&audit["events"][0]["action"], &audit["events"][1]["action"]], ["model.add", "model.discover"]);
    assert!(!format!("{audit}{}", app.gateway.log()).contains("sk-typed"));

    admin(&app, Method::POST, "/users", json!({ "name": "operator", "role": "gateway_admin" })).await;
    let key =
        app.client.create_key(&json!({ "name": "operator", "user": "operator", "scopes": ["admin"] })).await.unwrap();
    let operator = support::GatewayClient::new(&app.gateway.base_url(), "", &key);
    let body = json!({ "connection": { "provider": "groq" } });
    for path in ["/providers/discover", "/providers/models"] {
        assert_eq!(operator.admin(Method::POST, path, Some(&body)).await.unwrap().0, 403, "{path}");
    }
    let body = json!({ "connection": { "base_url": "https://relay.test/v1", "api_key": "env:GROQ_API_KEY" } });
    assert_eq!(app.client.admin(Method::POST, "/providers/discover", Some(&body)).await.unwrap().0, 400);
}
