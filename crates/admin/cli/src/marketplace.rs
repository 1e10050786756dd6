//! `gateway marketplace`: buys responses from other sellers, and sells unused capacity.

use super::Context;
use super::client::Call;
use super::failure::Failure;
use super::output::{cell, table};
use base::format::signed_money;
use clap::Subcommand;
use serde_json::{Map, Value, json};
use std::io::{BufRead, IsTerminal, Write, stderr, stdin};

#[derive(Debug, Subcommand)]
pub(super) enum MarketplaceCommand {
    /// Review the marketplace terms and enable buying, selling or both.
    Enable {
        /// Accept this version of the terms without a prompt, e.g. in a script.
        #[arg(long, value_name = "VERSION")]
        accept_terms: Option<String>,
        /// Enable buying only.
        #[arg(long, conflicts_with = "sell")]
        buy: bool,
        /// Enable selling only.
        #[arg(long)]
        sell: bool,
        /// Email address to register with, if this gateway does not have a marketplace account yet. Not required if the
        /// marketplace is internal to your company.
        #[arg(long, value_name = "ADDRESS")]
        email: Option<String>,
        /// Public name for the new marketplace account, e.g. the name of your department.
        #[arg(long)]
        name: Option<String>,
        /// ID of the new marketplace account to verify with --code.
        #[arg(long, value_name = "ID", requires = "code")]
        account: Option<String>,
        /// Verification code that was sent to your email address.
        #[arg(long, requires = "account")]
        code: Option<String>,
    },
    /// Generate a new key for the marketplace account. The old key stops working immediately.
    #[command(alias = "renew-key")]
    RotateKey,
    /// Stop buying and selling on the marketplace.
    Disable,
    /// Show whether buying and selling are enabled, who can use marketplace suppliers, and which models are for sale.
    Status,
    /// List the suppliers that currently offer a model, starting with the highest ranked.
    Suppliers {
        /// Model name as listed on the marketplace.
        model: String,
    },
    /// Allow an API key or team to send requests to marketplace suppliers.
    #[command(after_help = "Examples:\n  \
                            gateway marketplace allow team:search")]
    Allow {
        /// API key or team, as key:NAME or team:NAME.
        scope: String,
        /// IDs of the suppliers to allow [default: all suppliers].
        suppliers: Vec<String>,
    },
    /// Block an API key or team from using marketplace suppliers.
    Deny {
        /// API key or team, as key:NAME or team:NAME.
        scope: String,
    },
    /// Offer a model's spare capacity for sale, or update an existing offer.
    #[command(after_help = "Examples:\n  \
                            gateway marketplace publish llama-3 --input-price 0.2 --output-price 0.6 --share 30")]
    Publish {
        /// Model to sell. Buyers see it under the same name.
        #[arg(value_name = "MODEL")]
        pool: String,
        /// Price in US dollars per million input tokens.
        #[arg(long = "input-price", alias = "input-usd-per-million", value_name = "USD")]
        input_usd_per_million: String,
        /// Price in US dollars per million output tokens.
        #[arg(long = "output-price", alias = "output-usd-per-million", value_name = "USD")]
        output_usd_per_million: String,
        /// Maximum percentage of the model's limits that all buyers combined can use.
        #[arg(long, value_name = "PERCENT", default_value_t = 50)]
        share: u8,
        /// Region in which the model runs.
        #[arg(long, default_value = "")]
        region: String,
        /// Throughput that buyers can expect, in tokens per second. Use 0 if unknown.
        #[arg(long, default_value_t = 0)]
        tokens_per_sec: u64,
        /// URL of another supplier of the same model. The marketplace compares your responses with that supplier's and
        /// publishes the result.
        #[arg(long, value_name = "URL", default_value = "")]
        reference: String,
    },
    /// Stop selling a model's capacity.
    Unpublish {
        /// Model to stop selling.
        #[arg(value_name = "MODEL")]
        pool: String,
    },
    /// Show your marketplace account balance and your daily purchases and sales.
    Spend,
}

impl MarketplaceCommand {
    pub(super) async fn run(self, context: &Context) -> Result<(), Failure> {
        let put = async |path: &[&str], body: &Value| context.client.json::<Value>(Call::put(path, body)).await;
        let shown = match self {
            Self::Enable { accept_terms, buy, sell, email, name, account, code } => {
                let new = NewAccount { email, name, proof: account.zip(code) };
                return enable(context, accept_terms, (buy, sell), new).await;
            }
            Self::RotateKey => context.client.json(Call::post(&["marketplace", "account", "key"], &json!({}))).await?,
            Self::Disable => put(&["marketplace", "agreement"], &json!({ "buying": false, "selling": false })).await?,
            Self::Status => context.client.json(Call::get(&["marketplace"])).await?,
            Self::Suppliers { model } => {
                let found: Value = context.client.json(Call::get(&["marketplace", "suppliers", &model])).await?;
                return context.output.show(&found, suppliers);
            }
            Self::Allow { scope, suppliers } => {
                let suppliers = if suppliers.is_empty() { vec!["*".to_owned()] } else { suppliers };
                put(&["marketplace", "access", &scope], &json!({ "external_suppliers": suppliers })).await?
            }
            Self::Deny { scope } => {
                put(&["marketplace", "access", &scope], &json!({ "external_suppliers": [] })).await?
            }
            Self::Publish {
                pool,
                input_usd_per_million,
                output_usd_per_million,
                share,
                region,
                tokens_per_sec,
                reference,
            } => {
                let terms = json!({
                    "input_usd_per_million": input_usd_per_million, "output_usd_per_million": output_usd_per_million,
                    "share_percent": share, "region": region, "tokens_per_sec": tokens_per_sec,
                    "reference": reference,
                });
                let before: Value = context.client.json(Call::get(&["marketplace"])).await?;
                let after = put(&["marketplace", "pools", &pool], &terms).await?;
                if before["listed"][&pool].is_object() {
                    let note =
                        "Buyers who already reserved capacity will pay the previous price for up to 10 minutes.\n";
                    stderr().write_all(note.as_bytes()).map_err(Failure::io)?;
                }
                after
            }
            Self::Unpublish { pool } => context.client.json(Call::delete(&["marketplace", "pools", &pool])).await?,
            Self::Spend => {
                let spent: Value = context.client.json(Call::get(&["marketplace", "spend"])).await?;
                return context.output.show(&spent, spend);
            }
        };
        context.output.show(&shown, status)
    }
}

/// The details of an account to create.
struct NewAccount {
    email: Option<String>,
    name: Option<String>,
    /// The ID of an account that awaits verification, and its verification code.
    proof: Option<(String, String)>,
}

impl NewAccount {
    /// Asks the cluster to create the account and store its key.
    async fn create(self, context: &Context, terms: &str, at: &str) -> Result<(), Failure> {
        let ask =
            async |said: Value| context.client.json::<Value>(Call::post(&["marketplace", "account"], &said)).await;
        let proof = |id: &str, code: &str| json!({ "id": id, "code": code });
        let made = match &self.proof {
            Some((id, code)) => ask(proof(id, code)).await?,
            None => {
                let mut said = json!({ "terms": terms });
                for (field, text) in [("email", &self.email), ("name", &self.name)] {
                    text.iter().for_each(|text| said[field] = text.as_str().into());
                }
                ask(said).await?
            }
        };
        if let Some(id) = made["waits_for_code"].as_str() {
            if !stdin().is_terminal() {
                return Err(Failure::Refused(format!(
                    "A verification code was sent to {}. To continue, run `gateway marketplace enable \
                     --accept-terms {terms} --account {id} --code CODE`.",
                    self.email.unwrap_or_default()
                )));
            }
            let code = prompt_line("Enter the verification code from your email: ")?;
            ask(proof(id, code.trim())).await?;
        }
        let said = format!(
            "Created an account at {at}. The gateway stores the account key. To rotate it, run `gateway marketplace \
             rotate-key`.\n"
        );
        stderr().write_all(said.as_bytes()).map_err(Failure::io)
    }
}

/// Shows which data will leave the gateway, and prompts for consent to buying and selling separately.
async fn enable(
    context: &Context,
    accepted: Option<String>,
    (buy, sell): (bool, bool),
    new: NewAccount,
) -> Result<(), Failure> {
    let now: Value = context.client.json(Call::get(&["marketplace"])).await?;
    let version = now["terms"]["version"].as_str().unwrap_or_default().to_owned();
    let mut said = Map::new();
    for (part, is_meant) in [("buying", buy || !sell), ("selling", sell || !buy)] {
        if !is_meant {
            continue;
        }
        let agrees = match &accepted {
            Some(accepted) if *accepted == version => true,
            Some(accepted) => {
                return Err(Failure::Refused(format!(
                    "The current version of the terms is {version}, not {accepted}. Run `gateway marketplace \
                     status` to read them."
                )));
            }
            None => prompt_consent(now["terms"][part].as_str().unwrap_or_default(), &version)?,
        };
        said.insert(part.to_owned(), agrees.into());
    }
    if now["account"] != true && said.values().any(|agrees| *agrees == true) {
        new.create(context, &version, now["marketplace"].as_str().unwrap_or("the marketplace")).await?;
    }
    said.insert("terms".to_owned(), version.into());
    let shown: Value = context.client.json(Call::put(&["marketplace", "agreement"], &Value::Object(said))).await?;
    context.output.show(&shown, status)
}

fn prompt_consent(terms: &str, version: &str) -> Result<bool, Failure> {
    if !stdin().is_terminal() {
        return Err(Failure::Refused(format!(
            "Cannot prompt you to accept the terms because this is not a terminal. Read them with `gateway \
             marketplace status`, then add `--accept-terms {version}`."
        )));
    }
    let typed = prompt_line(&format!("{terms}\n\nDo you accept these terms? (yes/no): "))?;
    Ok(matches!(typed.trim().to_lowercase().as_str(), "yes" | "y"))
}

/// Prompts for one line of input.
fn prompt_line(question: &str) -> Result<String, Failure> {
    let mut typed = String::new();
    let asked = write!(stderr(), "{question}").and_then(|()| stderr().flush());
    asked.and_then(|()| stdin().lock().read_line(&mut typed)).map_err(Failure::io)?;
    Ok(typed)
}

fn status(shown: &Value) -> String {
    let terms = &shown["terms"];
    let mut lines = vec![match (shown["account"] == true, shown["buys"] == true, shown["sells"] == true) {
        (false, ..) => format!(
            "This gateway has no marketplace account. Next step: {}.",
            shown["next"].as_str().unwrap_or_default().trim_end_matches('.')
        ),
        (true, false, false) => format!(
            "Buying and selling are disabled. Terms (version {}):\n\n{}\n\n{}\n\nRun `gateway marketplace enable` \
             to accept them.",
            cell(&terms["version"]),
            cell(&terms["buying"]),
            cell(&terms["selling"])
        ),
        (true, true, true) => "Buying and selling are enabled.".to_owned(),
        (true, true, false) => "Buying is enabled. Selling is disabled.".to_owned(),
        (true, false, true) => "Selling is enabled. Buying is disabled.".to_owned(),
    }];
    let allowed = shown["allowed"].as_object().into_iter().flatten();
    let allowed: Vec<_> = allowed.map(|(who, suppliers)| [who.clone(), cell(suppliers)]).collect();
    if !allowed.is_empty() {
        lines.push(table(&["SCOPE", "ALLOWED SUPPLIERS"], allowed));
    } else if shown["buys"] == true {
        lines.push(
            "No API key or team can use suppliers yet. Grant access with `gateway marketplace allow team:NAME`."
                .to_owned(),
        );
    }
    let sold = shown["published"].as_array().into_iter().flatten();
    let sold: Vec<_> = sold
        .map(|one| {
            let listed =
                if shown["listed"][one["pool"].as_str().unwrap_or_default()].is_object() { "yes" } else { "not yet" };
            let of = |field: &str| cell(&one[field]);
            [
                of("pool"),
                of("input_usd_per_million"),
                of("output_usd_per_million"),
                of("share_percent"),
                listed.to_owned(),
            ]
        })
        .collect();
    if !sold.is_empty() {
        lines.push(table(
            &["MODEL FOR SALE", "INPUT ($ PER 1M TOKENS)", "OUTPUT ($ PER 1M TOKENS)", "SHARE (%)", "LISTED"],
            sold,
        ));
    }
    lines.join("\n\n")
}

fn suppliers(found: &Value) -> String {
    let rows = found["suppliers"].as_array().into_iter().flatten().map(|supplier| {
        ["name", "input_usd_per_million", "output_usd_per_million", "provider_id"].map(|field| cell(&supplier[field]))
    });
    table(&["SUPPLIER", "INPUT ($ PER 1M TOKENS)", "OUTPUT ($ PER 1M TOKENS)", "ID"], rows)
}

fn spend(spent: &Value) -> String {
    let usd = |nano_usd: &Value| signed_money(nano_usd.as_i64().unwrap_or(0));
    let account = &spent["account"];
    let balance = usd(&account["balance_nano_usd"]);
    let held = usd(&account["held_nano_usd"]);
    let rows = spent["summary"].as_array().into_iter().flatten().map(|row| {
        let of = |field: &str| cell(&row[field]);
        [
            of("day"),
            of("model"),
            of("state"),
            of("answers"),
            usd(&row["cost_nano_usd"]),
            usd(&row["commission_nano_usd"]),
        ]
    });
    let rows = table(&["DAY", "MODEL", "STATE", "RESPONSES", "AMOUNT", "COMMISSION"], rows);
    format!("Balance: {balance} ({held} reserved for pending purchases)\n\n{rows}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn terms_are_shown_before_consent_and_missing_steps_after() {
        let terms = json!({ "version": "1", "buying": "Buying: a.", "selling": "Selling: b." });
        let text = status(&json!({ "account": true, "buys": false, "sells": false, "terms": terms }));
        assert!(text.contains("Buying: a.") && text.contains("gateway marketplace enable"), "{text}");
        let text = status(&json!({ "account": true, "buys": true, "sells": false, "terms": terms, "allowed": {} }));
        assert!(text.contains("No API key or team can use suppliers yet"), "{text}");
    }
}
