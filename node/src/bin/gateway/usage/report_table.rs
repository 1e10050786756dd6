//! A report as people read it at a terminal: names, dollars, and what all of it comes to.

use super::TOTAL_COLUMNS;
use crate::failure::Failure;
use crate::output::{plain, table};
use store::identity::Amount;

/// The table of a report that is there as CSV, whose columns before `calls` say what a row is of.
pub(super) fn as_table(rows: &[u8]) -> Result<String, Failure> {
    let unreadable = |why: &dyn std::fmt::Display| Failure::Unhealthy(format!("the report cannot be read: {why}"));
    let mut reader = csv::Reader::from_reader(rows);
    let head = reader.headers().map_err(|error| unreadable(&error))?.clone();
    let place = |name: &str| {
        head.iter().position(|column| column == name).ok_or_else(|| unreadable(&format!("it has no {name}")))
    };
    // A report by one thing has its id, and beside that its name if there is one.
    let named = place("name").ok();
    let things = named.unwrap_or(place("calls")?);
    // A node of the previous release does not separate outcomes, and its `ok` includes provider errors.
    let columns = if place("provider_errors").is_ok() { &TOTAL_COLUMNS[..] } else { &TOTAL_COLUMNS[..3] };
    let numbers = columns.iter().map(|(_, field)| place(field)).collect::<Result<Vec<_>, _>>()?;
    let line = |mut of: Vec<String>, sums: &[i64]| {
        of.extend(columns.iter().zip(sums).map(|((_, field), sum)| match *field {
            "cost_nano_usd" => Amount(*sum).to_string(),
            _ => sum.to_string(),
        }));
        of
    };
    let mut lines = Vec::new();
    let mut total = vec![0_i64; numbers.len()];
    for row in reader.records() {
        let row = row.map_err(|error| unreadable(&error))?;
        let name = named.map(|place| &row[place]).filter(|name| !name.is_empty());
        let of = row.iter().take(things).map(|of| name.unwrap_or(of));
        let sums: Vec<i64> = numbers.iter().map(|place| row[*place].parse().unwrap_or(0)).collect();
        for (total, sum) in total.iter_mut().zip(&sums) {
            *total = total.saturating_add(*sum);
        }
        lines.push(line(of.map(|of| if of.is_empty() { "-".to_owned() } else { plain(of) }).collect(), &sums));
    }
    lines.push(line((0..things).map(|place| if place == 0 { "all" } else { "" }.to_owned()).collect(), &total));
    let titles: Vec<String> = head.iter().take(things).map(str::to_uppercase).collect();
    let titles: Vec<&str> = titles.iter().map(String::as_str).chain(columns.iter().map(|(title, _)| *title)).collect();
    Ok(table(&titles, lines))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn people_read_names_dollars_and_a_total() {
        let words = |rows: &str| {
            let shown = as_table(rows.as_bytes()).unwrap();
            shown.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect::<Vec<_>>()
        };
        let by_team = "team,name,calls,charged_tokens,cost_nano_usd\n0a,search,3,900,12500000000\n,,1,50,1500000\n";
        assert_eq!(
            words(by_team),
            ["TEAM CALLS TOKENS COST", "search 3 900 $12.50", "- 1 50 $0.0015", "all 4 950 $12.50"]
        );
        let by_two = "month,model,calls,charged_tokens,cost_nano_usd\n2026-12,m,0,0,-2500000000\n";
        assert_eq!(words(by_two), ["MONTH MODEL CALLS TOKENS COST", "2026-12 m 0 0 -$2.50", "all 0 0 -$2.50"]);
    }
}
