//! Formats the effective rules that `key show`, `user show` and `team show` print.

use super::describe::limits_cell;
use super::output::{pairs, table, text_cell};
use admin_api::access::effective::EffectiveRules;

pub(super) fn render(effective: &EffectiveRules) -> String {
    let list =
        |values: &[String]| text_cell(if values.is_empty() { "none".to_owned() } else { values.join(", ") }.as_str());
    let status =
        effective.reason.as_ref().map_or("yes".to_owned(), |reason| format!("no. {}", text_cell(reason.as_str())));
    let summary = [
        ("can make requests", status),
        ("usable models", list(&effective.models)),
        ("usable regions", effective.regions.as_deref().map_or("any".to_owned(), list)),
    ];
    let rules = effective.rules.iter();
    let rules = rules.map(|rule| [text_cell(rule.rule.as_str()), text_cell(rule.source.as_str()), list(&rule.values)]);
    let limits = effective.limits.iter();
    let limits =
        limits.map(|level| ["limits".to_owned(), text_cell(level.source.as_str()), limits_cell(&level.limits)]);
    format!("{}\n\n{}", pairs(summary), table(&["RULE", "SET BY", "VALUE"], rules.chain(limits)))
}
