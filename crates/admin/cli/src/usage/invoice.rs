//! Reads providers' cost and usage exports, either as downloaded or as saved again by a spreadsheet.
//!
//! Sources, 2026-12: the headers of files that users have published, from OpenAI's Usage page (`start_time`,
//! `amount_value`, `line_item`), the Claude Console's Cost and Usage pages (`usage_date_utc`), and Google Cloud's
//! billing reports by date and SKU (`SKU description`). OpenAI's units are from `CostQuantityUnit` in its SDK.

use crate::failure::Failure;
use crate::sheet::{self, Number, Sheet};
use admin_api::spend::invoices::InvoiceLine;
use clap::ValueEnum;
use jiff::civil::Date;
use std::collections::BTreeMap;
use std::path::Path;

/// The provider that issued an invoice.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum Vendor {
    Openai,
    Anthropic,
    #[value(alias = "gemini")]
    Google,
}

/// The header names that providers use for the date column in their billing exports, in order of preference. The first
/// of these names that the file contains is used.
///
/// `COST_COLUMNS` and `ITEM_COLUMNS` work the same way. For `TOKEN_COLUMNS`, all matching columns are added up instead.
const DAY_COLUMNS: [&str; 4] = ["start_time", "usage_date_utc", "date", "usage_date"];
const COST_COLUMNS: [&str; 6] =
    ["amount_value", "cost_usd", "total_usd", "unrounded_subtotal_($)", "subtotal_($)", "cost_($)"];
const ITEM_COLUMNS: [&str; 4] = ["line_item", "model", "model_version", "sku_description"];
const TOKEN_COLUMNS: [&str; 9] = [
    "quantity",
    "usage_amount",
    "input_tokens",
    "output_tokens",
    "usage_input_tokens_no_cache",
    "usage_input_tokens_cache_write_5m",
    "usage_input_tokens_cache_write_1h",
    "usage_input_tokens_cache_read",
    "usage_output_tokens",
];

/// The unit of OpenAI's line items whose quantity is in thousands of tokens.
const THOUSANDS_UNIT: &str = "1000_tokens";

impl Vendor {
    /// Returns the provider's name in the admin API.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Openai => "openai",
            Self::Anthropic => "anthropic",
            Self::Google => "google",
        }
    }
}

pub(super) fn read(vendor: Vendor, file: &Path, sheet_name: Option<&str>) -> Result<Vec<InvoiceLine>, Failure> {
    let (column, export_hint) = match vendor {
        Vendor::Openai => {
            ("start_time", "Export the file from OpenAI's Usage page: choose Cost, by day, grouped by line item.")
        }
        Vendor::Anthropic => ("usage_date_utc", "Export the file from the Cost or Usage page of the Claude Console."),
        Vendor::Google => {
            ("sku_description", "Export the file from Billing > Reports in Google Cloud, grouped by Date > SKU.")
        }
    };
    let sheet =
        sheet::read(file, sheet_name, column).map_err(|error| Failure::Usage(format!("{error} {export_hint}")))?;
    parse_lines(&sheet)
        .map_err(|error| Failure::Usage(format!("Cannot read {}: {error}. {export_hint}", file.display())))
}

fn parse_lines(Sheet { header: head, rows }: &Sheet) -> Result<Vec<InvoiceLine>, String> {
    let at = |name: &str| head.iter().position(|column| column == name);
    let day_at = DAY_COLUMNS.into_iter().find_map(at).ok_or("the file has no date column")?;
    let cost_at = COST_COLUMNS.into_iter().find_map(at);
    if cost_at.is_none() && head.iter().any(|column| column.contains("subtotal")) {
        return Err("the costs are not in US dollars, the only supported currency".to_owned());
    }
    let column =
        |at: Option<usize>| rows.iter().filter_map(move |(_, row)| Some(row.get(at?)?.trim_matches(['$', '-', ' '])));
    // Providers' own exports have decimal points, and a cost such as 1.250 is normal. Next to decimal commas, the
    // same cost is ambiguous.
    let is_point_decimal = column(cost_at).all(|cost| cost.rfind(',') <= cost.rfind('.'));
    let day_form = infer_date_format(column(Some(day_at)))?;
    let mut all: BTreeMap<(Date, String), InvoiceLine> = BTreeMap::new();
    for (line, row) in rows {
        let text =
            |at: Option<usize>| at.and_then(|at| row.get(at)).map(String::as_str).filter(|cell| !cell.is_empty());
        let cell = |name: &str| text(at(name)).map(str::to_lowercase).unwrap_or_default();
        let line_error = |problem: String| format!("line {line}: {problem}");
        let is_model_usage =
            ["gemini", "vertex", "generative"].iter().any(|word| cell("service_description").contains(word));
        // Skip the totals and taxes below the table, which have no day, and cloud services other than models.
        let Some(day) = text(Some(day_at))
            .filter(|day| !sheet::is_total_label(day) && (is_model_usage || at("service_description").is_none()))
        else {
            continue;
        };
        let day = parse_day(day, day_form).ok_or_else(|| line_error(format!("\"{day}\" is not a valid date")))?;
        if !["", "usd"].contains(&&*cell("amount_currency")) {
            return Err(line_error("the cost is not in US dollars, the only supported currency".to_owned()));
        }
        let cost = text(cost_at).map(|cell| parse_number(cell, is_point_decimal)).transpose().map_err(line_error)?;
        let is_token_unit = ["quantity_unit", "usage_unit"]
            .iter()
            .all(|unit| ["", "tokens", "count", THOUSANDS_UNIT].contains(&&*cell(unit)));
        let tokens =
            TOKEN_COLUMNS.into_iter().filter_map(|name| text(at(name))).filter(|_| is_token_unit).map(|amount| {
                match cell("quantity_unit") == THOUSANDS_UNIT {
                    true => parse_number(amount, is_point_decimal).map(|thousands| (thousands * 1e3).round() as u64),
                    false => parse_token_count(amount),
                }
            });
        let tokens =
            tokens.collect::<Result<Vec<u64>, _>>().map_err(line_error)?.into_iter().reduce(u64::saturating_add);
        if cost.is_none() && tokens.is_none() {
            continue;
        }
        let tier_text = format!(
            "{} {} {}",
            cell("usage_type"),
            cell("service_tier"),
            if cell("batch") == "true" { "batch" } else { "" }
        );
        let class = ["batch", "priority", "flex"].into_iter().find(|class| tier_text.contains(class));
        // The gateway records Anthropic's fast mode as the priority tier.
        let class = if cell("speed") == "fast" { Some("priority") } else { class };
        let item = ITEM_COLUMNS
            .into_iter()
            .find_map(|name| text(at(name)))
            .into_iter()
            .chain(class)
            .collect::<Vec<_>>()
            .join(", ");
        let sum = all.entry((day, item.clone())).or_insert_with(|| InvoiceLine {
            day: day.to_string(),
            item,
            ..InvoiceLine::default()
        });
        let cost = cost.map(|dollars| (dollars * 1e9).round() as i64);
        sum.rounded += u64::from(cost.is_some_and(|nano| nano % 10_000_000 == 0));
        sum.cost_nano_usd = sum.cost_nano_usd.into_iter().chain(cost).reduce(i64::saturating_add);
        sum.tokens = sum.tokens.into_iter().chain(tokens).reduce(u64::saturating_add);
    }
    Ok(all.into_values().collect())
}

/// Parses a number from an invoice cell. It can be negative, as a credit is, and can have an exponent.
fn parse_number(cell: &str, is_point_decimal: bool) -> Result<f64, String> {
    let negated = cell.strip_prefix('-').or_else(|| cell.strip_prefix("$-"));
    let unsigned = negated.unwrap_or(cell);
    let plain = match sheet::parse_number(unsigned) {
        Some(Number::Ambiguous { whole, separator: '.', rest }) if is_point_decimal => format!("{whole}.{rest}"),
        Some(_) => sheet::parse_amount(unsigned)?,
        None if unsigned.contains(['e', 'E']) => unsigned.replace(',', "."),
        None => unsigned.to_owned(),
    };
    let number = plain.parse::<f64>().ok().filter(|number| number.is_finite());
    let number = number.ok_or_else(|| format!("\"{cell}\" is not a valid number"))?;
    Ok(if negated.is_some() { -number } else { number })
}

/// Parses a token count from an invoice cell. A comma or period followed by three digits is treated as a thousands
/// separator, because token counts are whole numbers.
fn parse_token_count(cell: &str) -> Result<u64, String> {
    let tokens = match sheet::parse_number(cell) {
        Some(Number::Ambiguous { whole, rest, .. }) => parse_number(&(whole + &rest), true),
        _ => parse_number(cell, true),
    };
    tokens.map(|tokens| tokens as u64)
}

/// Infers the `strptime` format, e.g. `%d/%m/%Y`, of the slash-separated dates in `days`. Returns an error if the order
/// of day and month is ambiguous.
fn infer_date_format<'a>(days: impl Iterator<Item = &'a str>) -> Result<&'static str, String> {
    let days: Vec<&str> = days.filter(|day| day.contains('/')).collect();
    let mut forms = ["%m/%d/%Y", "%d/%m/%Y", "%Y/%m/%d"]
        .into_iter()
        .filter(|form| days.iter().all(|day| parse_day(day, form).is_some()));
    match (days.first(), forms.next(), forms.next()) {
        (Some(day), Some(_), Some(_)) => Err(format!("the date \"{day}\" is ambiguous; use the format YYYY-MM-DD")),
        (_, form, _) => Ok(form.unwrap_or("%m/%d/%Y")),
    }
}

fn parse_day(cell: &str, with_slashes: &str) -> Option<Date> {
    let day = cell.split([' ', 'T']).next()?;
    let written = ["%Y-%m-%d", "%d.%m.%Y", with_slashes].into_iter().find_map(|form| Date::strptime(form, day).ok());
    let from_unix_seconds = || store::usage::date_from_day(parse_token_count(cell).ok()? / 86_400);
    written.or_else(from_unix_seconds).filter(|day| day.year() >= 2000)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_invoice(vendor: Vendor, text: &str) -> Result<Vec<String>, String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, text).unwrap();
        let shown =
            |line: &InvoiceLine| format!("{} {} {:?} {:?}", line.day, line.item, line.cost_nano_usd, line.tokens);
        read(vendor, file.path(), None)
            .map(|lines| lines.iter().map(shown).collect())
            .map_err(|error| error.to_string())
    }

    #[test]
    fn each_providers_export_is_parsed() {
        let openai = "start_time,end_time,amount_value,amount_currency,quantity,quantity_unit,line_item\n1795392000,1,,,,,\n\
                      1795392000,1,0E-6176,usd,0.0,tokens,\"gpt-5, input\"\n1795392000,1,1.250000000000000000000,usd,1000.0,tokens,\"gpt-5, input\"\n";
        assert_eq!(
            parse_invoice(Vendor::Openai, openai).unwrap(),
            ["2026-11-23 gpt-5, input Some(1250000000) Some(1000)"]
        );
        let in_thousands = openai.replace("1000.0,tokens", "1.234,1000_tokens");
        assert_eq!(
            parse_invoice(Vendor::Openai, &in_thousands).unwrap(),
            ["2026-11-23 gpt-5, input Some(1250000000) Some(1234)"]
        );
        let fast = "usage_date_utc,model,output_usd,total_usd,speed\n2026-11-23,Claude,1,2,fast\n";
        assert_eq!(
            parse_invoice(Vendor::Anthropic, fast).unwrap(),
            ["2026-11-23 Claude, priority Some(2000000000) None"]
        );
        let google = "Date,Service description,SKU description,Usage amount,Usage unit,Cost ($),Unrounded subtotal ($)\n\
                      2026-11-23,Gemini API,gemini 3 flash,\"1,200,000\",count,0.6,0.604\n2026-11-23,Cloud Storage,Disks,5,gibibyte,1,1\n,,,,,Tax,0.1\n";
        assert_eq!(
            parse_invoice(Vendor::Google, google).unwrap(),
            ["2026-11-23 gemini 3 flash Some(604000000) Some(1200000)"]
        );
        assert!(parse_invoice(Vendor::Google, &google.replace('$', "€")).unwrap_err().contains("not in US dollars"));
        assert!(parse_invoice(Vendor::Anthropic, google).unwrap_err().contains("of the Claude Console"));
    }

    #[test]
    fn a_cost_with_two_meanings_is_rejected_with_its_line() {
        let bill = |costs: [&str; 2]| {
            let rows = costs.map(|cost| format!("2026-11-23;{cost}\n")).concat();
            parse_invoice(Vendor::Anthropic, &format!("usage_date_utc;cost_usd\n{rows}"))
        };
        assert_eq!(bill(["0.5", "1.250"]).unwrap(), ["2026-11-23  Some(1750000000) None"]);
        for costs in [["0,5", "1.250"], ["0,5", "1,250"], ["0.5", "1,250"]] {
            let error = bill(costs).unwrap_err();
            assert!(error.contains(&format!("line 3: \"{}\" could mean 1250 or 1.250", costs[1])), "{error}");
        }
    }

    #[test]
    fn a_bill_resaved_by_a_spreadsheet_parses_the_same() {
        for text in [
            "usage_date_utc,model,usage_type,cost_usd\n2026-11-23,Claude,batch,1200.50\n",
            "Costs\r\n\r\nUSAGE_DATE_UTC;Model;usage_type;cost_usd\r\n23.11.2026;Claude;Batch;1.200,5\r\nSumme;;;1.200,5\r\n",
            "usage_date_utc\tmodel\tusage_type\tcost_usd\n11/23/2026\tClaude\tbatch\t$1,200.50\n",
            "usage_date_utc;model;usage_type;cost_usd\n2026-11-23;Claude;batch;1\u{202f}200,50 $US\n",
            "usage_date_utc;model;usage_type;cost_usd\n2026-11-23;Claude;batch;1,202E+03\n\
             2026-11-23;Claude;batch;-$1,50\n",
        ] {
            assert_eq!(
                parse_invoice(Vendor::Anthropic, text).unwrap(),
                ["2026-11-23 Claude, batch Some(1200500000000) None"],
                "{text}"
            );
        }
        assert!(
            parse_invoice(Vendor::Anthropic, "usage_date_utc,cost_usd\n11/03/2026,1\n")
                .unwrap_err()
                .contains("is ambiguous")
        );
    }
}
