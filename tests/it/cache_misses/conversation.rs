//! Scripted conversations of equal size, and the models that serve them.

use super::provider::{INPUT, Provider};
use reqwest::Method;
use serde_json::{Value, json};
use support::GatewayClient;

/// Returns the sections `provider.local` and `prices`.
pub(crate) fn models(provider: &Provider) -> [toml::Table; 2] {
    let target = |path: &str, model: &str| {
        format!("dialect = 'anthropic', base_url = '{}/{path}/v1', upstream_model = 'claude-{model}-4-6'", provider.url)
    };
    let [east, west, brief] = ["east", "west", "brief"].map(|path| target(path, "sonnet"));
    let models = format!(
        "sonnet = {{ {east} }}
         opus = {{ {} }}
         brief = {{ {brief}, takes = ['cache_lifetime_s = 1'] }}
         unmarked = {{ {east}, cache = 'off' }}
         backed = {{ {east}, fallback = ['opus'] }}
         paired = {{ targets = [{{ name = 'east', {east} }}, {{ name = 'west', {west} }}] }}",
        target("east", "opus")
    );
    let models: toml::Table = models.parse().unwrap();
    let price = format!(
        "input_nano_usd_per_1k = {}, cached_input_nano_usd_per_1k = {}, output_nano_usd_per_1k = 1000, \
         cache_write_nano_usd_per_1k = {}, cache_write_1h_nano_usd_per_1k = {}",
        INPUT * 1_000,
        INPUT * 100,
        INPUT * 1_250,
        INPUT * 2_000
    );
    let prices: Vec<String> = models.keys().map(|name| format!("{name} = {{ {price} }}")).collect();
    [models, prices.join("\n").parse().unwrap()]
}

pub(crate) struct Conversation {
    pub(super) model: &'static str,
    pub(super) tool: String,
    pub(crate) system: String,
    pub(super) messages: Vec<String>,
    pub(super) has_marks: bool,
    /// Whether the client uses Chat Completions, so that the gateway translates its requests and adds the marks.
    pub(super) is_translated: bool,
    name: String,
}

impl Conversation {
    /// Starts a conversation that shares no prefix with one of another `name`, which is also its `User-Agent`.
    pub(crate) fn new(name: &str, model: &'static str) -> Self {
        let text = |words| format!("{name:_<30}{}", " confidential".repeat(words));
        let messages = vec![format!("I am jo.marsh@outlook.com. {}", text(900))];
        let name = name.to_owned();
        Self { model, tool: text(300), system: text(500), messages, has_marks: true, is_translated: false, name }
    }

    /// Sends the next turn, and returns the provider's bill for it.
    pub(crate) async fn send(&mut self, client: &GatewayClient, provider: &Provider) -> u64 {
        let path = if self.is_translated { "/v1/chat/completions" } else { "/v1/messages" };
        let request = client.request(Method::POST, path).header("user-agent", &self.name);
        let response = request.header("x-claude-code-session-id", "run").json(&self.body()).send().await.unwrap();
        assert_eq!(response.status(), 200, "{}: {:?}", self.name, response.text().await);
        let reply = format!("Response {} in {:_<60}", self.messages.len(), self.name);
        self.messages.extend([reply, "Continue. ".repeat(120)]);
        provider.account.lock().unwrap().last_bill
    }

    fn body(&self) -> Value {
        let roles = ["user", "assistant"].into_iter().cycle();
        let mut messages: Vec<_> =
            roles.zip(&self.messages).map(|(role, text)| json!({ "role": role, "content": text })).collect();
        let schema = json!({ "type": "object", "properties": { "cache_control": { "type": "string" } } });
        let mut body = json!({ "model": self.model, "max_tokens": 8 });
        if self.is_translated {
            let function = json!({ "name": "read", "description": self.tool, "parameters": schema });
            body["tools"] = json!([{ "type": "function", "function": function }]);
            messages.insert(0, json!({ "role": "system", "content": self.system }));
        } else {
            let marked = |text| json!([{ "type": "text", "text": text, "cache_control": { "type": "ephemeral" } }]);
            body["tools"] = json!([{ "name": "read", "description": self.tool, "input_schema": schema }]);
            body["system"] = marked(&self.system);
            if self.has_marks {
                messages.last_mut().unwrap()["content"] = marked(self.messages.last().unwrap());
            }
        }
        body["messages"] = messages.into();
        body
    }
}
