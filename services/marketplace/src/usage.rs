//! Records and settles usage. Both the buyer and the supplier report each response, and the amount that they agree on
//! is paid.

use crate::accounting::{MARKETPLACE, post_entries};
use crate::api_error::{ApiError, QueryResult, invalid, json_response, parse_json, parse_query, validate_text};
use crate::app::{Account, Caller, Market};
use crate::blocks;
use crate::passes::{self, IssuedPass};
use axum::body::Bytes;
use axum::extract::State;
use axum::response::Response;
use base::clock::wall_us;
use http::{HeaderMap, StatusCode};
use market_protocol::money::{BalanceChanges, Tokens};
use market_protocol::pass::Request;
use market_protocol::settlement::{Settlement, settle, sign_receipt, verify_receipt};
use market_protocol::{PublicKey, SigningKey};
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use store::db::DbTransaction;
use store::db::sql::{Row, sql};

/// The maximum number of usage reports in one request.
const ROWS_MAX: usize = 1_000;

const PAGE_SIZE: u64 = 1_000;

/// The token usage of one model response, as reported by either the buyer or the supplier. The response is settled once
/// both have reported it.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct UsageReport {
    request_id: String,
    pass_id: String,
    #[serde(default)]
    model: String,
    prompt_tokens: u64,
    completion_tokens: u64,
    /// Whether the response was interrupted.
    #[serde(default)]
    cut: bool,
    /// The buyer's signature over the request ID, the ID of the pass (the buyer's authorization for the purchase) and
    /// the token counts. A buyer's report must include it, and a supplier's report need not.
    #[serde(default)]
    receipt: String,
    /// The buyer's signature on the original request, which proves that the buyer sent that request. A supplier's
    /// report must include it, and a buyer's report need not.
    asked: Option<RequestSignature>,
}

/// The buyer's signature on a request, with the signed fields.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct RequestSignature {
    body: String,
    at_s: u64,
    signature: String,
}

impl UsageReport {
    /// Creates a buyer's report for a response, including the signed receipt.
    pub(crate) fn for_buyer(buyer: &SigningKey, (request, pass): (&str, &str), tokens: Tokens) -> Self {
        Self {
            request_id: request.to_owned(),
            pass_id: pass.to_owned(),
            model: String::new(),
            prompt_tokens: tokens.prompt,
            completion_tokens: tokens.completion,
            cut: false,
            receipt: sign_receipt(buyer, request, pass, tokens),
            asked: None,
        }
    }

    fn is_request_signed_by(&self, buyer: &PublicKey) -> bool {
        let proof = self.asked.as_ref();
        proof.is_some_and(|RequestSignature { body, at_s, signature }| {
            let request = Request { pass: &self.pass_id, id: &self.request_id, body_hash: body, at_s: *at_s };
            request.verify_signature(buyer, signature).is_ok()
        })
    }
}

#[derive(Deserialize)]
#[serde(untagged)]
enum Body {
    Many { rows: Vec<UsageReport> },
    One(UsageReport),
}

/// Handles `POST /v1/marketplace/usage` and `POST /usage`, which record usage reports. A duplicate record is counted
/// once.
pub(crate) async fn report(State(market): State<Market>, account: Account, body: Bytes) -> Result<Response, ApiError> {
    let rows = match parse_json::<Body>(&body) {
        Ok(Body::Many { rows }) => rows,
        Ok(Body::One(row)) => vec![row],
        Err(_) => {
            return Err(invalid(
                "The body must contain `rows`, each with `request_id`, `pass_id`, `prompt_tokens` and \
                 `completion_tokens`. A buyer's rows also need `receipt` (the buyer's signature on the usage), \
                 and a supplier's rows need `asked` (the buyer's signature on the request).",
            ));
        }
    };
    if rows.len() > ROWS_MAX {
        return Err(invalid(format!("`rows` can contain at most {ROWS_MAX} records per request.")));
    }
    let shown = record_all(&market, &account, rows).await?;
    Ok(json_response(StatusCode::OK, &json!({ "acknowledged": shown.len(), "rows": shown })))
}

/// Records one account's usage reports in a single transaction. Returns a JSON object for each report with its
/// settlement state, e.g. `waiting` or `paid`, or the reason why it was rejected.
pub(crate) async fn record_all(
    market: &Market,
    account: &Account,
    mut rows: Vec<UsageReport>,
) -> Result<Vec<Value>, ApiError> {
    // Sort the reports so that concurrent requests lock passes in the same order.
    rows.sort_by(|a, b| (&a.pass_id, &a.request_id).cmp(&(&b.pass_id, &b.request_id)));
    let mut tx = market.database.begin().await?;
    let now_us = wall_us();
    let mut shown = Vec::new();
    let mut deltas = AccountDeltas::default();
    for row in &rows {
        let state = match record_report(&mut tx, account, row, &mut deltas, now_us).await? {
            Ok(state) => json!({ "request_id": row.request_id, "pass_id": row.pass_id, "state": state }),
            Err(problem) => {
                json!({ "request_id": row.request_id, "pass_id": row.pass_id, "state": "refused", "problem": problem })
            }
        };
        shown.push(state);
    }
    deltas.apply(&mut tx).await?;
    tx.commit().await?;
    Ok(shown)
}

/// Records a buyer's or supplier's usage report, and settles the payment if the other party has also reported. The
/// inner result is `Ok` with the settlement state (e.g. `waiting` or `paid`), or `Err` with the reason why the report
/// is invalid.
async fn record_report(
    tx: &mut DbTransaction,
    account: &Account,
    row: &UsageReport,
    deltas: &mut AccountDeltas,
    now_us: u64,
) -> Result<Result<&'static str, &'static str>, ApiError> {
    let tokens = Tokens { prompt: row.prompt_tokens, completion: row.completion_tokens };
    if validate_text("request_id", &row.request_id, 128).is_err() || tokens.prompt.max(tokens.completion) > 1 << 40 {
        return Ok(Err("the request ID or the token counts are invalid"));
    }
    let Some(pass) = passes::lock(tx, &row.pass_id).await? else { return Ok(Err("the pass does not exist")) };
    let side = match &*account.id {
        id if id == pass.buyer => "buyer",
        id if id == pass.supplier => "supplier",
        _ => return Ok(Err("the pass does not exist")),
    };
    if !row.model.is_empty() && row.model != pass.model {
        return Ok(Err("the pass was issued for a different model"));
    }
    if side == "buyer" && verify_receipt(&pass.key, &row.request_id, &pass.id, tokens, &row.receipt).is_err() {
        return Ok(Err("the receipt is not signed by the buyer's gateway"));
    }
    // Otherwise, a supplier could invent responses, which would count against the buyer as unreported.
    if side == "supplier" && !row.is_request_signed_by(&pass.key) {
        return Ok(Err("`asked` does not match the request that the buyer signed"));
    }
    if let Some(state) = trade_state(tx, &pass.id, &row.request_id).await? {
        return Ok(Ok(state));
    }
    if !pass.is_open {
        return Ok(Err("the pass expired more than a day ago and no longer accepts usage"));
    }
    let text = "INSERT INTO usage_reports (pass_id, request_id, side, prompt_tokens, completion_tokens, receipt, at_us, is_cut) \
                VALUES ($1, $2, $3, $4, $5, $6, $7, $8) ON CONFLICT (pass_id, request_id, side) DO NOTHING";
    let report =
        sql(text).bind(&*pass.id).bind(&*row.request_id).bind(side).bind(tokens.prompt).bind(tokens.completion);
    tx.run(report.bind(&*row.receipt).bind(now_us).bind(u64::from(row.cut))).await?;
    let text = "SELECT side, prompt_tokens, completion_tokens, is_cut FROM usage_reports WHERE pass_id = $1 AND request_id = $2 ORDER BY side";
    let reported = tx.fetch_all(sql(text).bind(&*pass.id).bind(&*row.request_id)).await?;
    let [buyer, supplier] = &reported[..] else { return Ok(Ok("waiting")) };
    let is_interrupted = buyer.unsigned("is_cut")? + supplier.unsigned("is_cut")? > 0;
    let tokens = [read_tokens(buyer)?, read_tokens(supplier)?];
    Ok(Ok(settle_trade(tx, (&pass, &row.request_id), (tokens, is_interrupted), deltas, now_us).await?))
}

async fn trade_state(tx: &mut DbTransaction, pass: &str, request: &str) -> Result<Option<&'static str>, sqlx::Error> {
    let text = "SELECT state FROM trades WHERE pass_id = $1 AND request_id = $2";
    let Some(row) = tx.fetch_optional(sql(text).bind(pass).bind(request)).await? else { return Ok(None) };
    let state = row.text("state")?;
    Ok(["paid", "cut", "frozen", "unsigned"].into_iter().find(|known| *known == state))
}

fn read_tokens(row: &Row) -> Result<Tokens, sqlx::Error> {
    Ok(Tokens { prompt: row.unsigned("prompt_tokens")?, completion: row.unsigned("completion_tokens")? })
}

/// Settles the payment for a response that both parties have reported. `tokens` is `[buyer's counts, supplier's
/// counts]`. Returns the resulting state: `paid`, `cut` (interrupted) or `frozen` (disputed and not paid).
async fn settle_trade(
    tx: &mut DbTransaction,
    (pass, request): (&IssuedPass, &str),
    (tokens, is_interrupted): ([Tokens; 2], bool),
    deltas: &mut AccountDeltas,
    now_us: u64,
) -> Result<&'static str, ApiError> {
    let (state, cost) = match settle(pass.price, tokens, is_interrupted, pass.remaining_nano_usd) {
        Settlement::Paid(cost) => ("paid", cost),
        Settlement::Interrupted(cost) => ("cut", cost),
        Settlement::Frozen => ("frozen", 0),
    };
    let shares = pass.price.balance_changes(cost);
    let [buyer, _] = tokens;
    insert_trade(tx, pass, request, state, buyer, shares, now_us).await?;
    let total = shares.buyer.unsigned_abs();
    if cost > 0 {
        tx.run(sql("UPDATE passes SET spent_nano_usd = spent_nano_usd + $1 WHERE id = $2").bind(total).bind(&*pass.id))
            .await?;
        let entries =
            [(&*pass.buyer, shares.buyer), (&*pass.supplier, shares.supplier), (MARKETPLACE, shares.commission)];
        post_entries(tx, &format!("answer:{}:{request}", pass.id), "answer", &entries, now_us).await?;
    }
    if state != "paid" {
        blocks::block_if_disputed(tx, pass, now_us).await?;
    }
    deltas.entry(&pass.buyer).add(AccountDelta {
        balance: shares.buyer,
        released: if pass.is_released { 0 } else { -shares.buyer },
        paid_nano_usd: shares.supplier,
        responses: 1,
        unreported_responses: 0,
    });
    deltas.entry(&pass.supplier).add(AccountDelta { balance: shares.supplier, ..AccountDelta::default() });
    Ok(state)
}

/// Inserts a row into the `trades` table with the settlement state, token counts and payment amounts of one response.
pub(crate) async fn insert_trade(
    tx: &mut DbTransaction,
    pass: &IssuedPass,
    request: &str,
    state: &str,
    tokens: Tokens,
    shares: BalanceChanges,
    now_us: u64,
) -> Result<(), sqlx::Error> {
    let text = "INSERT INTO trades (pass_id, request_id, buyer_id, supplier_id, model, state, prompt_tokens, completion_tokens, \
                cost_nano_usd, commission_nano_usd, at_us) VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11)";
    let trade =
        sql(text).bind(&*pass.id).bind(request).bind(&*pass.buyer).bind(&*pass.supplier).bind(&*pass.model).bind(state);
    let trade = trade.bind(tokens.prompt).bind(tokens.completion).bind(shares.supplier).bind(shares.commission);
    tx.run(trade.bind(now_us)).await.map(drop)
}

/// The balance and counter changes that one database transaction has accumulated, keyed by account ID. They are written
/// at the end of the transaction in account ID order, so that concurrent transactions lock rows in the same order and
/// cannot deadlock.
#[derive(Debug, Default)]
pub(crate) struct AccountDeltas(BTreeMap<String, AccountDelta>);

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct AccountDelta {
    pub(crate) balance: i64,
    /// The amount, in nano-USD, by which the account's reserved funds decrease, because those funds were spent or were
    /// made available to the account again.
    pub(crate) released: i64,
    pub(crate) paid_nano_usd: i64,
    pub(crate) responses: i64,
    pub(crate) unreported_responses: i64,
}

impl AccountDelta {
    pub(crate) fn add(&mut self, more: Self) {
        self.balance += more.balance;
        self.released += more.released;
        self.paid_nano_usd += more.paid_nano_usd;
        self.responses += more.responses;
        self.unreported_responses += more.unreported_responses;
    }
}

impl AccountDeltas {
    pub(crate) fn entry(&mut self, account: &str) -> &mut AccountDelta {
        self.0.entry(account.to_owned()).or_default()
    }

    pub(crate) async fn apply(self, tx: &mut DbTransaction) -> Result<(), sqlx::Error> {
        for (account, delta) in self.0 {
            let text = "UPDATE users SET balance = balance + $1, held = held - $2, settled = settled + $3, answers = answers + $4, \
                        unsigned = unsigned + $5 WHERE id = $6";
            let user =
                sql(text).bind(delta.balance).bind(delta.released).bind(delta.paid_nano_usd).bind(delta.responses);
            tx.run(user.bind(delta.unreported_responses).bind(&*account)).await?;
        }
        Ok(())
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Page {
    /// The pagination cursor, which is the `next` value of the previous page. Only trades before this time, in
    /// microseconds since the Unix epoch, are listed.
    before: Option<u64>,
}

/// Handles `GET /usage`, which lists the account's purchases and sales, newest first.
pub(crate) async fn list(
    State(market): State<Market>,
    headers: HeaderMap,
    page: QueryResult<Page>,
) -> Result<Response, ApiError> {
    let account = market.require_account(&headers).await?;
    // Responses that were settled together share a timestamp. A page must include all of them, because the next page
    // starts before that timestamp.
    let text = "SELECT * FROM trades WHERE (buyer_id = $1 OR supplier_id = $1) AND at_us < $2 AND at_us >= coalesce((\
                SELECT at_us FROM trades WHERE (buyer_id = $1 OR supplier_id = $1) AND at_us < $2 ORDER BY at_us DESC LIMIT 1 OFFSET $3), 0) \
                ORDER BY at_us DESC, request_id";
    let before = parse_query(page)?.before.unwrap_or(u64::MAX >> 1);
    let rows = market.database.fetch_all(sql(text).bind(&*account.id).bind(before).bind(PAGE_SIZE - 1)).await?;
    let next =
        if rows.len() as u64 >= PAGE_SIZE { rows.last().map(|row| row.unsigned("at_us")).transpose()? } else { None };
    let rows = rows.iter().map(|row| {
        let side = if row.text("buyer_id")? == account.id { "buyer" } else { "supplier" };
        Ok(json!({
            "request_id": row.text("request_id")?, "pass_id": row.text("pass_id")?, "side": side, "model": row.text("model")?,
            "state": row.text("state")?, "prompt_tokens": row.unsigned("prompt_tokens")?, "completion_tokens": row.unsigned("completion_tokens")?,
            "cost_nano_usd": row.unsigned("cost_nano_usd")?, "commission_nano_usd": row.unsigned("commission_nano_usd")?, "at_us": row.unsigned("at_us")?,
        }))
    });
    let rows = rows.collect::<Result<Vec<Value>, sqlx::Error>>()?;
    let waiting = pending_reports(&market, &account).await?;
    Ok(json_response(StatusCode::OK, &json!({ "usage": rows, "waiting": waiting, "next": next })))
}

/// Returns the most recent usage reports that are still waiting for the other party's report, for trades in which
/// `account` is the buyer or the supplier.
async fn pending_reports(market: &Market, account: &Account) -> Result<Vec<Value>, sqlx::Error> {
    let text = "SELECT r.pass_id, r.request_id, r.side, r.prompt_tokens, r.completion_tokens, r.at_us FROM usage_reports r \
                JOIN passes p ON p.id = r.pass_id WHERE (p.buyer_id = $1 OR p.supplier_id = $1) \
                AND NOT EXISTS (SELECT 1 FROM trades t WHERE t.pass_id = r.pass_id AND t.request_id = r.request_id) \
                ORDER BY r.at_us DESC LIMIT $2";
    let rows = market.database.fetch_all(sql(text).bind(&*account.id).bind(PAGE_SIZE)).await?;
    let rows = rows.iter().map(|row| {
        Ok(json!({
            "request_id": row.text("request_id")?, "pass_id": row.text("pass_id")?, "told_by": row.text("side")?,
            "prompt_tokens": row.unsigned("prompt_tokens")?, "completion_tokens": row.unsigned("completion_tokens")?, "at_us": row.unsigned("at_us")?,
        }))
    });
    rows.collect()
}

/// Handles `GET /usage/summary`, which returns totals by UTC day, model, buyer and supplier. The admin receives the
/// totals for all accounts.
pub(crate) async fn summary(State(market): State<Market>, headers: HeaderMap) -> Result<Response, ApiError> {
    let account_id = match market.authenticate(&headers).await? {
        Caller::Account(account) => account.id,
        Caller::Admin => String::new(),
    };
    let text = "SELECT t.at_us / 86400000000 AS day, t.model, t.supplier_id, t.buyer_id, s.display_name AS supplier, b.display_name AS buyer, \
                t.state, count(*) AS answers, \
                CAST(sum(t.prompt_tokens) AS BIGINT) AS prompt, CAST(sum(t.completion_tokens) AS BIGINT) AS completion, \
                CAST(sum(t.cost_nano_usd) AS BIGINT) AS cost, CAST(sum(t.commission_nano_usd) AS BIGINT) AS commission \
                FROM trades t JOIN users s ON s.id = t.supplier_id JOIN users b ON b.id = t.buyer_id \
                WHERE $1 = '' OR t.buyer_id = $1 OR t.supplier_id = $1 GROUP BY 1, 2, 3, 4, 5, 6, 7 ORDER BY 1 DESC, 2, 3, 4, 7 LIMIT 10000";
    let rows = market.database.fetch_all(sql(text).bind(&*account_id)).await?;
    // Within one company, buyers' names are visible. On a public marketplace, accounts see only the names of suppliers.
    let shows_buyers = market.config.private || account_id.is_empty();
    let rows = rows.iter().map(|row| {
        let mut shown = json!({
            "day": store::format::format_day(row.unsigned("day")?), "model": row.text("model")?, "supplier_id": row.text("supplier_id")?,
            "supplier": row.text("supplier")?, "state": row.text("state")?, "answers": row.unsigned("answers")?,
            "prompt_tokens": row.unsigned("prompt")?, "completion_tokens": row.unsigned("completion")?,
            "cost_nano_usd": row.unsigned("cost")?, "commission_nano_usd": row.unsigned("commission")?,
        });
        if shows_buyers || row.text("buyer_id")? == account_id {
            shown["buyer"] = row.text("buyer")?.into();
        }
        Ok(shown)
    });
    Ok(json_response(StatusCode::OK, &json!({ "summary": rows.collect::<Result<Vec<Value>, sqlx::Error>>()? })))
}
