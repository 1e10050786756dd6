//! Formats a usage report for a terminal, with names, dollar amounts and totals.

use super::TOTAL_COLUMNS;
use crate::failure::Failure;
use crate::output::{sanitize, table};
use base::format::{count, signed_money};

/// Converts a CSV usage report to a terminal table with a totals row. All CSV columns to the left of the `calls` column
/// are treated as the report's groupings, e.g. team or month.
pub(super) fn as_table(rows: &[u8]) -> Result<String, Failure> {
    let unreadable = |cause: &dyn std::fmt::Display| {
        Failure::Unhealthy(format!("Cannot parse the report that the gateway returned: {cause}."))
    };
    let mut reader = csv::Reader::from_reader(rows);
    let head = reader.headers().map_err(|error| unreadable(&error))?.clone();
    let place = |name: &str| {
        head.iter()
            .position(|column| column == name)
            .ok_or_else(|| unreadable(&format!("the column `{name}` is missing")))
    };
    // A report with one grouping has an ID column, followed by a name column if the group has names.
    let named = place("name").ok();
    let group_columns = named.unwrap_or(place("calls")?);
    let numbers = TOTAL_COLUMNS.iter().map(|(_, field)| place(field)).collect::<Result<Vec<_>, _>>()?;
    let line = |mut of: Vec<String>, sums: &[i64]| {
        of.extend(TOTAL_COLUMNS.iter().zip(sums).map(|((_, field), sum)| match *field {
            "cost_nano_usd" => signed_money(*sum),
            _ => u64::try_from(*sum).map_or_else(|_| sum.to_string(), count),
        }));
        of
    };
    let mut lines = Vec::new();
    let mut total = vec![0_i64; numbers.len()];
    for row in reader.records() {
        let row = row.map_err(|error| unreadable(&error))?;
        let name = named.map(|place| &row[place]).filter(|name| !name.is_empty());
        let of = row.iter().take(group_columns).map(|of| name.unwrap_or(of));
        let sums: Vec<i64> = numbers.iter().map(|place| row[*place].parse().unwrap_or(0)).collect();
        for (total, sum) in total.iter_mut().zip(&sums) {
            *total = total.saturating_add(*sum);
        }
        lines.push(line(of.map(|of| if of.is_empty() { "-".to_owned() } else { sanitize(of) }).collect(), &sums));
    }
    lines
        .push(line((0..group_columns).map(|place| if place == 0 { "Total" } else { "" }.to_owned()).collect(), &total));
    let titles: Vec<String> = head.iter().take(group_columns).map(str::to_uppercase).collect();
    let titles: Vec<&str> =
        titles.iter().map(String::as_str).chain(TOTAL_COLUMNS.iter().map(|(title, _)| *title)).collect();
    Ok(table(&titles, lines))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_report_shows_names_dollars_and_a_total() {
        let words = |rows: &str| {
            let shown = as_table(rows.as_bytes()).unwrap();
            shown.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect::<Vec<_>>()
        };
        let totals = "calls,charged_tokens,cost_nano_usd,ok,provider_errors,interrupted,rejected,unreachable";
        let titles = "REQUESTS TOKENS COST SUCCEEDED UPSTREAM ERRORS INTERRUPTED REJECTED UNREACHABLE";
        assert_eq!(
            words(&format!("team,name,{totals}\n0a,search,3,900,12500000000,2,1,0,0,0\n,,1,50,1500000,1,0,0,0,0\n")),
            [
                &*format!("TEAM {titles}"),
                "search 3 900 $12.50 2 1 0 0 0",
                "- 1 50 $0.0015 1 0 0 0 0",
                "Total 4 950 $12.50 3 1 0 0 0"
            ]
        );
        assert_eq!(
            words(&format!("month,model,{totals}\n2026-12,m,0,0,-2500000000,0,0,0,0,0\n")),
            [&*format!("MONTH MODEL {titles}"), "2026-12 m 0 0 -$2.50 0 0 0 0 0", "Total 0 0 -$2.50 0 0 0 0 0"]
        );
    }
}
