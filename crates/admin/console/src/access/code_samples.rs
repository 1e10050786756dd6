//! The base URL and code samples for sending a first request.

use crate::ui::code_block;
use admin_api::access::me::CallerModel;
use maud::{Markup, html};
use serde_json::json;

/// Parts of the names of models that do not serve chat requests.
const NOT_CHAT: [&str; 9] =
    ["embed", "rerank", "whisper", "tts", "transcribe", "dall-e", "image", "moderation", "realtime"];

/// Returns the model that is most likely to serve a chat request. A budget rejects models without a price.
pub(super) fn sample_model<'a>(models: impl IntoIterator<Item = &'a CallerModel>) -> Option<&'a str> {
    let rank = |model: &&CallerModel| {
        let name = model.name.to_lowercase();
        let has_output_price = model.output_usd_per_million.as_ref().is_some_and(|price| price != "0");
        (NOT_CHAT.iter().any(|part| name.contains(part)), !has_output_price, model.input_usd_per_million.is_none())
    };
    models.into_iter().min_by_key(rank).map(|model| model.name.as_str())
}

/// Renders the base URL, and samples that call `model`. Without a `secret`, they read the key from the environment.
///
/// Behind a proxy, `origin` can be wrong, so the script replaces it with the origin in the browser's address bar.
pub(crate) fn render(origin: &str, model: Option<&str>, secret: Option<&str>) -> Markup {
    let samples = model.map(|model| [("curl", curl(origin, model, secret)), ("Python", python(origin, model, secret))]);
    html! { code-samples data-origin=(origin) {
        p.sample-heading { "Base URL" }
        (code_block(&format!("{origin}/v1"), "base URL"))
        @if let Some(samples) = samples {
            div.sample-heading {
                "Sample request"
                div.segments { @for (index, (language, _)) in samples.iter().enumerate() {
                    button type="button" data-sample=(language) aria-pressed=(index == 0) { (language) }
                } }
            }
            @for (index, (language, code)) in samples.iter().enumerate() {
                div data-language=(language) hidden[index > 0] { (code_block(code, &format!("{language} sample"))) }
            }
        }
    } }
}

fn curl(origin: &str, model: &str, secret: Option<&str>) -> String {
    let model = json!(model).to_string().replace('\'', r"'\''");
    format!(
        "curl {origin}/v1/chat/completions \\\n  -H \"Authorization: Bearer {}\" \\\n  \
         -H \"Content-Type: application/json\" \\\n  \
         -d '{{\n    \"model\": {model},\n    \"messages\": [{{\"role\": \"user\", \"content\": \"Hello\"}}]\n  }}'",
        secret.unwrap_or("$TOKLIGENCE_API_KEY")
    )
}

fn python(origin: &str, model: &str, secret: Option<&str>) -> String {
    let (import, key) = match secret {
        Some(secret) => ("", json!(secret).to_string()),
        None => ("import os\n", "os.environ[\"TOKLIGENCE_API_KEY\"]".to_owned()),
    };
    format!(
        "{import}from openai import OpenAI\n\nclient = OpenAI(\n    base_url=\"{origin}/v1\",\n    api_key={key},\n)\n\
         response = client.chat.completions.create(\n    model={},\n    \
         messages=[{{\"role\": \"user\", \"content\": \"Hello\"}}],\n)\nprint(response.choices[0].message.content)",
        json!(model)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sample_prefers_a_chat_model_with_a_price() {
        let model = |name: &str, price: Option<&str>| CallerModel {
            name: name.to_owned(),
            input_usd_per_million: price.map(str::to_owned),
            output_usd_per_million: price.map(str::to_owned),
        };
        let models = [model("text-embedding-3", Some("1")), model("local", None), model("gpt-5", Some("2"))];
        assert_eq!(sample_model(&models), Some("gpt-5"));
        assert_eq!(sample_model(&models[..2]), Some("local"));
    }

    #[test]
    fn a_model_name_cannot_end_its_quotes() {
        assert!(curl("", "a'; rm \"b", None).contains(r#""model": "a'\''; rm \"b","#));
        assert!(python("", "a\"b", None).contains(r#"model="a\"b","#));
    }
}
