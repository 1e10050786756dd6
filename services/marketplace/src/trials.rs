//! Sends trial requests to suppliers at random times, to check that they respond and that their responses match their
//! reference supplier's.

use crate::api_error::ApiError;
use crate::app::{Account, Market, random};
use crate::discovery::read_price;
use crate::health;
use crate::passes::{self, AvailableOffer, PassSize};
use crate::usage::{UsageReport, record_all};
use base::clock::{DAY_US, boot_us, wall_us};
use futures_util::future::join_all;
use http::{HeaderMap, HeaderName, HeaderValue};
use jobs::{Job, Jobs, Schedule};
use market_protocol::money::Tokens;
use market_protocol::pass::Request;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::time::Duration;
use store::db::sql::{Row, sql};

/// The ID of the account that pays for trials, the test requests that the marketplace sends to suppliers. The admin
/// must add credit to this account, because no trials are sent while it has no funds.
const ACCOUNT: &str = "trials";

/// The maximum number of trials (test requests to suppliers) that are started at the same time.
const CONCURRENT_MAX: u64 = 100;

/// The timeout for a trial request.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);

/// A supplier's response to a trial request.
#[derive(Clone, Debug, Default, PartialEq)]
struct TrialResponse {
    /// The names and arguments of the tool calls.
    tools: Vec<(String, Value)>,
    tokens: Tokens,
}

impl TrialResponse {
    fn read(bytes: &[u8]) -> Option<Self> {
        let body: Value = serde_json::from_slice(bytes).ok()?;
        let tool_calls = body["choices"][0]["message"]["tool_calls"].as_array().into_iter().flatten();
        let tools = tool_calls.map(|call| {
            let name = &call["function"]["name"];
            let arguments = &call["function"]["arguments"];
            let arguments = arguments.as_str().and_then(|text| serde_json::from_str(text).ok());
            (name.as_str().unwrap_or_default().to_owned(), arguments.unwrap_or_default())
        });
        let count = |field: &str| body["usage"][field].as_u64();
        let tokens = Tokens { prompt: count("prompt_tokens")?, completion: count("completion_tokens")? };
        Some(Self { tools: tools.collect(), tokens })
    }
}

/// Builds the body of a chat request with a predictable response, for testing a supplier. The random `number` selects
/// one of three prompts and its values. Two of the prompts should cause a tool call.
fn trial_request(model: &str, number: u64) -> Value {
    let a = number / 3 % 1_000;
    let b = number / 3_000 % 1_000;
    let text = match number % 3 {
        0 => format!("What is {a} plus {b}? Use a tool."),
        1 => format!("Look up the weather in the place with the postal code {}.", 10_000 + a * 80 + b % 80),
        _ => format!("Repeat this, and say nothing else: {a} {b}"),
    };
    let tool = |name: &str, text: &str, fields: &[&str]| {
        let properties: serde_json::Map<String, Value> =
            fields.iter().map(|field| ((*field).to_owned(), json!({ "type": "integer" }))).collect();
        let parameters = json!({ "type": "object", "properties": properties, "required": fields });
        json!({ "type": "function", "function": { "name": name, "description": text, "parameters": parameters } })
    };
    json!({
        "model": model, "messages": [{ "role": "user", "content": text }], "max_tokens": 200, "temperature": 0,
        "tools": [tool("add", "Adds two numbers", &["a", "b"]), tool("weather", "The weather now", &["postal_code"])],
    })
}

impl Market {
    /// Starts the job that periodically sends trial requests to suppliers to check that they respond correctly. It is
    /// safe to run the job in several processes.
    pub fn start_trials(&self, jobs: &Jobs) {
        let Some(every_us) = DAY_US.checked_div(self.config.trials_per_day) else { return };
        let interval = Duration::from_micros(every_us / 2).min(Duration::from_secs(60));
        jobs.schedule(Job::new("supplier-trials"), Schedule::every(interval), self.clone(), |market| {
            Box::pin(async move { Ok(market.run_due_trials().await.map_err(|error| error.message)?) })
        });
    }

    /// Returns the time of a supplier's next trial (a test request), in microseconds since the Unix epoch. The delay
    /// after `now_us` is random so that the supplier cannot predict it, and averages one day divided by
    /// `trials_per_day`.
    pub(crate) fn next_trial_us(&self, now_us: u64) -> Result<u64, ApiError> {
        let every_us = DAY_US.checked_div(self.config.trials_per_day).unwrap_or(DAY_US);
        Ok(now_us + u64::from_le_bytes(random()?) % (2 * every_us))
    }

    async fn run_due_trials(&self) -> Result<(), ApiError> {
        let now_us = wall_us();
        let text = "SELECT s.* FROM services s JOIN users u ON u.id = $1 AND u.balance > u.held \
                    WHERE s.ended_us IS NULL AND s.trial_us < $2 ORDER BY s.trial_us, s.id LIMIT $3";
        let rows = self.database.fetch_all(sql(text).bind(ACCOUNT).bind(now_us).bind(CONCURRENT_MAX)).await?;
        let mut started = Vec::new();
        for row in &rows {
            let text = "UPDATE services SET trial_us = $1 WHERE id = $2 AND trial_us = $3";
            let next = sql(text).bind(self.next_trial_us(now_us)?).bind(&*row.text("id")?);
            // Another process might have claimed this trial first.
            if self.database.run(next.bind(row.unsigned("trial_us")?)).await? > 0 {
                started.push(self.run_trial(row));
            }
        }
        join_all(started).await.into_iter().collect()
    }

    async fn run_trial(&self, row: &Row) -> Result<(), ApiError> {
        let now_us = wall_us();
        let offer = read_offer(row, self.config.commission_percent())?;
        let text = "SELECT * FROM services WHERE endpoint = $1 AND model = $2 AND user_id <> $3 AND ended_us IS NULL ORDER BY id LIMIT 1";
        let reference = sql(text).bind(&*row.text("reference")?).bind(&*offer.model).bind(&*offer.supplier);
        let reference = self
            .database
            .fetch_optional(reference)
            .await?
            .as_ref()
            .map(|row| self::read_offer(row, self.config.commission_percent()))
            .transpose()?;
        let request_body = trial_request(&offer.model, u64::from_le_bytes(random()?)).to_string();
        let sent_us = boot_us();
        let Some(response) = self.send_trial(&offer, &request_body).await? else { return Ok(()) };
        let latency_ms = boot_us().saturating_sub(sent_us) / 1_000;
        let compared = match (&response, &reference) {
            (Some(response), Some(reference)) => {
                self.send_trial(reference, &request_body).await?.flatten().map(|expected| (response, expected))
            }
            _ => None,
        };
        let is_same = compared.as_ref().is_some_and(|(response, expected)| response.tools == expected.tools);
        let [actual, expected] =
            compared.as_ref().map_or_else(Default::default, |(response, expected)| [response.tokens, expected.tokens]);
        let text = "INSERT INTO trials VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12)";
        let trial = sql(text).bind(&*offer.supplier).bind(&*offer.endpoint).bind(&*offer.model).bind(now_us);
        let trial = trial.bind(u64::from(response.is_some())).bind(latency_ms);
        let trial = trial.bind(u64::from(compared.is_some())).bind(u64::from(is_same));
        let trial = trial.bind(actual.prompt).bind(actual.completion).bind(expected.prompt).bind(expected.completion);
        let mut tx = self.database.begin().await?;
        tx.run(trial).await?;
        let offer_key = [&*offer.supplier, &offer.endpoint, &offer.model, &row.text("region")?];
        health::recompute(&mut tx, offer_key, self.database.is_postgres()).await?;
        Ok(tx.commit().await?)
    }

    /// Sends one trial request to `offer` and reports its usage for payment. Returns `None` if the trial account has
    /// insufficient funds, `Some(None)` if the supplier returned no usable response, and `Some(Some(response))`
    /// otherwise.
    async fn send_trial(
        &self,
        offer: &AvailableOffer,
        request_body: &str,
    ) -> Result<Option<Option<TrialResponse>>, ApiError> {
        let signing = &self.trial_key;
        let now_us = wall_us();
        let key = signing.public_key();
        let buyer = Account {
            id: ACCOUNT.to_owned(),
            domain: String::new(),
            public_key: Some(key),
            responses: 0,
            unreported_responses: 0,
            paid_nano_usd: 0,
        };
        let size = PassSize { nano_usd: self.config.pass_nano_usd(), allows_partial: false };
        let mut tx = self.database.begin().await?;
        let pass = passes::renew(&mut tx, &buyer, &key, offer, size, now_us).await?;
        tx.commit().await?;
        let Some((pass, _)) = pass else { return Ok(None) };
        let id = crate::app::new_id()?;
        let at_s = now_us / 1_000_000;
        let body = hex::encode(Sha256::digest(request_body));
        let signed_headers = Request { pass: &pass.id, id: &id, body_hash: &body, at_s }
            .signed_headers(&pass.sign(&self.signing_key), signing);
        let header = |(name, text)| Some((HeaderName::from_static(name), HeaderValue::try_from(text).ok()?));
        let headers: HeaderMap = signed_headers.into_iter().filter_map(header).collect();
        let url = format!("{}/v1/chat/completions", offer.endpoint);
        let sent = self.suppliers.post(&url, headers, request_body.to_owned().into(), RESPONSE_TIMEOUT).await;
        let response = match sent {
            Ok((status, bytes)) if status.is_success() => TrialResponse::read(&bytes),
            Ok((status, _)) => {
                tracing::info!(endpoint = offer.endpoint, %status, "a trial request to a supplier failed");
                None
            }
            Err(cause) => {
                tracing::info!(
                    endpoint = offer.endpoint,
                    cause = cause.to_string(),
                    "a trial request to a supplier failed"
                );
                None
            }
        };
        if let Some(response) = &response {
            record_all(self, &buyer, vec![UsageReport::for_buyer(signing, (&id, &pass.id), response.tokens)]).await?;
        }
        Ok(Some(response))
    }
}

fn read_offer(row: &Row, percent: u64) -> Result<AvailableOffer, sqlx::Error> {
    Ok(AvailableOffer {
        service: row.text("id")?,
        supplier: row.text("user_id")?,
        endpoint: row.text("endpoint")?,
        model: row.text("model")?,
        price: read_price(row, percent)?,
        region: row.text("region")?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn responses_compare_by_tool_calls_regardless_of_formatting() {
        let said = |arguments: &str| {
            let call = json!({ "id": "x", "function": { "name": "add", "arguments": arguments } });
            let usage = json!({ "prompt_tokens": 90, "completion_tokens": 12 });
            json!({ "choices": [{ "message": { "tool_calls": [call] } }], "usage": usage }).to_string()
        };
        let answer = TrialResponse::read(said(r#"{"a":1,"b":2}"#).as_bytes()).unwrap();
        assert_eq!(answer.tools, [("add".to_owned(), json!({ "a": 1, "b": 2 }))]);
        assert_eq!(answer, TrialResponse::read(said(r#"{ "b": 2, "a": 1 }"#).as_bytes()).unwrap());
        assert_ne!(answer, TrialResponse::read(said(r#"{"a":1}"#).as_bytes()).unwrap());
        assert_eq!(TrialResponse::read(b"{}"), None, "who counts nothing cannot be compared");
    }

    #[test]
    fn trial_prompts_vary_and_require_a_tool_or_none() {
        let text = |number: u64| trial_request("m", number)["messages"][0]["content"].as_str().unwrap().to_owned();
        assert_eq!(text(3 * (17 + 1_000 * 25)), "What is 17 plus 25? Use a tool.");
        assert_eq!(text(1), "Look up the weather in the place with the postal code 10000.");
        assert_eq!(text(2), "Repeat this, and say nothing else: 0 0");
    }
}
