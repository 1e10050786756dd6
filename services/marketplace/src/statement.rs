//! Implements `GET /admin/statement`, the monthly statement of purchases by buyer and supplier for accounting.

use crate::api_error::{ApiError, QueryResult, invalid, json_response, parse_query};
use crate::app::Market;
use crate::config::Config;
use crate::schema::SCHEMA;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use base::csv::CsvWriter;
use http::{HeaderMap, StatusCode, header};
use jiff::ToSpan;
use jiff::civil::Date;
use jiff::tz::TimeZone;
use serde::Deserialize;
use serde_json::{Value, json};
use store::db::Database;
use store::db::sql::{Row, sql};

/// The columns of the CSV file, in order.
const COLUMNS: [&str; 12] = [
    "month",
    "buyer",
    "buyer_email",
    "supplier",
    "supplier_email",
    "model",
    "answers",
    "prompt_tokens",
    "completion_tokens",
    "cost_usd",
    "commission_usd",
    "total_usd",
];

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Period {
    month: String,
    #[serde(default)]
    format: String,
}

/// The totals for one combination of buyer, supplier and model.
#[derive(Clone, Debug, PartialEq)]
struct StatementRow {
    names: [String; 5],
    counts: [u64; 3],
    cost: u64,
    commission: u64,
}

pub(crate) async fn show(
    State(market): State<Market>,
    headers: HeaderMap,
    period: QueryResult<Period>,
) -> Result<Response, ApiError> {
    market.require_admin(&headers).await?;
    let Period { month, format } = parse_query(period)?;
    let lines = load_rows(&market.database, &month).await?;
    match format.as_str() {
        "" | "json" => {
            let rows: Vec<Value> = lines.iter().map(|line| line.json(&month)).collect();
            Ok(json_response(StatusCode::OK, &json!({ "month": month, "statement": rows })))
        }
        "csv" => {
            let name = format!("attachment; filename=\"marketplace-{month}.csv\"");
            let head =
                [(header::CONTENT_TYPE, "text/csv; charset=utf-8".to_owned()), (header::CONTENT_DISPOSITION, name)];
            Ok((head, format_csv(&month, &lines)).into_response())
        }
        _ => Err(invalid("`format` must be \"json\" or \"csv\".")),
    }
}

/// Returns the statement for `month` as CSV, reading from the database in `config`.
pub async fn export_csv(config: &Config, month: &str) -> anyhow::Result<String> {
    let database = Database::open_with(&config.database_address()?, SCHEMA).await?;
    database.prepare().await?;
    let lines = load_rows(&database, month).await.map_err(|error| anyhow::anyhow!(error.message))?;
    database.close().await;
    Ok(format_csv(month, &lines))
}

/// Loads the payments in a UTC month such as `2026-12`, grouped by buyer, supplier and model.
async fn load_rows(database: &Database, month: &str) -> Result<Vec<StatementRow>, ApiError> {
    let [from_us, to_us] =
        month_range(month).ok_or_else(|| invalid("`month` must have the format YYYY-MM, e.g. 2026-12."))?;
    let text = "SELECT b.display_name AS buyer, b.email AS buyer_email, s.display_name AS supplier, s.email AS supplier_email, t.model, \
                count(*) AS answers, CAST(sum(t.prompt_tokens) AS BIGINT) AS prompt, CAST(sum(t.completion_tokens) AS BIGINT) AS completion, \
                CAST(sum(t.cost_nano_usd) AS BIGINT) AS cost, CAST(sum(t.commission_nano_usd) AS BIGINT) AS commission \
                FROM trades t JOIN users b ON b.id = t.buyer_id JOIN users s ON s.id = t.supplier_id \
                WHERE t.at_us >= $1 AND t.at_us < $2 AND t.state IN ('paid', 'cut') GROUP BY 1, 2, 3, 4, 5 ORDER BY 1, 2, 3, 4, 5";
    let rows = database.fetch_all(sql(text).bind(from_us).bind(to_us)).await?;
    Ok(rows.iter().map(StatementRow::read).collect::<Result<_, _>>()?)
}

impl StatementRow {
    fn read(row: &Row) -> Result<Self, sqlx::Error> {
        let names = ["buyer", "buyer_email", "supplier", "supplier_email", "model"].map(|name| row.text(name));
        let counts = ["answers", "prompt", "completion"].map(|name| row.unsigned(name));
        let [a, b, c, d, e] = names;
        let [f, g, h] = counts;
        Ok(Self {
            names: [a?, b?, c?, d?, e?],
            counts: [f?, g?, h?],
            cost: row.unsigned("cost")?,
            commission: row.unsigned("commission")?,
        })
    }

    fn cells(&self, month: &str) -> [String; COLUMNS.len()] {
        let [buyer, buyer_email, supplier, supplier_email, model] = self.names.clone();
        let [responses, prompt, completion] = self.counts.map(|count| count.to_string());
        let [cost, commission, total] = [self.cost, self.commission, self.cost + self.commission].map(dollars);
        [
            month.to_owned(),
            buyer,
            buyer_email,
            supplier,
            supplier_email,
            model,
            responses,
            prompt,
            completion,
            cost,
            commission,
            total,
        ]
    }

    fn json(&self, month: &str) -> Value {
        let mut line: serde_json::Map<String, Value> =
            COLUMNS.into_iter().map(str::to_owned).zip(self.cells(month).map(Value::from)).collect();
        for (name, count) in ["answers", "prompt_tokens", "completion_tokens"].into_iter().zip(self.counts) {
            line.insert(name.to_owned(), count.into());
        }
        line.insert("cost_nano_usd".to_owned(), self.cost.into());
        line.insert("commission_nano_usd".to_owned(), self.commission.into());
        Value::Object(line)
    }
}

/// Formats the statement as CSV, with a byte order mark so that spreadsheets detect the encoding.
fn format_csv(month: &str, lines: &[StatementRow]) -> String {
    let mut csv = CsvWriter::with_crlf();
    csv.write_row(COLUMNS);
    lines.iter().for_each(|line| csv.write_row(line.cells(month)));
    format!("\u{feff}{}", csv.finish())
}

/// Formats nanodollars as an exact amount in dollars.
fn dollars(nano_usd: u64) -> String {
    format!("{}.{:09}", nano_usd / 1_000_000_000, nano_usd % 1_000_000_000)
}

/// Returns the `[start, end]` of a UTC month such as `2026-12`, in microseconds since the Unix epoch. The end is
/// exclusive. Returns `None` if `month` is invalid.
fn month_range(month: &str) -> Option<[u64; 2]> {
    let (year, number) = month.split_once('-')?;
    let first = Date::new(year.parse().ok()?, number.parse().ok()?, 1).ok()?;
    let start_of = |day: Date| u64::try_from(day.to_zoned(TimeZone::UTC).ok()?.timestamp().as_microsecond()).ok();
    Some([start_of(first)?, start_of(first.checked_add(1.month()).ok()?)?])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_month_spans_its_days_and_cells_stay_text() {
        assert_eq!(month_range("1970-01"), Some([0, 31 * 86_400_000_000]));
        assert_eq!(month_range("2026-12").map(|[from, to]| (to - from) / 86_400_000_000), Some(31));
        assert_eq!((month_range("2026-13"), month_range("December"), month_range("1969-12")), (None, None, None));
        let names = ["=1+1", "a@b.c", "R&D, Ulm", "d@e.f", "m"].map(str::to_owned);
        let csv = format_csv("2026-12", &[StatementRow { names, counts: [1, 2, 3], cost: 12_600_000, commission: 0 }]);
        let row = "2026-12,'=1+1,a@b.c,\"R&D, Ulm\",d@e.f,m,1,2,3,0.012600000,0.000000000,0.012600000";
        assert_eq!(csv, format!("\u{feff}{}\r\n{row}\r\n", COLUMNS.join(",")));
    }
}
