//! `gateway provider`: lists provider presets and a provider's models, and adds several models at once.

use super::Context;
use super::failure::Failure;
use super::output::{table, text_cell};
use super::target::read_key;
use admin_api::models::providers::{
    self, AddModelsRequest, AddModelsResult, DiscoverModelsRequest, ProviderConnection, ProviderPreset,
};
use clap::{Args, Subcommand};
use std::path::PathBuf;
use std::time::Duration;

/// The timeout for an admin request during which the gateway queries a provider.
const DISCOVERY_TIMEOUT: Duration = Duration::from_secs(60);

const MODELS_EXAMPLES: &str = "Examples:
  gateway provider models groq --key-file groq.key
  gateway provider models custom --base-url http://gpu-1:8000/v1";

const ADD_EXAMPLES: &str = "Examples:
  gateway provider create groq openai/gpt-oss-20b openai/gpt-oss-120b
  gateway provider create ollama --all --prefix local/";

#[derive(Debug, Subcommand)]
pub(super) enum ProviderCommand {
    /// List the provider presets.
    List,
    /// List the models that a provider offers. Nothing is saved.
    #[command(after_help = MODELS_EXAMPLES)]
    Models {
        #[command(flatten)]
        connection: ConnectionArgs,
    },
    /// Create several of a provider's models in one change. Models that already exist are skipped.
    #[command(name = "create", visible_alias = "add", after_help = ADD_EXAMPLES)]
    Add {
        #[command(flatten)]
        connection: ConnectionArgs,
        /// Provider's names for the models, as shown by `gateway provider models`.
        #[arg(required_unless_present = "all")]
        models: Vec<String>,
        /// Create every model that the provider lists.
        #[arg(long, conflicts_with_all = ["models", "untested"])]
        all: bool,
        /// Skip checking that the provider lists each model.
        #[arg(long = "skip-test")]
        untested: bool,
    },
}

#[derive(Debug, Args)]
pub(super) struct ConnectionArgs {
    /// Provider preset, e.g. groq. Use `custom` with --base-url for a server that has no preset.
    provider: String,
    /// Base URL of the provider's API, including the version. Defaults to the preset's URL.
    #[arg(long, value_name = "URL")]
    base_url: Option<String>,
    /// API format that the provider uses. Defaults to the preset's format, or else to openai.
    #[arg(long, value_name = "FORMAT", value_parser = ["openai", "anthropic", "gemini"])]
    api_format: Option<String>,
    /// File that contains the provider API key. Use `-` to read the key from standard input. By default, the gateway
    /// uses the preset's variable in its own environment, e.g. `GROQ_API_KEY`.
    #[arg(long, value_name = "PATH", conflicts_with = "secret")]
    key_file: Option<PathBuf>,
    /// Name of the secret that contains the provider API key, as defined in the `[secrets]` section of the
    /// configuration file.
    #[arg(long, value_name = "NAME")]
    secret: Option<String>,
    /// Text that precedes the provider's names in the model names. Defaults to the preset and a slash, e.g. groq/.
    #[arg(long, value_name = "TEXT")]
    prefix: Option<String>,
}

impl ConnectionArgs {
    fn into_request(self) -> Result<DiscoverModelsRequest, Failure> {
        let api_key = match &self.key_file {
            Some(path) => Some(read_key(Some(path.as_path()).filter(|path| path.as_os_str() != "-"), &self.provider)?),
            None => self.secret.map(|name| format!("secret:{name}")),
        };
        let provider = Some(self.provider).filter(|provider| provider != "custom");
        let connection = ProviderConnection { provider, base_url: self.base_url, dialect: self.api_format, api_key };
        Ok(DiscoverModelsRequest { connection, prefix: self.prefix })
    }
}

impl ProviderCommand {
    pub(super) async fn run(self, context: &Context) -> Result<(), Failure> {
        let client = context.client.with_min_timeout(DISCOVERY_TIMEOUT);
        match self {
            Self::List => {
                let list = context.client.call(providers::LIST.request()).await?;
                context.output.show(&list, |list| render_presets(&list.providers))
            }
            Self::Models { connection } => {
                let list = client.call(providers::DISCOVER.with_body(&connection.into_request()?)).await?;
                context.output.show(&list, |list| {
                    let rows = list.models.iter().map(|model| {
                        [model.id.as_str(), &model.name, if model.exists { "yes" } else { "no" }].map(text_cell)
                    });
                    table(&["PROVIDER MODEL", "MODEL NAME", "EXISTS"], rows)
                })?;
                context.output.print_notes(&list.notes)
            }
            Self::Add { connection, mut models, all, untested } => {
                let request = connection.into_request()?;
                if all {
                    let list = client.call(providers::DISCOVER.with_body(&request)).await?.into_inner();
                    context.output.print_notes(&list.notes)?;
                    models = list.models.into_iter().map(|model| model.id).collect();
                }
                let DiscoverModelsRequest { connection, prefix } = request;
                let body = AddModelsRequest { connection, prefix, models, untested: untested || all };
                let result = client.call(providers::ADD_MODELS.with_body(&body)).await?;
                context.output.show(&result, |result| render_result(result))
            }
        }
    }
}

fn render_presets(presets: &[ProviderPreset]) -> String {
    let rows = presets.iter().map(|preset| {
        let variable = text_cell(preset.key_variables.first().map(String::as_str));
        [
            text_cell(preset.id.as_str()),
            text_cell(preset.name.as_str()),
            text_cell(preset.base_url.as_deref()),
            if preset.has_key { format!("{variable} (set)") } else { variable },
        ]
    });
    table(&["PRESET", "PROVIDER", "BASE URL", "API KEY VARIABLE"], rows)
}

fn render_result(result: &AddModelsResult) -> String {
    let created = result.created.iter().map(|name| {
        [name.as_str(), if result.unpriced.contains(name) { "created, no price" } else { "created" }].map(text_cell)
    });
    let existing = result.existing.iter().map(|name| [name.as_str(), "already exists"].map(text_cell));
    let mut parts = vec![table(&["MODEL", "STATUS"], created.chain(existing))];
    if !result.unpriced.is_empty() {
        parts.push("To track spend, run `gateway model price set` or `gateway model price import`.".to_owned());
    }
    if !result.created.is_empty() {
        parts.push("To send test requests to a model, run `gateway model test MODEL`.".to_owned());
    }
    parts.join("\n\n")
}
