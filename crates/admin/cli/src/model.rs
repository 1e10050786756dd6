//! `gateway model`: creates, updates and tests models, and groups the commands for everything that belongs to a model.

mod check;
mod display;
mod rule;

use super::Context;
use super::circuit::{self, CircuitCommand};
use super::failure::Failure;
use super::limits::count_or_none;
use super::model_limits::PoolCommand;
use super::price::{self, PriceCommand, parse_token_price};
use super::replica::ReplicaCommand;
use super::target::{TargetCommand, read_key};
use admin_api::models::aliases::{self, SetAliasRequest};
use admin_api::models::definitions::{self, ModelDetails, SetModelRequest};
use admin_api::spend::prices::{self, PriceInput, SetPriceRequest, SetPriceResult};
use admin_api::{ErrorDetail, JsonObject, Patch, Response};
use clap::{Args, Subcommand, ValueEnum};
use display::{render_aliases, render_list, render_model, render_test_results};
use serde::Serialize;
use serde_json::Value;
use std::path::PathBuf;
use std::time::Duration;

/// The timeout for an admin request that tests a model's targets. It is long because the gateway sends three test
/// requests to each target.
const TEST_TIMEOUT: Duration = Duration::from_secs(130);

const PROVIDER_HEADING: &str = "Provider";
const CLOUD_HEADING: &str = "Cloud provider";
const LIMITS_HEADING: &str = "Rate limits";
const PRICE_HEADING: &str = "Price";

const CREATE_EXAMPLES: &str = r"Examples:
  gateway model create gpt-6-sol --key-file openai.key
  gateway model create groq/openai/gpt-oss-120b --key-file groq.key
  gateway model create llama --base-url http://localhost:8000/v1 --concurrency 16
  gateway model create acme-large --base-url https://api.acme.example/v1 --key-file acme.key \
    --input-price 3 --output-price 15 --rpm 600 --tpm 2M --fallback gpt-6-sol";

const UPDATE_EXAMPLES: &str = "Examples:
  gateway model update gpt-6-sol --rpm 1000 --tpm 2M
  gateway model update acme-large --input-price 2.5 --output-price 10
  gateway model update acme-large --fallback gpt-6-sol,llama";

#[derive(Debug, Subcommand)]
pub(super) enum ModelCommand {
    /// List models and aliases.
    List,
    /// Show a model's settings, price, limits and circuit breaker state.
    #[command(after_help = "Examples:\n  gateway model show gpt-6-sol")]
    Show {
        /// Model name or wildcard pattern.
        model: String,
    },
    /// Create a model. The gateway first tests the connection to the provider.
    #[command(visible_alias = "add", after_help = CREATE_EXAMPLES)]
    Create {
        /// Model name that clients will request, or a pattern with one `*` wildcard.
        model: String,
        #[command(flatten)]
        settings: ModelArgs,
    },
    /// Update a model. Only the settings that you specify are changed. However, if you specify any price, all of the
    /// model's previous prices are replaced.
    #[command(after_help = UPDATE_EXAMPLES)]
    Update {
        /// Model name or wildcard pattern.
        model: String,
        #[command(flatten)]
        settings: ModelArgs,
    },
    /// Delete a model. If the model is also defined in the configuration file, the gateway reverts to that definition.
    Delete {
        /// Model name or wildcard pattern.
        model: String,
    },
    /// Test a model by sending non-streaming, streaming and tool-calling requests to each of its targets (provider
    /// endpoints). Exits with code 3 if any request fails.
    #[command(after_help = "Examples:\n  gateway model test gpt-6-sol\n  gateway model test gpt-6-sol --full --report")]
    Test {
        /// Model name.
        model: String,
        #[command(flatten)]
        check: check::FullCheckArgs,
    },
    /// Explain how a request for a model would be routed right now.
    #[command(
        after_help = "Examples:\n  gateway model explain gpt-6-sol\n  gateway model explain gpt-6-sol --team research"
    )]
    Explain(circuit::ExplainArgs),
    /// Manage routing rules, which send matching requests to preferred targets or to another model.
    Rule {
        #[command(subcommand)]
        run: rule::RuleCommand,
    },
    /// Manage a model's targets (the provider endpoints that serve it) and their API keys.
    Target {
        #[command(subcommand)]
        run: TargetCommand,
    },
    /// Manage model rate limits and concurrency limits.
    Limits {
        #[command(subcommand)]
        run: PoolCommand,
    },
    /// Manage model prices.
    Price {
        #[command(subcommand)]
        run: PriceCommand,
    },
    /// Manage aliases (alternative model names).
    Alias {
        #[command(subcommand)]
        run: AliasCommand,
    },
    /// Manage circuit breakers, which stop requests to failing targets (provider endpoints).
    Circuit {
        #[command(subcommand)]
        run: CircuitCommand,
    },
    /// List the replicas (server instances) of self-hosted models, and reserve capacity for teams.
    Replica {
        #[command(subcommand)]
        run: ReplicaCommand,
    },
}

#[derive(Debug, Args)]
pub(super) struct ModelArgs {
    #[command(flatten)]
    upstream: UpstreamArgs,
    /// Price in USD per million input tokens, e.g. 2.5. Requires --output-price.
    #[arg(long, value_name = "USD", value_parser = parse_token_price, requires = "output_price", help_heading = PRICE_HEADING)]
    input_price: Option<u64>,
    /// Price in USD per million output tokens, e.g. 10.
    #[arg(long, value_name = "USD", value_parser = parse_token_price, requires = "input_price", help_heading = PRICE_HEADING)]
    output_price: Option<u64>,
    /// Price in USD per million input tokens read from the provider's prompt cache. Defaults to the input price.
    #[arg(long, value_name = "USD", value_parser = parse_token_price, requires = "input_price", help_heading = PRICE_HEADING)]
    cached_input_price: Option<u64>,
    /// Comma-separated list of fallback models to try in order if this model fails. Pass an empty string to remove all
    /// fallbacks.
    #[arg(long, value_name = "MODELS", value_delimiter = ',')]
    fallback: Option<Vec<String>>,
    /// Allow changing a model that is defined in the configuration file. The file is not modified, but the new settings
    /// take precedence over it.
    #[arg(long)]
    over_file: bool,
    /// Use the provider API key of this model, or of MODEL@TARGET. It must have the same preset and host.
    #[arg(long, value_name = "MODEL", conflicts_with_all = ["key_file", "secret"], help_heading = PROVIDER_HEADING)]
    key_from: Option<String>,
    /// Save the change without first sending a test request to the provider.
    #[arg(long = "skip-test")]
    untested: bool,
}

/// The options that describe how to connect to a provider, for a model or one of its targets.
#[derive(Debug, Args)]
pub(super) struct UpstreamArgs {
    /// Provider preset that supplies the base URL, the API format and the API key variable, e.g. groq. Not required
    /// for a model name such as groq/openai/gpt-oss-120b. See `gateway provider list`.
    #[arg(long, value_name = "PRESET", help_heading = PROVIDER_HEADING)]
    provider: Option<String>,
    /// Base URL of the provider's API, including the version, e.g. `https://api.openai.com/v1`. Not required if you use
    /// a preset, `--auth` or a well-known model name such as gpt-6-sol.
    #[arg(long, value_name = "URL", help_heading = PROVIDER_HEADING)]
    base_url: Option<String>,
    /// API format that the provider uses. `converse` is Amazon Bedrock's own format, and `loopback` is a built-in mock
    /// provider for testing.
    #[arg(long, value_enum, value_name = "FORMAT", help_heading = PROVIDER_HEADING)]
    api_format: Option<DialectArg>,
    /// Model name to send to the provider, if it differs from the name that clients request.
    #[arg(long, value_name = "NAME", help_heading = PROVIDER_HEADING)]
    upstream_model: Option<String>,
    /// File that contains the provider API key. Use `-` to read the key from standard input.
    #[arg(long, value_name = "PATH", conflicts_with = "secret", help_heading = PROVIDER_HEADING)]
    key_file: Option<PathBuf>,
    /// Name of the secret that contains the provider API key, as defined in the `[secrets]` section of the
    /// configuration file.
    #[arg(long, value_name = "NAME", help_heading = PROVIDER_HEADING)]
    secret: Option<String>,
    /// Cloud platform to authenticate with: `google` (Vertex AI), `azure` (Azure OpenAI, Microsoft Foundry) or `aws`
    /// (Bedrock). Use `key` for a provider that only needs an API key. If you choose a cloud platform and supply no
    /// provider API key, each node authenticates with its own cloud identity.
    #[arg(long, value_enum, value_name = "CLOUD", help_heading = CLOUD_HEADING)]
    auth: Option<AuthArg>,
    /// Region where the model runs: a cloud region such as us-east-1, or your own label such as eu.
    #[arg(long, value_name = "REGION", help_heading = CLOUD_HEADING)]
    region: Option<String>,
    /// Google Cloud project ID. Defaults to the project that the node runs in.
    #[arg(long, value_name = "ID", help_heading = CLOUD_HEADING)]
    project: Option<String>,
    /// Azure resource name.
    #[arg(long, value_name = "NAME", help_heading = CLOUD_HEADING)]
    resource: Option<String>,
    /// Cloud identity that the gateway uses to call the provider: a Google service account, the client ID of an Azure
    /// identity, or an AWS role ARN.
    #[arg(long, value_name = "ROLE", help_heading = CLOUD_HEADING)]
    role: Option<String>,
    /// Type of the Azure deployment or custom Bedrock inference profile. The type determines in which regions the
    /// provider processes requests.
    #[arg(long, value_name = "TYPE", value_parser = ["global", "data_zone", "regional"], help_heading = CLOUD_HEADING)]
    deployment_type: Option<String>,
    /// Maximum requests per minute. 0 means unlimited.
    #[arg(long, value_name = "N", value_parser = count_or_none, help_heading = LIMITS_HEADING)]
    rpm: Option<u64>,
    /// Maximum tokens per minute, e.g. 500k or 2M. 0 means unlimited.
    #[arg(
        long,
        value_name = "N",
        value_parser = count_or_none,
        help_heading = LIMITS_HEADING
    )]
    tpm: Option<u64>,
    /// Maximum concurrent requests. 0 means unlimited.
    #[arg(long, value_name = "N", value_parser = count_or_none, help_heading = LIMITS_HEADING)]
    concurrency: Option<u64>,
    /// Set a model setting that has no dedicated option, e.g. `max_context_length=200000`. Accepts the same settings as
    /// the `[provider.local.NAME]` section of the configuration file. Pass an empty value to reset the setting. Can be
    /// repeated.
    #[arg(long = "set", value_name = "KEY=VALUE", value_parser = parse_setting)]
    settings: Vec<(String, Value)>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum DialectArg {
    Openai,
    Anthropic,
    Gemini,
    Converse,
    Loopback,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum AuthArg {
    Google,
    Azure,
    Aws,
    Key,
}

/// Parses `KEY=VALUE`. The value is parsed as TOML, or treated as a string if it is not valid TOML.
fn parse_setting(text: &str) -> Result<(String, Value), String> {
    let (key, value) = text.split_once('=').ok_or("expected KEY=VALUE, e.g. max_context_length=200000")?;
    let key = key.trim();
    let value = value.trim();
    let read = toml::from_str::<JsonObject>(&format!("value = {value}")).ok();
    let read = read.and_then(|mut table| table.remove("value"));
    let text = || if value.is_empty() { Value::Null } else { value.into() };
    Ok((key.to_owned(), read.unwrap_or_else(text)))
}

impl UpstreamArgs {
    /// Converts these options to model settings, using the key names of the configuration file. `owner` is the name of
    /// the model or target, shown when prompting for the provider API key.
    pub(super) fn into_settings(self, owner: &str) -> Result<JsonObject, Failure> {
        let mut table: JsonObject = self.settings.into_iter().collect();
        let dialect = self.api_format.and_then(|dialect| dialect.to_possible_value());
        let key = match (&self.key_file, self.secret) {
            (Some(path), _) => Some(read_key(Some(path), owner)?),
            (None, secret) => secret.map(|name| format!("secret:{name}")),
        };
        let options = [
            ("provider", self.provider.map(Value::from)),
            ("base_url", self.base_url.map(Value::from)),
            ("dialect", dialect.map(|dialect| dialect.get_name().into())),
            ("upstream_model", self.upstream_model.map(Value::from)),
            ("api_key", key.map(Value::from)),
            ("auth", self.auth.and_then(|auth| auth.to_possible_value()).map(|auth| auth.get_name().into())),
            ("region", self.region.map(Value::from)),
            ("project", self.project.map(Value::from)),
            ("resource", self.resource.map(Value::from)),
            ("role", self.role.map(Value::from)),
            ("deployment_type", self.deployment_type.map(Value::from)),
            ("max_rpm", self.rpm.map(Value::from)),
            ("max_tokens_per_min", self.tpm.map(Value::from)),
            ("max_concurrent", self.concurrency.map(Value::from)),
        ];
        table.extend(options.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?))));
        Ok(table)
    }
}

impl ModelCommand {
    pub(super) async fn run(self, context: &Context) -> Result<(), Failure> {
        match self {
            ModelCommand::List => {
                let list = context.client.call(definitions::LIST.request()).await?;
                context.output.show(&list, |list| render_list(list))
            }
            ModelCommand::Show { model } => show(context, &model).await,
            ModelCommand::Create { model, settings } => settings.apply(context, &model, true).await,
            ModelCommand::Update { model, settings } => settings.apply(context, &model, false).await,
            ModelCommand::Delete { model } => {
                context.confirm(&format!("This deletes model \"{model}\" on all nodes"), &model)?;
                let removed = context.client.call(definitions::DELETE.request().at(&model)).await?;
                context.output.show(&removed, |removed| match removed.now.is_none() {
                    true => format!("Deleted model \"{model}\"."),
                    false => format!("Model \"{model}\" now uses the settings in the configuration file."),
                })
            }
            ModelCommand::Test { model, check } if check.full => check.run(context, &model).await,
            ModelCommand::Test { model, .. } => test(context, &model).await,
            ModelCommand::Explain(args) => args.run(context).await,
            ModelCommand::Rule { run } => run.run(context).await,
            ModelCommand::Target { run } => run.run(context).await,
            ModelCommand::Limits { run } => run.run(context).await,
            ModelCommand::Price { run } => run.run(context).await,
            ModelCommand::Alias { run } => run.run(context).await,
            ModelCommand::Circuit { run } => run.run(context).await,
            ModelCommand::Replica { run } => run.run(context).await,
        }
    }
}

async fn test(context: &Context, model: &str) -> Result<(), Failure> {
    let client = context.client.with_min_timeout(TEST_TIMEOUT);
    let result = client.call(definitions::TEST.request().at(model)).await?;
    context.output.show(&result, |result| render_test_results(&result.tried))?;
    let calls = || result.tried.iter().flat_map(|test| &test.calls);
    match calls().filter(|call| !call.works).count() {
        0 => Ok(()),
        failed => Err(Failure::Unhealthy(format!(
            "{failed} of {} test requests to model \"{model}\" failed.",
            calls().count()
        ))),
    }
}

async fn show(context: &Context, model: &str) -> Result<(), Failure> {
    let details = context.client.call(definitions::GET.request().at(model)).await?;
    let mut extra = Vec::new();
    if context.output.is_table() {
        // The settings are still useful when the prices or the circuit breakers cannot be read.
        if let Ok(price) = price::fetch_current_summary(context, model).await {
            extra.push(["price".to_owned(), price]);
        }
        if let Ok(circuits) = circuit::fetch_all(context).await {
            let states = details.summary.targets.iter().filter_map(|target| {
                let found = circuits.iter().find(|circuit| circuit.target == target.name)?;
                Some(["circuit breaker".to_owned(), format!("{}: {}", found.target, circuit::format_state(found))])
            });
            extra.extend(states);
        }
    }
    context.output.show(&details, |details| render_model(details, extra))?;
    context.output.print_notes(&details.notes)
}

/// The output of `gateway model create` or `update` when a price was also given: the saved model and the result of
/// setting its price.
#[derive(Serialize)]
struct ModelWithPrice {
    #[serde(flatten)]
    model: Response<ModelDetails>,
    price: Response<SetPriceResult>,
}

impl ModelArgs {
    /// Returns the price from the `--input-price`, `--output-price` and `--cached-input-price` options, or `None` if no
    /// price was given.
    fn price(&self) -> Option<PriceInput> {
        Some(PriceInput {
            input_nano_usd_per_1k: Some(self.input_price?),
            output_nano_usd_per_1k: Some(self.output_price?),
            cached_input_nano_usd_per_1k: self.cached_input_price,
            ..PriceInput::default()
        })
    }

    /// Creates or updates `model` with these options, then sets its price if one was given. The price is first
    /// validated with a dry run, so an invalid price changes nothing.
    async fn apply(self, context: &Context, model: &str, is_new: bool) -> Result<(), Failure> {
        let price = self.price();
        let mut table = self.upstream.into_settings(model)?;
        if let Some(fallback) = self.fallback {
            let fallback: Vec<String> = fallback.into_iter().filter(|model| !model.is_empty()).collect();
            table.insert("fallback".to_owned(), fallback.into());
        }
        let is_price_only = !is_new && !self.over_file && table.is_empty() && self.key_from.is_none();
        let body = SetModelRequest {
            new: Patch::Set(is_new),
            over_file: self.over_file,
            untested: self.untested,
            key_from: self.key_from,
            set: table,
            target: None,
            without_target: None,
            version: None,
        };
        let Some(price) = price else {
            save_and_print(context, model, &body).await?;
            return if is_new { warn_if_unpriced(context, model).await } else { Ok(()) };
        };

        let set_price = async |dry_run| {
            let request = SetPriceRequest { price: price.clone(), from: None, dry_run };
            context.client.call(prices::SET.with_body(&request).at(model)).await
        };
        let checked = set_price(true).await;
        checked
            .map_err(|failure| failure.with_prefix("Nothing was changed, because the price could not be validated."))?;
        let details = if is_price_only {
            // A model from the configuration file can get a price without `--over-file`.
            context.client.call(definitions::GET.request().at(model)).await?
        } else {
            save(context, model, &body).await.map_err(|failure| failure.with_suffix("The price was not set."))?
        };
        let price = match set_price(false).await {
            Ok(set) => set,
            Err(failure) if is_price_only => return Err(failure),
            Err(failure) => return Err(price_step_failed(failure, model, is_new)),
        };
        let row = ["price".to_owned(), price::summary(&price.price)];
        context.output.show(&ModelWithPrice { model: details, price }, |result| render_model(&result.model, vec![row]))
    }
}

/// Prints a note if the new `model` has no price. The model is already saved, so a failed lookup is not an error.
async fn warn_if_unpriced(context: &Context, model: &str) -> Result<(), Failure> {
    let Ok(list) = context.client.call(definitions::LIST.request()).await else { return Ok(()) };
    if !list.models.iter().any(|entry| entry.summary.name == model && !entry.has_price) {
        return Ok(());
    }
    context.output.print_notes(&[format!(
        "Model \"{model}\" has no price, so its requests are recorded at $0, unless a hard budget charges a high \
         fallback price. To set a price, run `gateway model price set` or `gateway model price import`."
    )])
}

/// Extends `failure` to explain that the model was saved but setting its price failed, and adds the command that sets
/// the price.
fn price_step_failed(failure: Failure, model: &str, is_new: bool) -> Failure {
    let saved = if is_new { "created" } else { "updated" };
    let outcome = if matches!(failure, Failure::OutcomeUnknown(_)) { "may not have been" } else { "was not" };
    failure
        .with_prefix(&format!("Model \"{model}\" was {saved} with all other settings, but its price {outcome} set."))
        .with_suffix(&format!(
            "To set the price, run `gateway model price set {model} --input-price USD --output-price USD`."
        ))
}

/// Sends the request that creates or updates `model`, and returns the model's resulting details.
async fn save(context: &Context, model: &str, body: &SetModelRequest) -> Result<Response<ModelDetails>, Failure> {
    let client = context.client.with_min_timeout(TEST_TIMEOUT);
    let saved = client.call(definitions::SET.with_body(body).at(model)).await;
    // Only the gateway knows whether it can infer the URL from the model's name or from its own configuration.
    let settings = body.target.as_ref().or((body.new == Patch::Set(true)).then_some(&body.set));
    let lacks_url =
        settings.is_some_and(|given| ["base_url", "auth", "targets"].iter().all(|key| !given.contains_key(*key)));
    let is_about_url = |error: &ErrorDetail| error.field.as_ref().is_some_and(|field| field.ends_with("base_url"));
    match saved {
        Err(Failure::Rejected(error)) if lacks_url && is_about_url(&error) => Err(Failure::rejected(format!(
            "`--base-url` is required, because the provider of model \"{model}\" cannot be inferred from its name. \
             Pass the provider's API URL, e.g. `--base-url https://api.openai.com/v1`, or select a preset with \
             `--provider`."
        ))),
        Ok(details) => context.output.print_notes(&details.notes).map(|()| details),
        failed => failed,
    }
}

/// Creates or updates `model` and prints its resulting details.
pub(super) async fn save_and_print(context: &Context, model: &str, body: &SetModelRequest) -> Result<(), Failure> {
    let details = save(context, model, body).await?;
    context.output.show(&details, |details| render_model(details, Vec::new()))
}

#[derive(Debug, Subcommand)]
pub(super) enum AliasCommand {
    /// List aliases.
    List,
    /// Create an alias, or point an existing alias to another model.
    #[command(after_help = "Examples:\n  gateway model alias set default gpt-6-sol")]
    Set {
        /// Alias that clients will request.
        alias: String,
        /// Model that the alias points to.
        model: String,
        /// Allow changing an alias that is defined in the configuration file. The file is not modified, but the new
        /// alias takes precedence over it.
        #[arg(long)]
        over_file: bool,
    },
    /// Delete an alias.
    Delete {
        /// Alias to delete.
        alias: String,
    },
}

impl AliasCommand {
    pub(super) async fn run(self, context: &Context) -> Result<(), Failure> {
        match self {
            AliasCommand::List => {
                let list = context.client.call(definitions::LIST.request()).await?;
                context.output.show(&list.json()["aliases"], |_| render_aliases(&list.aliases))
            }
            AliasCommand::Set { alias, model, over_file } => {
                let body = SetAliasRequest { model: model.clone(), over_file };
                let set = context.client.call(aliases::SET.with_body(&body).at(&alias)).await?;
                context.output.print_notes(&set.notes)?;
                context.output.show(&set, |_| format!("Alias \"{alias}\" now points to model \"{model}\"."))
            }
            AliasCommand::Delete { alias } => {
                let removed = context.client.call(aliases::DELETE.request().at(&alias)).await?;
                context.output.show(&removed, |_| format!("Deleted alias \"{alias}\"."))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_value_is_parsed_as_toml_or_else_as_text() {
        let parse = |text: &str| parse_setting(text).unwrap().1;
        assert_eq!((parse("max_rps=5"), parse("cache = off")), (json!(5), json!("off")));
        assert_eq!(
            (parse("takes=[\"vision\"]"), parse("base_url=http://a/v1")),
            (json!(["vision"]), json!("http://a/v1"))
        );
        assert_eq!(parse("max_rps="), Value::Null);
        assert!(parse_setting("max_rps").is_err());
    }

    #[test]
    fn a_failed_price_step_reports_what_was_applied_and_keeps_the_exit_code() {
        let failure = price_step_failed(Failure::Unhealthy("The database is unavailable.".into()), "m", true);
        assert_eq!(failure.exit_code(), 3);
        assert_eq!(
            failure.to_string(),
            "Model \"m\" was created with all other settings, but its price was not set. The database is unavailable. \
             To set the price, run `gateway model price set m --input-price USD --output-price USD`."
        );
    }
}
