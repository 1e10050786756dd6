//! Sorts keys, users and teams by their settings or usage, and reads their spend.
//!
//! The database does the sorting, so that only one page of IDs is transferred however long the list is.

use super::period::{Period, QUARTER_US, period_condition};
use super::rollups;
use crate::db::Database;
use crate::db::sql::{Value, dynamic_sql, name_patterns};
use crate::team_history::{TeamHistory, in_teams_sql};
use crate::team_tree::KEY_TEAM;
use crate::team_tree::with_subteams_sql;
use ledger::model::{ScopeKind, TeamId, UserId};
use std::collections::HashMap;
use std::sync::LazyLock;

/// The keys, with the columns by which a list filters and sorts them.
static KEYS: LazyLock<String> = LazyLock::new(|| {
    format!(
        "(SELECT k.id, k.name, k.user_id, k.created_at, k.expires_at, k.revoked_at, k.suspended_at, m.rps, m.rpm, \
         {KEY_TEAM} AS team_id, t.name AS team_name, coalesce(u.disabled_at, t.disabled_at) AS disabled_at \
         FROM api_keys AS k JOIN token_metadata AS m ON m.token_hash = k.key_hash \
         LEFT JOIN users AS u ON u.id = k.user_id LEFT JOIN teams AS t ON t.id = {KEY_TEAM})"
    )
});

/// The number of parameters that [`Period::bind_quarters`] binds.
const PERIOD_PARAMETERS: usize = 6;

/// A field by which a list of keys, users or teams is sorted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SortField {
    /// The name, ignoring case.
    Name,
    /// The status, in the order active, suspended, expired, revoked.
    Status,
    /// The name of the team of a key or user.
    Team,
    /// The role of a user.
    Role,
    /// The spend in [`SpendFilter::period`].
    Spend,
    /// The request rate limit. A limit per second counts as 60 times that limit per minute.
    Rpm,
    /// The time of a key's latest request.
    LastUsed,
    /// The expiration time of a key.
    Expires,
    /// The creation time.
    Created,
}

impl SortField {
    /// Returns the fields by which objects of this kind can be sorted.
    pub fn all(kind: ScopeKind) -> &'static [Self] {
        use SortField::{Created, Expires, LastUsed, Name, Role, Rpm, Spend, Status, Team};
        match kind {
            ScopeKind::Key => &[Name, Status, Team, Spend, Rpm, LastUsed, Expires, Created],
            ScopeKind::User => &[Name, Status, Team, Role, Spend, Rpm, Created],
            _ => &[Name, Status, Spend, Rpm, Created],
        }
    }

    /// Returns the field's name in the admin API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Name => "name",
            Self::Status => "status",
            Self::Team => "team",
            Self::Role => "role",
            Self::Spend => "spend",
            Self::Rpm => "rpm",
            Self::LastUsed => "last_used",
            Self::Expires => "expires",
            Self::Created => "created",
        }
    }
}

/// The usage that counts as spend.
#[derive(Clone, Debug)]
pub struct SpendFilter {
    /// The period, which must be aligned to quarter hours.
    pub period: Period,
    /// If set, only the usage in this history counts.
    pub teams: Option<TeamHistory>,
}

impl SpendFilter {
    /// Returns a query for the `spend` of each `owner`. It uses the period's parameters, and appends its other values
    /// to `values`. `condition` further restricts the usage groups.
    fn sql(&self, kind: ScopeKind, condition: &str, values: &mut Vec<Value>) -> String {
        let column = owner_column(kind);
        let mut bind_value = |value| bind(values, PERIOD_PARAMETERS, value);
        let mut parts = rollups::period_sql(self.period);
        let teams = match self.teams.as_ref().map(|teams| teams.for_totals(QUARTER_US, |_| true)) {
            None => "1 = 1".to_owned(),
            Some(history) if self.period.split_at(history.moves()).len() == 1 => {
                let teams = history.teams().filter(|team| history.contains(Some(*team), self.period.from.wall_us));
                in_teams_sql(&teams.map(|team| bind_value(team.into())).collect::<Vec<_>>())
            }
            // Only the quarter-hour totals can be divided at a move.
            Some(history) => {
                parts = format!(
                    "SELECT group_id, quarter, cost_nano_usd FROM usage_quarters \
                     WHERE quarter >= $1 - $2 AND quarter < $4 + $5 AND {}",
                    period_condition("quarter")
                );
                history.sql(("quarter", |at_us| Value::from(at_us / QUARTER_US)), bind_value)
            }
        };
        format!(
            "SELECT {column} AS owner, CAST(sum(cost_nano_usd) AS BIGINT) AS spend FROM ({parts}) AS parts \
             JOIN usage_groups ON id = group_id WHERE {teams}{condition} GROUP BY {column}"
        )
    }
}

/// The filters and the order of a list of keys, users or teams.
#[derive(Clone, Debug)]
pub struct SortedList {
    /// The type of the listed objects.
    pub kind: ScopeKind,
    /// The field to sort by. It must be one of [`SortField::all`].
    pub field: SortField,
    /// Whether the highest value comes first. Objects without a value are last in both orders.
    pub is_descending: bool,
    /// Whether revoked keys are listed.
    pub with_revoked: bool,
    /// A substring that names must contain.
    pub name_contains: String,
    /// If set, only this team and its subteams, or only their keys or users, are listed.
    pub team: Option<TeamId>,
    /// If set, only the keys of this user are listed.
    pub user: Option<UserId>,
    /// The usage by which [`SortField::Spend`] sorts.
    pub spend: SpendFilter,
    /// The time at which keys count as expired, in microseconds since the Unix epoch.
    pub now_us: u64,
}

impl SortedList {
    /// Returns the number of objects in the list.
    pub async fn count(&self, database: &Database) -> Result<u64, sqlx::Error> {
        let mut values = Vec::new();
        let text = format!("SELECT count(*) AS n FROM {} AS o {}", self.source(), self.conditions(0, &mut values));
        database.fetch_optional(dynamic_sql(text).bind_all(values)).await?.map_or(Ok(0), |row| row.unsigned("n"))
    }

    /// Returns the IDs of at most `limit` objects, after skipping `offset` objects.
    pub async fn ids(&self, database: &Database, offset: u64, limit: u64) -> Result<Vec<[u8; 16]>, sqlx::Error> {
        let is_by_spend = self.field == SortField::Spend;
        let skipped = if is_by_spend { PERIOD_PARAMETERS } else { 0 };
        let mut values = Vec::new();
        let join = is_by_spend.then(|| format!("LEFT JOIN ({}) AS s ON s.owner = o.id", self.spend_sql(&mut values)));
        let text = format!(
            "SELECT o.id FROM {} AS o {} {} ORDER BY {} {} NULLS LAST, o.name, o.id LIMIT {} OFFSET {}",
            self.source(),
            join.unwrap_or_default(),
            self.conditions(skipped, &mut values),
            self.sort_value(&mut values),
            if self.is_descending { "DESC" } else { "ASC" },
            bind(&mut values, skipped, limit.into()),
            bind(&mut values, skipped, offset.into()),
        );
        let query = if is_by_spend { self.spend.period.bind_quarters(dynamic_sql(text)) } else { dynamic_sql(text) };
        database.fetch_all(query.bind_all(values)).await?.iter().map(|row| row.bytes("id")).collect()
    }

    /// Returns a query for the `spend` of each `owner`. A team is sorted by the spend of its current subteams too.
    fn spend_sql(&self, values: &mut Vec<Value>) -> String {
        let own = self.spend.sql(self.kind, "", values);
        if self.kind != ScopeKind::Team {
            return own;
        }
        format!(
            "SELECT r.top AS owner, sum(spend) AS spend FROM ({own}) AS own JOIN (SELECT id AS member, id AS top FROM teams \
             UNION ALL SELECT team_id, ancestor_id FROM team_ancestors WHERE ended_at IS NULL) AS r ON r.member = own.owner \
             GROUP BY r.top"
        )
    }

    fn source(&self) -> &'static str {
        match self.kind {
            ScopeKind::Key => &KEYS,
            ScopeKind::User => {
                "(SELECT u.*, rps, rpm, (SELECT name FROM teams WHERE id = u.team_id) AS team_name FROM users AS u \
                 LEFT JOIN tenant_limits ON scope_kind = 'user' AND scope_id = u.id)"
            }
            _ => {
                "(SELECT t.*, rps, rpm, t.id AS team_id FROM teams AS t \
                 LEFT JOIN tenant_limits ON scope_kind = 'team' AND scope_id = t.id)"
            }
        }
    }

    fn conditions(&self, skipped: usize, values: &mut Vec<Value>) -> String {
        let mut text = String::from(match self.kind {
            ScopeKind::Key if self.with_revoked => "WHERE 1 = 1",
            ScopeKind::Key => "WHERE o.revoked_at IS NULL",
            _ => "WHERE o.disabled_at IS NULL",
        });
        if !self.name_contains.is_empty() {
            let [lower, exact] = name_patterns(&self.name_contains).map(|pattern| bind(values, skipped, pattern));
            text += &format!(" AND (lower(o.name) LIKE {lower} ESCAPE '!' OR o.name LIKE {exact} ESCAPE '!')");
        }
        let teams = self.team.map(|team| with_subteams_sql(&bind(values, skipped, team.into())));
        text.extend(teams.map(|teams| format!(" AND o.team_id IN ({teams})")));
        text.extend(self.user.map(|user| format!(" AND o.user_id = {}", bind(values, skipped, user.into()))));
        text
    }

    fn sort_value(&self, values: &mut Vec<Value>) -> String {
        let text = match self.field {
            SortField::Status if self.kind == ScopeKind::Key => {
                return format!(
                    "CASE WHEN coalesce(o.revoked_at, o.disabled_at) IS NOT NULL THEN 3 WHEN o.expires_at <= {} \
                     THEN 2 WHEN o.suspended_at IS NOT NULL THEN 1 ELSE 0 END",
                    bind(values, 0, self.now_us.into())
                );
            }
            SortField::Status => "CASE WHEN o.suspended_at IS NULL THEN 0 ELSE 1 END",
            SortField::Name => "lower(o.name)",
            SortField::Team => "lower(o.team_name)",
            SortField::Role => "o.role",
            SortField::Spend => "coalesce(s.spend, 0)",
            SortField::Rpm => "CASE WHEN o.rpm > 0 THEN o.rpm WHEN o.rps > 0 THEN o.rps * 60 END",
            SortField::LastUsed => {
                "(SELECT max(last_quarter) FROM usage_groups WHERE key_id = o.id AND last_quarter > 0 \
                 AND model NOT LIKE '% (correction of %')"
            }
            SortField::Expires => "o.expires_at",
            SortField::Created => "o.created_at",
        };
        text.to_owned()
    }
}

/// Returns the spend of these keys, users or teams in nano-USD. Those without usage are omitted.
pub async fn spend_by_id(
    database: &Database,
    kind: ScopeKind,
    ids: &[[u8; 16]],
    filter: &SpendFilter,
) -> Result<HashMap<[u8; 16], i64>, sqlx::Error> {
    let mut values = Vec::new();
    // Padding the list limits the number of distinct prepared statements.
    let padded = ids.iter().cycle().take(ids.len().next_power_of_two());
    let list: Vec<String> = padded.map(|id| bind(&mut values, PERIOD_PARAMETERS, (*id).into())).collect();
    if list.is_empty() {
        return Ok(HashMap::new());
    }
    let text = filter.sql(kind, &format!(" AND {} IN ({})", owner_column(kind), list.join(", ")), &mut values);
    let rows = database.fetch_all(filter.period.bind_quarters(dynamic_sql(text)).bind_all(values)).await?;
    rows.iter().map(|row| Ok((row.bytes("owner")?, row.signed("spend")?))).collect()
}

fn owner_column(kind: ScopeKind) -> &'static str {
    match kind {
        ScopeKind::Key => "key_id",
        ScopeKind::User => "user_id",
        _ => "team_id",
    }
}

/// Appends `value` to `values` and returns its placeholder. `skipped` parameters are bound before `values`.
fn bind(values: &mut Vec<Value>, skipped: usize, value: Value) -> String {
    values.push(value);
    format!("${}", skipped + values.len())
}
