//! Writes what all built-in rules find in a JSON list of texts on standard input, for `tests/firewall/documents.py`. Its argument says how often
//! they are looked at, so that the time of one look can be told from that of the start.

use firewall::builtin;
use firewall::rules::{For, Mode, Rule, RuleSet, Whose};
use firewall::scan::{Found, Scanner, Way};
use serde_json::{Value, json};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let rounds: u32 = std::env::args().nth(1).map_or(Ok(1), |rounds| rounds.parse())?;
    let texts: Vec<String> = serde_json::from_reader(std::io::stdin().lock())?;
    let rule = Rule { modes: [(For::Cluster, Mode::Redact)].into(), ..Rule::default() };
    let rules = builtin::names().map(|name| (name.to_owned(), rule.clone())).collect();
    let scanner = Scanner::new(&RuleSet { rules, ..RuleSet::default() })?;
    let modes = scanner.modes(Whose::default(), Way::Request);
    let mut found = Vec::new();
    for round in 0..rounds {
        // As the value of another member a text is new to the scanner.
        let member = round.to_string();
        found = texts.iter().map(|text| scanner.find(&modes, text, &member)).collect();
    }
    let shown = texts.iter().zip(found).map(|(text, found): (_, Vec<Found>)| {
        let place = |at: usize| text[..at].chars().count();
        let shown = |one: &Found| json!({ "rule": **scanner.name(one.rule), "start": place(one.at.start), "end": place(one.at.end) });
        found.iter().map(shown).collect::<Value>()
    });
    Ok(serde_json::to_writer(std::io::stdout().lock(), &shown.collect::<Value>())?)
}
