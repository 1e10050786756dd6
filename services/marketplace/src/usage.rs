//! What was used: both sides report each answer, and what they agree on is paid.

use crate::app::{Account, Caller, Market};
use crate::books::{MARKETPLACE, enter};
use crate::passes::{self, Issued};
use crate::refusal::{Asked, Refusal, answer, asked, invalid, read, word};
use axum::body::Bytes;
use axum::extract::State;
use axum::response::Response;
use base::clock::wall_us;
use http::{HeaderMap, StatusCode};
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use store::db::Change;
use store::db::sql::{Row, sql};
use trade::money::{Shares, Tokens};
use trade::pass::Request;
use trade::settlement::{Settlement, check_receipt, settle, sign_receipt};
use trade::{PublicKey, SigningKey};

/// Rows of one call.
const ROWS_MAX: usize = 1_000;

/// So many frozen answers among the last hundred part a buyer and a supplier for good.
const FROZEN_MAX: u64 = 3;
/// So many do that were cut, and whose numbers are apart: people break off less than that, and who pays for less than they read says so.
const CUT_MAX: u64 = 25;

const PAGE: u64 = 1_000;

/// One answer, as one side reports it.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct UsageReport {
    request_id: String,
    pass_id: String,
    #[serde(default)]
    model: String,
    prompt_tokens: u64,
    completion_tokens: u64,
    /// Whether it was broken off.
    #[serde(default)]
    cut: bool,
    /// The buyer's signature.
    #[serde(default)]
    receipt: String,
    /// The supplier's proof that the buyer asked.
    asked: Option<Asking>,
}

/// What a buyer signed when it asked.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Asking {
    body: String,
    at_s: u64,
    signature: String,
}

impl UsageReport {
    /// What a buyer says of an answer.
    pub(crate) fn bought(buyer: &SigningKey, (request, pass): (&str, &str), tokens: Tokens) -> Self {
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

    fn was_asked(&self, buyer: &PublicKey) -> bool {
        let asking = self.asked.as_ref();
        asking.is_some_and(|Asking { body, at_s, signature }| {
            let request = Request { pass: &self.pass_id, id: &self.request_id, body, at_s: *at_s };
            request.is_signed(buyer, signature).is_ok()
        })
    }
}

#[derive(Deserialize)]
#[serde(untagged)]
enum Body {
    Many { rows: Vec<UsageReport> },
    One(UsageReport),
}

/// `POST /v1/marketplace/usage` and `POST /usage`: the same row twice counts once.
pub(crate) async fn report(State(market): State<Market>, headers: HeaderMap, body: Bytes) -> Result<Response, Refusal> {
    let account = market.account(&headers).await?;
    let rows = match read::<Body>(&body) {
        Ok(Body::Many { rows }) => rows,
        Ok(Body::One(row)) => vec![row],
        Err(_) => {
            return Err(invalid(
                "give `rows`: each with request_id, pass_id, prompt_tokens, completion_tokens; a buyer's has its receipt, a supplier's has `asked`",
            ));
        }
    };
    if rows.len() > ROWS_MAX {
        return Err(invalid(format!("rows: at most {ROWS_MAX} at once")));
    }
    let shown = record_all(&market, &account, rows).await?;
    Ok(answer(StatusCode::OK, &json!({ "acknowledged": shown.len(), "rows": shown })))
}

/// Takes rows of one account into the books. Says what became of each.
pub(crate) async fn record_all(
    market: &Market,
    account: &Account,
    mut rows: Vec<UsageReport>,
) -> Result<Vec<Value>, Refusal> {
    // Several calls lock passes in the same order.
    rows.sort_by(|a, b| (&a.pass_id, &a.request_id).cmp(&(&b.pass_id, &b.request_id)));
    let (mut change, now_us) = (market.database.begin().await?, wall_us());
    let (mut shown, mut owed) = (Vec::new(), Owed::default());
    for row in &rows {
        let state = match record_report(&mut change, account, row, &mut owed, now_us).await? {
            Ok(state) => json!({ "request_id": row.request_id, "pass_id": row.pass_id, "state": state }),
            Err(problem) => {
                json!({ "request_id": row.request_id, "pass_id": row.pass_id, "state": "refused", "problem": problem })
            }
        };
        shown.push(state);
    }
    owed.pay(&mut change).await?;
    change.commit().await?;
    Ok(shown)
}

/// Takes one side's word; settles when both are there. Says what became of the answer, or why the row makes no sense.
async fn record_report(
    change: &mut Change,
    account: &Account,
    row: &UsageReport,
    owed: &mut Owed,
    now_us: u64,
) -> Result<Result<&'static str, &'static str>, Refusal> {
    let tokens = Tokens { prompt: row.prompt_tokens, completion: row.completion_tokens };
    if word("request_id", &row.request_id, 128).is_err() || tokens.prompt.max(tokens.completion) > 1 << 40 {
        return Ok(Err("the request's id, or its numbers, cannot be"));
    }
    let Some(pass) = passes::lock(change, &row.pass_id).await? else { return Ok(Err("there is no such pass")) };
    let side = match &*account.id {
        id if id == pass.buyer => "buyer",
        id if id == pass.supplier => "supplier",
        _ => return Ok(Err("there is no such pass")),
    };
    if !row.model.is_empty() && row.model != pass.model {
        return Ok(Err("the pass is for another model"));
    }
    if side == "buyer" && check_receipt(&pass.key, &row.request_id, &pass.id, tokens, &row.receipt).is_err() {
        return Ok(Err("the receipt is not signed by the buyer's gateway"));
    }
    // Else answers could be made up, and held against a buyer who never reports them.
    if side == "supplier" && !row.was_asked(&pass.key) {
        return Ok(Err("`asked` does not have the request as its buyer signed it"));
    }
    if let Some(state) = state_of(change, &pass.id, &row.request_id).await? {
        return Ok(Ok(state));
    }
    if !pass.is_open {
        return Ok(Err("the pass was closed a day after its end"));
    }
    let text = "INSERT INTO usage_reports (pass_id, request_id, side, prompt_tokens, completion_tokens, receipt, at_us, is_cut) \
                VALUES ($1, $2, $3, $4, $5, $6, $7, $8) ON CONFLICT (pass_id, request_id, side) DO NOTHING";
    let report =
        sql(text).bind(&*pass.id).bind(&*row.request_id).bind(side).bind(tokens.prompt).bind(tokens.completion);
    change.run(report.bind(&*row.receipt).bind(now_us).bind(u64::from(row.cut))).await?;
    let text = "SELECT side, prompt_tokens, completion_tokens, is_cut FROM usage_reports WHERE pass_id = $1 AND request_id = $2 ORDER BY side";
    let reported = change.all(sql(text).bind(&*pass.id).bind(&*row.request_id)).await?;
    let [buyer, supplier] = &reported[..] else { return Ok(Ok("waiting")) };
    let is_cut = buyer.whole("is_cut")? + supplier.whole("is_cut")? > 0;
    let tokens = [tokens_of(buyer)?, tokens_of(supplier)?];
    Ok(Ok(close(change, (&pass, &row.request_id), (tokens, is_cut), owed, now_us).await?))
}

async fn state_of(change: &mut Change, pass: &str, request: &str) -> Result<Option<&'static str>, sqlx::Error> {
    let text = "SELECT state FROM trades WHERE pass_id = $1 AND request_id = $2";
    let Some(row) = change.first(sql(text).bind(pass).bind(request)).await? else { return Ok(None) };
    let state = row.text("state")?;
    Ok(["paid", "cut", "frozen", "unsigned"].into_iter().find(|known| *known == state))
}

fn tokens_of(row: &Row) -> Result<Tokens, sqlx::Error> {
    Ok(Tokens { prompt: row.whole("prompt_tokens")?, completion: row.whole("completion_tokens")? })
}

/// Settles an answer that both sides reported.
async fn close(
    change: &mut Change,
    (pass, request): (&Issued, &str),
    (tokens, is_cut): ([Tokens; 2], bool),
    owed: &mut Owed,
    now_us: u64,
) -> Result<&'static str, Refusal> {
    let (state, cost) = match settle(pass.price, tokens, is_cut, pass.left) {
        Settlement::Paid(cost) => ("paid", cost),
        Settlement::Cut(cost) => ("cut", cost),
        Settlement::Frozen => ("frozen", 0),
    };
    let (shares, [buyer, _]) = (pass.price.shares(cost), tokens);
    record(change, pass, request, state, buyer, shares, now_us).await?;
    let total = shares.buyer.unsigned_abs();
    if cost > 0 {
        change
            .run(
                sql("UPDATE passes SET spent_nano_usd = spent_nano_usd + $1 WHERE id = $2").bind(total).bind(&*pass.id),
            )
            .await?;
        let entries =
            [(&*pass.buyer, shares.buyer), (&*pass.supplier, shares.supplier), (MARKETPLACE, shares.commission)];
        enter(change, &format!("answer:{}:{request}", pass.id), "answer", &entries, now_us).await?;
    }
    if state != "paid" {
        part(change, pass, now_us).await?;
    }
    owed.of(&pass.buyer).add(Owing {
        balance: shares.buyer,
        released: if pass.is_released { 0 } else { -shares.buyer },
        settled: shares.supplier,
        answers: 1,
        unsigned: 0,
    });
    owed.of(&pass.supplier).add(Owing { balance: shares.supplier, ..Owing::default() });
    Ok(state)
}

/// Writes down what became of an answer.
pub(crate) async fn record(
    change: &mut Change,
    pass: &Issued,
    request: &str,
    state: &str,
    tokens: Tokens,
    shares: Shares,
    now_us: u64,
) -> Result<(), sqlx::Error> {
    let text = "INSERT INTO trades (pass_id, request_id, buyer_id, supplier_id, model, state, prompt_tokens, completion_tokens, \
                cost_nano_usd, commission_nano_usd, at_us) VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11)";
    let trade =
        sql(text).bind(&*pass.id).bind(request).bind(&*pass.buyer).bind(&*pass.supplier).bind(&*pass.model).bind(state);
    let trade = trade.bind(tokens.prompt).bind(tokens.completion).bind(shares.supplier).bind(shares.commission);
    change.run(trade.bind(now_us)).await.map(drop)
}

/// Parts the two for good where their numbers differ too often.
async fn part(change: &mut Change, pass: &Issued, now_us: u64) -> Result<(), sqlx::Error> {
    let text = "SELECT state, count(*) AS answers FROM (SELECT state FROM trades WHERE buyer_id = $1 AND supplier_id = $2 \
                ORDER BY at_us DESC LIMIT 100) lately GROUP BY state";
    let mut is_enough = false;
    for row in change.all(sql(text).bind(&*pass.buyer).bind(&*pass.supplier)).await? {
        is_enough |= match &*row.text("state")? {
            "frozen" => row.whole("answers")? >= FROZEN_MAX,
            "cut" => row.whole("answers")? >= CUT_MAX,
            _ => false,
        };
    }
    if is_enough {
        let text = "INSERT INTO parted (buyer_id, supplier_id, at_us) VALUES ($1, $2, $3) ON CONFLICT (buyer_id, supplier_id) DO NOTHING";
        change.run(sql(text).bind(&*pass.buyer).bind(&*pass.supplier).bind(now_us)).await?;
    }
    Ok(())
}

/// What a call changes of each account. Written at its end and in order, so that calls do not wait for each other in a circle.
#[derive(Debug, Default)]
pub(crate) struct Owed(BTreeMap<String, Owing>);

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Owing {
    pub(crate) balance: i64,
    /// What is no longer held back.
    pub(crate) released: i64,
    pub(crate) settled: i64,
    pub(crate) answers: i64,
    pub(crate) unsigned: i64,
}

impl Owing {
    pub(crate) fn add(&mut self, more: Self) {
        self.balance += more.balance;
        self.released += more.released;
        self.settled += more.settled;
        self.answers += more.answers;
        self.unsigned += more.unsigned;
    }
}

impl Owed {
    pub(crate) fn of(&mut self, account: &str) -> &mut Owing {
        self.0.entry(account.to_owned()).or_default()
    }

    pub(crate) async fn pay(self, change: &mut Change) -> Result<(), sqlx::Error> {
        for (account, owing) in self.0 {
            let text = "UPDATE users SET balance = balance + $1, held = held - $2, settled = settled + $3, answers = answers + $4, \
                        unsigned = unsigned + $5 WHERE id = $6";
            let user = sql(text).bind(owing.balance).bind(owing.released).bind(owing.settled).bind(owing.answers);
            change.run(user.bind(owing.unsigned).bind(&*account)).await?;
        }
        Ok(())
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Page {
    /// Up to when, in microseconds since 1970: `next` of the page before.
    before: Option<u64>,
}

/// `GET /usage`: what the account bought and sold, the latest first.
pub(crate) async fn list(
    State(market): State<Market>,
    headers: HeaderMap,
    page: Asked<Page>,
) -> Result<Response, Refusal> {
    let account = market.account(&headers).await?;
    // Answers that were settled together have one time: a page ends behind all of them, since the next one begins before that time.
    let text = "SELECT * FROM trades WHERE (buyer_id = $1 OR supplier_id = $1) AND at_us < $2 AND at_us >= coalesce((\
                SELECT at_us FROM trades WHERE (buyer_id = $1 OR supplier_id = $1) AND at_us < $2 ORDER BY at_us DESC LIMIT 1 OFFSET $3), 0) \
                ORDER BY at_us DESC, request_id";
    let before = asked(page)?.before.unwrap_or(u64::MAX >> 1);
    let rows = market.database.all(sql(text).bind(&*account.id).bind(before).bind(PAGE - 1)).await?;
    let next = if rows.len() as u64 >= PAGE { rows.last().map(|row| row.whole("at_us")).transpose()? } else { None };
    let rows = rows.iter().map(|row| {
        let side = if row.text("buyer_id")? == account.id { "buyer" } else { "supplier" };
        Ok(json!({
            "request_id": row.text("request_id")?, "pass_id": row.text("pass_id")?, "side": side, "model": row.text("model")?,
            "state": row.text("state")?, "prompt_tokens": row.whole("prompt_tokens")?, "completion_tokens": row.whole("completion_tokens")?,
            "cost_nano_usd": row.whole("cost_nano_usd")?, "commission_nano_usd": row.whole("commission_nano_usd")?, "at_us": row.whole("at_us")?,
        }))
    });
    let rows = rows.collect::<Result<Vec<Value>, sqlx::Error>>()?;
    let waiting = waiting(&market, &account).await?;
    Ok(answer(StatusCode::OK, &json!({ "usage": rows, "waiting": waiting, "next": next })))
}

/// Answers that one side has reported, and the other has not yet: the latest of them.
async fn waiting(market: &Market, account: &Account) -> Result<Vec<Value>, sqlx::Error> {
    let text = "SELECT r.pass_id, r.request_id, r.side, r.prompt_tokens, r.completion_tokens, r.at_us FROM usage_reports r \
                JOIN passes p ON p.id = r.pass_id WHERE (p.buyer_id = $1 OR p.supplier_id = $1) \
                AND NOT EXISTS (SELECT 1 FROM trades t WHERE t.pass_id = r.pass_id AND t.request_id = r.request_id) \
                ORDER BY r.at_us DESC LIMIT $2";
    let rows = market.database.all(sql(text).bind(&*account.id).bind(PAGE)).await?;
    let rows = rows.iter().map(|row| {
        Ok(json!({
            "request_id": row.text("request_id")?, "pass_id": row.text("pass_id")?, "told_by": row.text("side")?,
            "prompt_tokens": row.whole("prompt_tokens")?, "completion_tokens": row.whole("completion_tokens")?, "at_us": row.whole("at_us")?,
        }))
    });
    rows.collect()
}

/// `GET /usage/summary`: sums by day in UTC, model, buyer and supplier; of all accounts for the admin.
pub(crate) async fn summary(State(market): State<Market>, headers: HeaderMap) -> Result<Response, Refusal> {
    let of = match market.caller(&headers).await? {
        Caller::Account(account) => account.id,
        Caller::Admin => String::new(),
    };
    let text = "SELECT t.at_us / 86400000000 AS day, t.model, t.supplier_id, t.buyer_id, s.display_name AS supplier, b.display_name AS buyer, \
                t.state, count(*) AS answers, \
                CAST(sum(t.prompt_tokens) AS BIGINT) AS prompt, CAST(sum(t.completion_tokens) AS BIGINT) AS completion, \
                CAST(sum(t.cost_nano_usd) AS BIGINT) AS cost, CAST(sum(t.commission_nano_usd) AS BIGINT) AS commission \
                FROM trades t JOIN users s ON s.id = t.supplier_id JOIN users b ON b.id = t.buyer_id \
                WHERE $1 = '' OR t.buyer_id = $1 OR t.supplier_id = $1 GROUP BY 1, 2, 3, 4, 5, 6, 7 ORDER BY 1 DESC, 2, 3, 4, 7 LIMIT 10000";
    let rows = market.database.all(sql(text).bind(&*of)).await?;
    // Who buys is a matter of the company where there is one; strangers know each other by what they sell.
    let shows_buyers = market.config.private || of.is_empty();
    let rows = rows.iter().map(|row| {
        let mut shown = json!({
            "day": crate::telemetry::day_name(row.whole("day")?), "model": row.text("model")?, "supplier_id": row.text("supplier_id")?,
            "supplier": row.text("supplier")?, "state": row.text("state")?, "answers": row.whole("answers")?,
            "prompt_tokens": row.whole("prompt")?, "completion_tokens": row.whole("completion")?,
            "cost_nano_usd": row.whole("cost")?, "commission_nano_usd": row.whole("commission")?,
        });
        if shows_buyers || row.text("buyer_id")? == of {
            shown["buyer"] = row.text("buyer")?.into();
        }
        Ok(shown)
    });
    Ok(answer(StatusCode::OK, &json!({ "summary": rows.collect::<Result<Vec<Value>, sqlx::Error>>()? })))
}
