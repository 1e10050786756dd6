//! A client for LiteLLM's generic guardrail API, so that guardrails written for LiteLLM work unchanged.
//!
//! Source: <https://docs.litellm.ai/docs/adding_provider/generic_guardrail_api>, 2026-10, and BerriAI/litellm,
//! `litellm/types/proxy/guardrails/guardrail_hooks/generic_guardrail_api.py`. All fields are sent, with null for
//! missing values.

use super::{Failure, ServiceClient, Source, Verdict};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

const PATH: &str = "/beta/litellm_basic_guardrail_api";

#[derive(Serialize)]
struct GuardrailRequest<'a> {
    input_type: &'static str,
    litellm_call_id: String,
    litellm_trace_id: Option<&'a str>,
    texts: &'a [&'a str],
    images: Option<&'a [&'a str]>,
    tools: Option<&'a [Value]>,
    tool_calls: Option<&'a [Value]>,
    structured_messages: Option<&'a [Value]>,
    request_data: CallerMetadata,
    additional_provider_specific_params: Map<String, Value>,
}

/// The caller's identity. Fields without a value are omitted.
#[derive(Default, Serialize)]
struct CallerMetadata {
    /// The API key's ID, which is sent in place of the key hash that LiteLLM puts in this field. Like a hash, it does
    /// not reveal the key.
    #[serde(skip_serializing_if = "Option::is_none")]
    user_api_key_hash: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    user_api_key_alias: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    user_api_key_user_id: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    user_api_key_team_id: Option<String>,
}

impl CallerMetadata {
    fn from_source(source: Source<'_>) -> Self {
        let caller = source.caller;
        Self {
            user_api_key_hash: Some(hex::encode(caller.key_id())),
            user_api_key_alias: Some(caller.key_name.to_string()),
            user_api_key_user_id: caller.user().map(hex::encode),
            user_api_key_team_id: caller.team().map(hex::encode),
        }
    }
}

/// An external guardrail's response. The reason that the guardrail gives is deliberately not parsed, because it can
/// repeat the screened text.
#[derive(Deserialize)]
struct GuardrailResponse {
    action: Action,
    texts: Option<Vec<String>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
enum Action {
    None,
    Blocked,
    GuardrailIntervened,
}

pub(super) async fn check(
    client: ServiceClient<'_>,
    texts: &[&str],
    source: Source<'_>,
) -> Result<Vec<Verdict>, Failure> {
    let request = GuardrailRequest {
        input_type: if source.is_response { "response" } else { "request" },
        litellm_call_id: source.request.to_string(),
        litellm_trace_id: None,
        texts,
        images: None,
        tools: None,
        tool_calls: None,
        structured_messages: None,
        request_data: if client.service.send_identity {
            CallerMetadata::from_source(source)
        } else {
            CallerMetadata::default()
        },
        additional_provider_specific_params: Map::new(),
    };
    let returned: GuardrailResponse = client.post(PATH, &request).await?;
    Ok(match returned.action {
        Action::Blocked => {
            let others = texts.iter().skip(1).map(|_| Verdict::Clean);
            std::iter::once(Verdict::Blocked).chain(others).collect()
        }
        // LiteLLM accepts modified texts with either action, and treats missing texts as unchanged.
        Action::None | Action::GuardrailIntervened => match returned.texts.filter(|returned| !returned.is_empty()) {
            None => vec![Verdict::Clean; texts.len()],
            // A list of the wrong length is rejected later, in the same way for all services.
            Some(returned) => returned
                .into_iter()
                .enumerate()
                .map(|(at, returned)| rewrite_verdict(texts.get(at), returned))
                .collect(),
        },
    })
}

fn rewrite_verdict(text: Option<&&str>, returned: String) -> Verdict {
    if text.is_some_and(|&text| text == returned) { Verdict::Clean } else { Verdict::Changed(returned.into()) }
}
