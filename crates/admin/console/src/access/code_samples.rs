//! The setups that connect a program to the gateway, with a choice of client and operating system.

use super::agent_setups;
use super::setup_steps::{Connection, Shell, Step};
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

/// Renders the base URL, and code samples that call `model`. Without a `secret`, they read the key from the environment.
pub(crate) fn render(origin: &str, model: Option<&str>, secret: Option<&str>) -> Markup {
    let samples = model.map(|model| code_samples(&Connection { origin, model, secret }));
    render_setups(origin, &samples.unwrap_or_default())
}

/// Renders the setups of coding agents, followed by the code samples. `models` are the models that the user can call.
pub(super) fn render_with_agents(origin: &str, models: &[CallerModel], secret: Option<&str>) -> Markup {
    let Some(model) = sample_model(models) else { return render_setups(origin, &[]) };
    let preferring = |parts: &[&str]| {
        let named = |part: &&str| sample_model(models.iter().filter(|model| model.name.to_lowercase().contains(part)));
        Connection { origin, secret, model: parts.iter().find_map(named).unwrap_or(model) }
    };
    let mut setups = vec![
        ("Claude Code", agent_setups::claude_code(&preferring(&["sonnet", "claude"]))),
        ("Codex", agent_setups::codex(&preferring(&["codex", "gpt"]))),
        ("Gemini CLI", agent_setups::gemini_cli(&preferring(&["gemini"]))),
        ("Cursor", agent_setups::cursor(&preferring(&[]))),
    ];
    setups.extend(code_samples(&preferring(&[])).into_iter().rev());
    render_setups(origin, &setups)
}

/// Behind a proxy, `origin` can be wrong, so the script replaces it with the origin in the browser's address bar.
fn render_setups(origin: &str, setups: &[(&str, Vec<Step>)]) -> Markup {
    let choices = |group: &str, label: &str, names: Vec<&str>| {
        html! { div.segments role="group" aria-label=(label) { @for (index, name) in names.iter().enumerate() {
            button type="button" data-choice=(group) value=(name) aria-pressed=(index == 0) { (name) }
        } } }
    };
    html! { code-samples data-origin=(origin) {
        @if !setups.is_empty() { div.sample-choices {
            (choices("client", "Client", setups.iter().map(|(name, _)| *name).collect()))
            (choices("shell", "Operating system", Shell::ALL.map(Shell::title).into()))
        } }
        @for (index, (name, steps)) in setups.iter().enumerate() {
            div data-client=(name) hidden[index > 0] { @for step in steps { (step) } }
        }
        p.sample-heading { "Base URL for any OpenAI SDK" }
        (code_block(&format!("{origin}/v1"), "base URL"))
    } }
}

fn code_samples(connection: &Connection<'_>) -> Vec<(&'static str, Vec<Step>)> {
    let request = |language: &str, code: &dyn Fn(Shell) -> String| {
        Step::command("Send a request:", &format!("{language} sample"), code)
    };
    vec![
        ("curl", vec![request("curl", &|shell| curl(connection, shell))]),
        ("TypeScript", vec![request("TypeScript", &|_| typescript(connection))]),
        ("Python", vec![request("Python", &|_| python(connection))]),
    ]
}

fn curl(connection: &Connection<'_>, shell: Shell) -> String {
    let url = format!("{}/v1/chat/completions", connection.origin);
    let key = connection.key_in(shell);
    let body = format!(
        "'{{\n    \"model\": {},\n    \"messages\": [{{\"role\": \"user\", \"content\": \"Hello\"}}]\n  }}'",
        connection.model_literal()
    );
    let headers = [format!("-H \"Authorization: Bearer {key}\""), "-H \"Content-Type: application/json\"".to_owned()];
    match shell {
        Shell::Posix => format!("curl {url} \\\n  {} \\\n  -d {body}", headers.join(" \\\n  ")),
        // Windows PowerShell removes double quotes from arguments, so the body is piped.
        Shell::PowerShell => format!("{body} | curl.exe {url} `\n  {} `\n  -d '@-'", headers.join(" `\n  ")),
    }
}

fn python(connection: &Connection<'_>) -> String {
    let Connection { origin, model, secret } = connection;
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

fn typescript(connection: &Connection<'_>) -> String {
    let Connection { origin, model, secret } = connection;
    let key = secret.map_or_else(|| "process.env.TOKLIGENCE_API_KEY".to_owned(), |secret| json!(secret).to_string());
    format!(
        "import OpenAI from \"openai\";\n\nconst client = new OpenAI({{\n  baseURL: \"{origin}/v1\",\n  apiKey: {key},\n}});\n\
         const response = await client.chat.completions.create({{\n  model: {},\n  \
         messages: [{{ role: \"user\", content: \"Hello\" }}],\n}});\nconsole.log(response.choices[0].message.content);",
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
        let connection = |model| Connection { origin: "", model, secret: None };
        assert!(curl(&connection("a'; rm \"b"), Shell::Posix).contains(r#""model": "a\u0027; rm \"b","#));
        assert!(python(&connection("a\"b")).contains(r#"model="a\"b","#));
    }
}
