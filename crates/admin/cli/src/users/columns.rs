//! Recognizes the columns of a user or team import file, and reports the columns that are ignored.

use crate::sheet::Sheet;
use std::collections::HashSet;
use store::identity::LIMITS;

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
    List,
    Dollars,
    Count,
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
        RowKind::Team => &[("parent", ColumnType::Text)],
    };
    let common = [
        ("tag", ColumnType::Text),
        ("profile", ColumnType::Name),
        ("suspended", ColumnType::Flag),
        ("time_zone", ColumnType::Text),
        ("soft_quotas", ColumnType::List),
    ];
    let settings = [("name", ColumnType::Name)].into_iter().chain(specific.iter().copied()).chain(common);
    let budgets = LIMITS.iter().filter_map(|limit| Some((limit.usd_name()?, ColumnType::Dollars)));
    let limits = LIMITS.iter().map(|limit| (limit.name.to_owned(), ColumnType::Count));
    settings.map(|(name, content)| (name.to_owned(), content)).chain(budgets).chain(limits).collect()
}

/// Returns the supported columns of a table, and a note for each other column that contains a value.
pub(super) fn recognize(sheet: &Sheet, kind: RowKind) -> (Vec<Column>, Vec<String>) {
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
    let notes = ignored.into_iter().filter(|(index, _)| filled.contains(index)).map(|(index, name)| {
        if name.is_empty() {
            return format!("Column {} of the table is ignored because it has no name.", index + 1);
        }
        let hint = similar_field(name, &unused).map(|field| format!(" If you meant \"{field}\", rename the column."));
        format!("Column \"{name}\" is ignored because it is not a {} setting.{}", kind.noun(), hint.unwrap_or_default())
    });
    (columns, notes.collect())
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
    use admin_api::access::owners::OwnerSettings;
    use admin_api::access::users::{CreateUserRequest, Role, UserSettings};
    use admin_api::{LimitsUpdate, Patch, Row};

    #[test]
    fn every_user_setting_has_a_column() {
        let limits =
            LimitsUpdate { soft_quotas: Patch::Clear, time_zone: Patch::Clear, ..LimitsUpdate::from_fn(|_| Some(1)) };
        let owner = OwnerSettings { tag: Patch::Clear, profile: Patch::Clear, suspended: Some(true), limits };
        let settings = UserSettings { email: Patch::Clear, role: Some(Role::Auditor), team: Patch::Clear, owner };
        let request = Row::from(CreateUserRequest { name: String::new(), settings });
        let columns = supported_fields(RowKind::User);
        for field in request.fields.keys() {
            assert!(columns.iter().any(|(name, _)| name == field), "{field}");
        }
    }

    #[test]
    fn unsupported_columns_with_values_are_reported() {
        let cells = |line: &str| line.split('|').map(str::to_owned).collect::<Vec<_>>();
        let header = cells("name|budget_day_($)|remarks|monthly_budget|emial||empty");
        let (columns, notes) = recognize(&Sheet { header, rows: vec![(2, cells("a|1|b|2|c|d|"))] }, RowKind::User);
        let fields: Vec<_> = columns.iter().map(|column| (column.index, column.field.as_str())).collect();
        assert_eq!(fields, [(0, "name"), (1, "budget_day_usd")]);
        assert_eq!(notes.len(), 4, "{notes:?}");
        assert_eq!(notes[0], "Column \"remarks\" is ignored because it is not a user setting.");
        assert!(notes[1].contains("meant \"budget_usd\"") && notes[2].contains("meant \"email\""), "{notes:?}");
        assert_eq!(notes[3], "Column 6 of the table is ignored because it has no name.");
    }
}
