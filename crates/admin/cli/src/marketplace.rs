//! `gateway marketplace`: buys responses from other sellers, and sells unused capacity.

use super::Context;
use super::failure::Failure;
use super::output::{list_cell, number, table, text_cell};
use super::scope::ScopeArgs;
use admin_api::access::{keys, teams};
use admin_api::cluster::marketplace::{
    self, CreateMarketplaceAccountRequest, MarketplaceStatus, PublishMarketplaceModelRequest,
    SetMarketplaceAccessRequest, SetMarketplaceAgreementRequest,
};
use admin_api::cluster::marketplace_trades::{self, MarketplaceSpend, MarketplaceSupplierList};
use admin_api::{Dollars, Patch, Response};
use base::format::signed_money;
use clap::Subcommand;
use serde_json::Value;
use std::collections::BTreeMap;
use std::io::{BufRead, IsTerminal, Write, stderr, stdin};

#[derive(Debug, Subcommand)]
pub(super) enum MarketplaceCommand {
    /// Review the marketplace terms and enable buying, selling or both.
    Enable {
        /// Accept this version of the terms without a prompt, e.g. in a script.
        #[arg(long, value_name = "VERSION")]
        accept_terms: Option<String>,
        /// Enable only buying, which lets you use model capacity from suppliers on the marketplace.
        #[arg(long, conflicts_with = "sell")]
        buy: bool,
        /// Enable only selling, which lets you offer your spare model capacity on the marketplace.
        #[arg(long)]
        sell: bool,
        /// Email address to register with, if this gateway does not have a marketplace account yet. Not required if the
        /// marketplace is internal to your company.
        #[arg(long, value_name = "ADDRESS")]
        email: Option<String>,
        /// Public name for the new marketplace account, e.g. the name of your department.
        #[arg(long)]
        name: Option<String>,
        /// ID of the account whose email address you want to verify with --code. The ID was printed when you first ran
        /// this command to register the account.
        #[arg(long, value_name = "ID", requires = "code")]
        account: Option<String>,
        /// Verification code that was sent to your email address.
        #[arg(long, requires = "account")]
        code: Option<String>,
    },
    /// Generate a new key for the marketplace account. The old key stops working immediately.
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
        #[command(flatten)]
        scope: ScopeArgs<false>,
        /// IDs of the suppliers to allow [default: all suppliers].
        suppliers: Vec<String>,
    },
    /// Block an API key or team from using marketplace suppliers.
    Deny {
        #[command(flatten)]
        scope: ScopeArgs<false>,
    },
    /// Offer a model's spare capacity for sale, or update an existing offer.
    #[command(after_help = "Examples:\n  \
                            gateway marketplace publish llama-3 --input-price 0.2 --output-price 0.6 --share 30")]
    Publish {
        /// Model to sell. Buyers see it under the same name.
        #[arg(value_name = "MODEL")]
        pool: String,
        /// Price in US dollars per million input tokens.
        #[arg(long = "input-price", value_name = "USD")]
        input_usd_per_million: String,
        /// Price in US dollars per million output tokens.
        #[arg(long = "output-price", value_name = "USD")]
        output_usd_per_million: String,
        /// Maximum percentage of the model's rate and concurrency limits that all buyers combined can use.
        #[arg(long, value_name = "PERCENT", default_value_t = 50)]
        share: u8,
        /// Region in which the model runs, e.g. eu. Defaults to the `provider.marketplace.region` setting.
        #[arg(long, default_value = "")]
        region: String,
        /// Throughput that buyers can expect, in tokens per second. Use 0 if unknown.
        #[arg(long, default_value_t = 0)]
        tokens_per_sec: u64,
        /// URL of another supplier of the same model, to show buyers that your model gives comparable responses. The
        /// marketplace sends the same test request to you and to that supplier, and publishes the comparison.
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
        let client = &context.client;
        let set_access = |scope: String, external_suppliers: Vec<String>| {
            marketplace::SET_ACCESS.with_body(&SetMarketplaceAccessRequest { external_suppliers }).at(scope)
        };
        let status = match self {
            Self::Enable { accept_terms, buy, sell, email, name, account, code } => {
                let new = NewAccount { email, name, verification: account.zip(code) };
                enable(context, accept_terms, (buy, sell), new).await?
            }
            Self::RotateKey => client.call(marketplace::ROTATE_KEY.request()).await?,
            Self::Disable => {
                let agreement = SetMarketplaceAgreementRequest {
                    buying: Patch::Set(false),
                    selling: Patch::Set(false),
                    terms: None,
                };
                client.call(marketplace::SET_AGREEMENT.with_body(&agreement)).await?
            }
            Self::Status => client.call(marketplace::STATUS.request()).await?,
            Self::Suppliers { model } => {
                let list = client.call(marketplace_trades::LIST_SUPPLIERS.request().at(model)).await?;
                return context.output.show(&list, |list| render_suppliers(list));
            }
            Self::Allow { scope, suppliers } => {
                let suppliers = if suppliers.is_empty() { vec!["*".to_owned()] } else { suppliers };
                client.call(set_access(scope.text(), suppliers)).await?
            }
            Self::Deny { scope } => client.call(set_access(scope.text(), Vec::new())).await?,
            Self::Publish {
                pool,
                input_usd_per_million,
                output_usd_per_million,
                share,
                region,
                tokens_per_sec,
                reference,
            } => {
                let offer = PublishMarketplaceModelRequest {
                    input_usd_per_million: Some(Dollars(input_usd_per_million.into())),
                    output_usd_per_million: Some(Dollars(output_usd_per_million.into())),
                    region: Some(region),
                    share_percent: Some(share),
                    tokens_per_sec: Some(tokens_per_sec),
                    reference: Some(reference),
                };
                publish(context, &pool, &offer).await?
            }
            Self::Unpublish { pool } => client.call(marketplace::UNPUBLISH.request().at(pool)).await?,
            Self::Spend => {
                let spend = client.call(marketplace_trades::SPEND.request()).await?;
                return context.output.show(&spend, |spend| render_spend(spend));
            }
        };
        let names = if context.output.is_table() { scope_names(context, &status).await } else { BTreeMap::new() };
        context.output.show(&status, |status| render_status(status, &names))
    }
}

/// Returns `key:NAME` or `team:NAME` for each `key:ID` and `team:ID` that can use suppliers. The status is also useful
/// without the database, so the lookups stop at the first one that gets no response.
async fn scope_names(context: &Context, status: &MarketplaceStatus) -> BTreeMap<String, String> {
    let mut names = BTreeMap::new();
    for scope in status.settings.allowed.iter().flat_map(BTreeMap::keys) {
        let name = match scope.split_once(':') {
            Some(("key", id)) => {
                context.client.call(keys::GET.request().at(id)).await.map(|key| format!("key:{}", key.name))
            }
            Some(("team", id)) => {
                context.client.call(teams::GET.request().at(id)).await.map(|team| format!("team:{}", team.name))
            }
            _ => continue,
        };
        match name {
            Ok(name) => drop(names.insert(scope.clone(), name)),
            Err(Failure::Rejected(_)) => {}
            Err(_) => break,
        }
    }
    names
}

/// Offers `model` for sale on the marketplace. If the model was already listed, prints a note that buyers who have
/// already reserved capacity keep the previous price for a short time.
async fn publish(
    context: &Context,
    model: &str,
    offer: &PublishMarketplaceModelRequest,
) -> Result<Response<MarketplaceStatus>, Failure> {
    let before = context.client.call(marketplace::STATUS.request()).await?;
    let after = context.client.call(marketplace::PUBLISH.with_body(offer).at(model)).await?;
    if before.settings.is_listed(model) {
        let note = "Buyers who already reserved capacity will pay the previous price for up to 10 minutes.\n";
        stderr().write_all(note.as_bytes()).map_err(Failure::io)?;
    }
    Ok(after)
}

/// The details for creating or verifying a marketplace account.
struct NewAccount {
    email: Option<String>,
    name: Option<String>,
    /// The `(account ID, emailed code)` with which to verify an account that was registered earlier, or `None` to
    /// register a new account.
    verification: Option<(String, String)>,
}

impl NewAccount {
    /// Creates the marketplace account through the gateway, which stores the account key. Prompts for the emailed
    /// verification code if one is required. `terms` is the version of the terms that the user accepted, and `at` is
    /// the marketplace address shown in the success message.
    async fn create(self, context: &Context, terms: &str, at: &str) -> Result<(), Failure> {
        let verification = |id: &str, code: &str| CreateMarketplaceAccountRequest {
            terms: None,
            email: None,
            name: None,
            id: Some(id.to_owned()),
            code: Some(code.to_owned()),
        };
        let request = match &self.verification {
            Some((id, code)) => verification(id, code),
            None => CreateMarketplaceAccountRequest {
                terms: Some(terms.to_owned()),
                email: self.email.clone(),
                name: self.name,
                id: None,
                code: None,
            },
        };
        let sign_up = context.client.call(marketplace::CREATE_ACCOUNT.with_body(&request)).await?;
        if let Some(id) = &sign_up.waits_for_code {
            if !stdin().is_terminal() {
                return Err(Failure::rejected(format!(
                    "A verification code was sent to {}. To continue, run `gateway marketplace enable \
                     --accept-terms {terms} --account {id} --code CODE`.",
                    self.email.unwrap_or_default()
                )));
            }
            let code = prompt_line("Enter the verification code from your email: ")?;
            context.client.call(marketplace::CREATE_ACCOUNT.with_body(&verification(id, code.trim()))).await?;
        }
        let message = format!(
            "Created an account at {at}. The gateway stores the account key. To rotate it, run `gateway marketplace \
             rotate-key`.\n"
        );
        stderr().write_all(message.as_bytes()).map_err(Failure::io)
    }
}

/// Runs `gateway marketplace enable`. Shows the terms, which describe the data that will leave the gateway, and prompts
/// for consent to buying and to selling separately.
async fn enable(
    context: &Context,
    accepted: Option<String>,
    (buy, sell): (bool, bool),
    new: NewAccount,
) -> Result<Response<MarketplaceStatus>, Failure> {
    let status = context.client.call(marketplace::STATUS.request()).await?;
    let terms = &status.settings.terms;
    let version = &terms.version;
    let decide = |is_requested: bool, text: &str| match &accepted {
        _ if !is_requested => Ok(Patch::Keep),
        Some(accepted) if accepted == version => Ok(Patch::Set(true)),
        Some(accepted) => Err(Failure::rejected(format!(
            "The current version of the marketplace terms is {version}, not {accepted}. Read them with `gateway \
             marketplace status`, then pass `--accept-terms {version}`."
        ))),
        None => prompt_consent(text, version).map(Patch::Set),
    };
    let buying = decide(buy || !sell, &terms.buying)?;
    let selling = decide(sell || !buy, &terms.selling)?;
    if !status.account && [buying, selling].contains(&Patch::Set(true)) {
        new.create(context, version, status.settings.marketplace.as_deref().unwrap_or("the marketplace")).await?;
    }
    let agreement = SetMarketplaceAgreementRequest { buying, selling, terms: Some(version.clone()) };
    context.client.call(marketplace::SET_AGREEMENT.with_body(&agreement)).await
}

fn prompt_consent(terms: &str, version: &str) -> Result<bool, Failure> {
    if !stdin().is_terminal() {
        return Err(Failure::rejected(format!(
            "Cannot prompt you to accept the terms, because standard input is not a terminal. Read the terms with \
             `gateway marketplace status`, then run this command again with `--accept-terms {version}`."
        )));
    }
    let typed = prompt_line(&format!("{terms}\n\nDo you accept these terms? (yes/no): "))?;
    Ok(matches!(typed.trim().to_lowercase().as_str(), "yes" | "y"))
}

/// Prompts for one line of input.
fn prompt_line(question: &str) -> Result<String, Failure> {
    let mut typed = String::new();
    let prompted = write!(stderr(), "{question}").and_then(|()| stderr().flush());
    prompted.and_then(|()| stdin().lock().read_line(&mut typed)).map_err(Failure::io)?;
    Ok(typed)
}

fn render_status(status: &MarketplaceStatus, names: &BTreeMap<String, String>) -> String {
    let settings = &status.settings;
    let terms = &settings.terms;
    let mut lines = vec![match (status.account, settings.buys, settings.sells) {
        (false, ..) => format!(
            "This gateway has no marketplace account. Next step: {}.",
            settings.next.as_deref().unwrap_or_default().trim_end_matches('.')
        ),
        (true, false, false) => format!(
            "Buying and selling are disabled. Terms (version {}):\n\n{}\n\n{}\n\nRun `gateway marketplace enable` \
             to accept them.",
            text_cell(terms.version.as_str()),
            text_cell(terms.buying.as_str()),
            text_cell(terms.selling.as_str())
        ),
        (true, true, true) => "Buying and selling are enabled.".to_owned(),
        (true, true, false) => "Buying is enabled. Selling is disabled.".to_owned(),
        (true, false, true) => "Selling is enabled. Buying is disabled.".to_owned(),
    }];
    let allowed = settings.allowed.iter().flatten();
    let name = |scope: &String| text_cell(names.get(scope).unwrap_or(scope).as_str());
    let allowed: Vec<_> = allowed.map(|(scope, suppliers)| [name(scope), list_cell(suppliers)]).collect();
    if !allowed.is_empty() {
        lines.push(table(&["SCOPE", "ALLOWED SUPPLIERS"], allowed));
    } else if settings.buys {
        lines.push(
            "No API key or team can use suppliers yet. Grant access with `gateway marketplace allow team:NAME`."
                .to_owned(),
        );
    }
    let sold = settings.published.iter().flatten().map(|offer| {
        [
            text_cell(offer.pool.as_str()),
            price_cell(offer.input_usd_per_million),
            price_cell(offer.output_usd_per_million),
            offer.share_percent.to_string(),
            if settings.is_listed(&offer.pool) { "yes" } else { "not yet" }.to_owned(),
        ]
    });
    let sold: Vec<_> = sold.collect();
    if !sold.is_empty() {
        lines.push(table(
            &["MODEL FOR SALE", "INPUT ($ PER 1M TOKENS)", "OUTPUT ($ PER 1M TOKENS)", "SHARE (%)", "LISTED"],
            sold,
        ));
    }
    lines.join("\n\n")
}

/// Formats a price in US dollars for a table cell, using JSON number notation, e.g. `2.0`.
fn price_cell(usd: f64) -> String {
    Value::from(usd).to_string()
}

fn render_suppliers(list: &MarketplaceSupplierList) -> String {
    let rows = list.suppliers.iter().map(|supplier| {
        [
            text_cell(supplier.name.as_str()),
            price_cell(supplier.input_usd_per_million),
            price_cell(supplier.output_usd_per_million),
            text_cell(supplier.provider_id.as_str()),
        ]
    });
    table(&["SUPPLIER", "INPUT ($ PER 1M TOKENS)", "OUTPUT ($ PER 1M TOKENS)", "ID"], rows)
}

fn render_spend(spend: &MarketplaceSpend) -> String {
    let usd = |nano_usd: Option<i64>| signed_money(nano_usd.unwrap_or(0));
    let account = spend.account.as_ref();
    let balance = usd(account.and_then(|account| account.balance_nano_usd));
    let reserved = usd(account.and_then(|account| account.held_nano_usd));
    let rows = spend.summary.iter().flatten().map(|total| {
        [
            text_cell(total.day.as_deref()),
            text_cell(total.model.as_deref()),
            text_cell(total.state.as_deref()),
            number(total.answers),
            usd(total.cost_nano_usd),
            usd(total.commission_nano_usd),
        ]
    });
    let rows = table(&["DAY", "MODEL", "STATE", "RESPONSES", "AMOUNT", "COMMISSION"], rows);
    format!("Balance: {balance} ({reserved} reserved for pending purchases)\n\n{rows}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn terms_are_shown_before_consent_and_missing_steps_after() {
        let render = |json: Value| render_status(&serde_json::from_value(json).unwrap(), &BTreeMap::new());
        let terms = json!({ "version": "1", "buying": "Buying: a.", "selling": "Selling: b." });
        let text = render(json!({ "account": true, "buys": false, "sells": false, "terms": terms }));
        assert!(text.contains("Buying: a.") && text.contains("gateway marketplace enable"), "{text}");
        let text = render(json!({ "account": true, "buys": true, "sells": false, "terms": terms, "allowed": {} }));
        assert!(text.contains("No API key or team can use suppliers yet"), "{text}");
    }
}
