//! Recognizes the columns of a user or team import file, and rejects or reports the other columns.

use crate::failure::Failure;
use crate::output::sanitize;
use crate::sheet::Sheet;
use std::collections::HashSet;
use store::identity::LIMITS;

/// The words that mark a column as a limit or restriction, each with the setting that it suggests. The first match
/// applies. The setting is empty if no column has that purpose.
const RESTRICTIONS: [(&str, &str); 14] = [
    ("tpm", "tpm"),
    ("rps qps", "rps"),
    ("rpm rate ratelimit", "rpm"),
    ("concurrency concurrent parallel", "concurrency"),
    ("token", "tokens_per_month"),
    ("requests calls", "requests_per_month"),
    ("quota", "tokens_per_month"),
    ("model llm", "member_models"),
    ("region residency eu", "regions"),
    ("ip cidr", "allowed_ips"),
    ("priority", "member_priority"),
    ("suspend disabled enabled active status blocked locked", "suspended"),
    ("budget limit spend usd eur dollar allowance credit cap max maximum monthly weekly daily", "budget_usd"),
    ("expir until end valid ttl scope tier allow deny denied restrict permission access only guardrail pii", ""),
];

/// The type of object that each row of a file describes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum RowKind {
    #[default]
    User,
    Team,
}

impl RowKind {
    pub(super) fn noun(self) -> &'static str {
        match self {
            Self::User => "user",
            Self::Team => "team",
        }
    }
}

/// The type of the values in a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ColumnType {
    /// The name of a user, team or profile.
    Name,
    Email,
    /// Optional text, which `none` removes.
    Text,
    Role,
    Flag,
    /// The names of quotas and budgets.
    Quotas,
    /// The allowed values. `any` lifts the restriction.
    Allowlist,
    Priority,
    Dollars,
    /// A limit, which cannot be 0.
    Count,
    /// A number that can be 0.
    Number,
}

/// A supported column of a user import file.
#[derive(Debug)]
pub(super) struct Column {
    /// The column's position in the table, starting at 0.
    pub(super) index: usize,
    /// The name of the admin API field that the column sets.
    pub(super) field: String,
    pub(super) content: ColumnType,
}

/// Returns the name and type of each admin API field of a user or team.
fn supported_fields(kind: RowKind) -> Vec<(String, ColumnType)> {
    let specific: &[(&str, ColumnType)] = match kind {
        RowKind::User => &[("email", ColumnType::Email), ("role", ColumnType::Role), ("team", ColumnType::Name)],
        RowKind::Team => &[
            ("parent", ColumnType::Text),
            ("member_profile", ColumnType::Name),
            ("member_models", ColumnType::Allowlist),
            ("member_priority", ColumnType::Priority),
            ("member_keys", ColumnType::Number),
            ("regions", ColumnType::Allowlist),
            ("allowed_ips", ColumnType::Allowlist),
        ],
    };
    let common = [
        ("tag", ColumnType::Text),
        ("profile", ColumnType::Name),
        ("suspended", ColumnType::Flag),
        ("time_zone", ColumnType::Text),
        ("soft_quotas", ColumnType::Quotas),
    ];
    let settings = [("name", ColumnType::Name)].into_iter().chain(specific.iter().copied()).chain(common);
    let budgets = LIMITS.iter().filter_map(|limit| Some((limit.usd_name()?, ColumnType::Dollars)));
    let limits = LIMITS.iter().map(|limit| (limit.name.to_owned(), ColumnType::Count));
    settings.map(|(name, content)| (name.to_owned(), content)).chain(budgets).chain(limits).collect()
}

/// Returns the supported columns of a table, and a note for each other column that contains a value. Fails if
/// such a column looks like a limit or restriction.
pub(super) fn recognize(sheet: &Sheet, kind: RowKind) -> Result<(Vec<Column>, Vec<String>), Failure> {
    let mut unused = supported_fields(kind);
    let mut columns = Vec::new();
    let mut ignored: Vec<(usize, &String)> = sheet.header.iter().enumerate().collect();
    // A column with the exact name of a field takes precedence over one with a different spelling.
    for spell in [str::to_owned as fn(&str) -> String, respell] {
        ignored.retain(|&(index, name)| {
            let name = spell(name);
            let Some(at) = unused.iter().position(|(field, _)| *field == name) else { return true };
            let (field, content) = unused.remove(at);
            columns.push(Column { index, field, content });
            false
        });
    }
    let cells = sheet.rows.iter().flat_map(|(_, row)| row.iter().enumerate());
    let filled: HashSet<usize> = cells.filter(|(_, cell)| !cell.is_empty()).map(|(index, _)| index).collect();
    ignored.retain(|(index, _)| filled.contains(index));
    let rejections: Vec<_> = ignored.iter().filter_map(|(_, name)| describe_restriction(name, kind)).collect();
    if !rejections.is_empty() {
        return Err(Failure::rejected(rejections.join("\n") + "\nNothing was changed."));
    }
    let notes = ignored.into_iter().map(|(index, name)| {
        if name.is_empty() {
            return format!("Column {} of the table is ignored because it has no name.", index + 1);
        }
        let hint = similar_field(name, &unused).map(|field| format!(" If you meant \"{field}\", rename the column."));
        format!("Column \"{name}\" is ignored because it is not a {} setting.{}", kind.noun(), hint.unwrap_or_default())
    });
    Ok((columns, notes.collect()))
}

/// Returns the error for the unsupported column `name`, if it looks like a limit or restriction.
fn describe_restriction(name: &str, kind: RowKind) -> Option<String> {
    let has = |kind, field: &str| supported_fields(kind).iter().any(|(name, _)| name == field);
    let advice = match intended_restriction(&respell(name), kind)? {
        field if field == "suspended" => {
            "Use a column named \"suspended\", with `yes` to block access. Invert values that mean \"active\"."
                .to_owned()
        }
        field if has(kind, &field) => format!("Put its values in a column named \"{field}\"."),
        field if has(RowKind::Team, &field) => {
            format!("Put its values in the column \"{field}\" of `gateway team sync`.")
        }
        _ => "Set it with `gateway key update` or `gateway team update`, and delete the column.".to_owned(),
    };
    let noun = kind.noun();
    Some(sanitize(&format!(
        "Column \"{name}\" looks like a limit or restriction, but is not a {noun} setting. {advice}"
    )))
}

/// Returns the field for the limit or restriction that the column `name` resembles.
fn intended_restriction(name: &str, kind: RowKind) -> Option<String> {
    let is_typo = |word: &str, of: &str| word.get(..1) == of.get(..1) && strsim::osa_distance(word, of) <= 1;
    let name = name.replace("tokens_per_min", "tpm_").replace("requests_per_min", "rpm_").replace("daily", "daily_day");
    let fields = [kind, RowKind::Team].into_iter().flat_map(supported_fields).map(|(field, _)| field);
    let fields: Vec<_> = fields.filter(|field| !["name", "email", "tag"].contains(&field.as_str())).collect();
    let stem = name.trim_end_matches("_name").trim_end_matches("_id").trim_end_matches("_team");
    let is_close = |field: &&String| is_typo(stem, field.trim_end_matches("_usd"));
    if let Some(field) = fields.iter().filter(is_close).min_by_key(|field| strsim::osa_distance(stem, field)) {
        return Some(field.clone());
    }
    // A short marker is part of too many other words, e.g. `ip` of `zip`.
    let has_marker = |marker: &str| {
        let is_marker =
            |word: &str| if marker.len() < 5 { word == marker } else { word.contains(marker) || is_typo(word, marker) };
        name.split('_').any(|word| is_marker(word) || is_marker(word.trim_end_matches('s')))
    };
    let (_, default) = RESTRICTIONS.into_iter().find(|(markers, _)| markers.split(' ').any(has_marker))?;
    let period = ["hour", "day", "week", "total"].into_iter().find(|period| name.contains(period));
    let for_period = period.zip(default.split_once('_')).and_then(|(period, (subject, _))| {
        fields.iter().find(|field| field.starts_with(subject) && field.contains(period))
    });
    Some(for_period.map_or(default, String::as_str).to_owned())
}

/// Converts headings such as `Budget ($)` and option names such as `budget-usd` to the spelling of a field.
fn respell(name: &str) -> String {
    let name = name.replace('$', "_usd");
    name.split(|sign: char| !sign.is_alphanumeric()).filter(|word| !word.is_empty()).collect::<Vec<_>>().join("_")
}

/// Returns the field that the column `name` was probably meant to set.
fn similar_field<'a>(name: &str, fields: &'a [(String, ColumnType)]) -> Option<&'a str> {
    let fields = || fields.iter().map(|(field, _)| field.as_str());
    let name = respell(name);
    let shares_word = |field: &&str| name.split('_').any(|word| field.split('_').next() == Some(word));
    let has_same_start = |field: &&str| field.get(..2) == name.get(..2);
    gateway_config::nearest(&name, fields().filter(has_same_start)).or_else(|| fields().find(shares_word))
}

#[cfg(test)]
mod tests {
    use super::*;
    use admin_api::access::sync::{SyncTeam, SyncUser};
    use admin_shared::validation::request_schema;

    fn read(kind: RowKind, header: &str, row: &str) -> Result<(Vec<Column>, Vec<String>), String> {
        let cells = |line: &str| line.split('|').map(str::to_owned).collect::<Vec<_>>();
        recognize(&Sheet { header: cells(header), rows: vec![(2, cells(row))] }, kind)
            .map_err(|error| error.to_string())
    }

    #[test]
    fn every_setting_has_a_column() {
        for (kind, schema) in
            [(RowKind::User, request_schema::<SyncUser>()), (RowKind::Team, request_schema::<SyncTeam>())]
        {
            let columns = supported_fields(kind);
            for field in schema["properties"].as_object().unwrap().keys().filter(|field| *field != "id") {
                assert!(columns.iter().any(|(name, _)| name == field), "{field}");
            }
        }
    }

    #[test]
    fn unsupported_columns_with_values_are_reported() {
        let (columns, notes) = read(RowKind::User, "name|budget_day_($)|remarks|emial||quota", "a|1|b|c|d|").unwrap();
        let fields: Vec<_> = columns.iter().map(|column| (column.index, column.field.as_str())).collect();
        assert_eq!(fields, [(0, "name"), (1, "budget_day_usd")]);
        assert_eq!(notes.len(), 3, "{notes:?}");
        assert_eq!(notes[0], "Column \"remarks\" is ignored because it is not a user setting.");
        assert!(notes[1].contains("meant \"email\""), "{notes:?}");
        assert_eq!(notes[2], "Column 5 of the table is ignored because it has no name.");
    }

    #[test]
    fn a_column_that_resembles_a_restriction_is_rejected_with_the_name_to_use() {
        for (expected, names) in [
            ("named \"budget_usd\"", "budget monthly_limit max_budget budgte monatsbudget amount_($) budget_($)"),
            ("named \"budget_day_usd\"", "daily_budget limit_per_day"),
            ("named \"session_budget_usd\"", "session_budget"),
            ("named \"tokens_per_month\"", "quota token_limit"),
            ("named \"requests_per_week\"", "weekly_requests"),
            ("named \"rpm\"", "rmp rpm_limit rate_limit requests_per_minute"),
            ("named \"member_models\"", "models allowed_models"),
            ("named \"regions\"", "region data_residency eu_only"),
            ("named \"allowed_ips\"", "ips ip_range"),
            ("named \"parent\"", "parent_team"),
            ("Invert values", "active enabled status"),
            ("`gateway key update`", "expires expiry_date valid_until scopes pii"),
        ] {
            for name in names.split(' ') {
                let error = read(RowKind::Team, &format!("name|budget_usd|{name}"), "a|1|1").unwrap_err();
                assert!(error.contains(expected), "{error}");
            }
        }
        assert!(read(RowKind::User, "name|regions", "a|eu").unwrap_err().contains("`gateway team sync`"));
        assert!(read(RowKind::User, "name|team_name", "a|b").unwrap_err().contains("named \"team\""));
    }

    #[test]
    fn harmless_columns_only_cause_a_note() {
        let names =
            "phone zip cost_center department manager first_name title room project notes id start_date team_lead";
        for (kind, name) in names.split(' ').flat_map(|name| [(RowKind::User, name), (RowKind::Team, name)]) {
            assert_eq!(read(kind, &format!("name|{name}"), "a|1").unwrap().1.len(), 1, "{name}");
        }
    }
}
