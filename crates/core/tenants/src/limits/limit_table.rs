//! The table of limits. All code that parses, stores, displays or updates the limits of keys, users and teams is driven
//! by this table, including the CLI.
//!
//! A new limit needs a row here, a field in [`Limits`] (quotas share one field), a column (`migrations/`), a line
//! in the admin API's `tenant_limits.rs`, and code that enforces it.

use super::Limits;
use ledger::model::QuotaWindow::{Day, Hour, Month, Total, Week};
use ledger::model::{QuotaKind, TimedKind};

/// The metadata of one configurable limit, such as `rpm`: its names in JSON, SQL and the CLI, and its help text.
#[derive(Clone, Copy, Debug)]
pub struct LimitRow {
    /// The limit's name in JSON.
    pub name: &'static str,
    /// The limit's SQL column.
    pub column: &'static str,
    field: Field,
    /// The CLI option that sets the limit.
    pub option: &'static str,
    /// The CLI help text for the limit.
    pub help: &'static str,
    /// The unit that is shown after the limit's value in CLI listings, e.g. `req/s`. Empty for limits that are not
    /// shown in listings.
    pub unit: &'static str,
}

/// Identifies the field of [`Limits`] that stores a limit's value.
#[derive(Clone, Copy, Debug)]
enum Field {
    Dedicated(fn(&mut Limits) -> &mut u64),
    Quota(QuotaKind),
}

/// The definitions of all limits, in the order used by stored records. New limits must be appended.
pub const LIMITS: [LimitRow; 29] = [
    LimitRow {
        option: "rps",
        help: "Maximum requests per second (RPS)",
        unit: "req/s",
        ..limit_row_for("rps", "rps", |limits| &mut limits.rps)
    },
    LimitRow {
        option: "rpm",
        help: "Maximum requests per minute (RPM)",
        unit: "req/min",
        ..limit_row_for("rpm", "rpm", |limits| &mut limits.rpm)
    },
    LimitRow {
        option: "burst-requests",
        help: "Number of requests that can arrive at once before the rate limit applies. Defaults to one second's \
             worth of the rate limit (at least 5 with --rpm)",
        ..limit_row_for("burst_requests", "burst_requests", |limits| &mut limits.burst_requests)
    },
    LimitRow {
        option: "tpm",
        help: "Maximum tokens per minute (TPM)",
        unit: "tokens/min",
        ..limit_row_for("tpm", "tpm", |limits| &mut limits.tpm)
    },
    LimitRow {
        option: "burst-tokens",
        help: "Number of tokens that can be used at once before the token rate limit applies. Defaults to one \
             minute's worth of the rate limit",
        ..limit_row_for("burst_tokens", "burst_tokens", |limits| &mut limits.burst_tokens)
    },
    LimitRow {
        option: "concurrency",
        help: "Maximum number of concurrent requests",
        unit: "concurrent",
        ..limit_row_for("concurrency", "max_concurrent", |limits| &mut limits.concurrency)
    },
    LimitRow {
        column: "quota_limit",
        ..quota(Day.tokens(), "tokens_per_day", ["tokens-per-day", "Daily token quota", "tokens/day"])
    },
    quota(Month.budget(), "budget_nano_usd", ["budget-usd", "Monthly budget in USD, e.g. 25 or 0.5", "per month"]),
    quota(Month.tokens(), "tokens_per_month", ["tokens-per-month", "Monthly token quota", "tokens/month"]),
    quota(
        Day.budget(),
        "budget_day_nano_usd",
        ["budget-usd-per-day", "Daily budget in USD, e.g. 25 or 0.5", "per day"],
    ),
    LimitRow {
        option: "session-budget-usd",
        help: "Budget in USD for each session, e.g. 5 or 0.5. A session is one run of an AI agent. Claude Code and \
             Codex sessions are detected automatically. Other clients must send the X-Tokligence-Session header",
        unit: "per session",
        ..limit_row_for("session_budget_nano_usd", "session_budget_nano_usd", |limits| {
            &mut limits.session_budget_nano_usd
        })
    },
    LimitRow {
        option: "session-tokens",
        help: "Maximum total tokens for each session. A session is one run of an AI agent. Claude Code and Codex \
             sessions are detected automatically. Other clients must send the X-Tokligence-Session header",
        unit: "tokens/session",
        ..limit_row_for("session_tokens", "session_tokens", |limits| &mut limits.session_tokens)
    },
    LimitRow {
        option: "session-concurrency",
        help: "Maximum number of concurrent requests in each session. A session is one run of an AI agent. Claude Code \
             and Codex sessions are detected automatically. Other clients must send the X-Tokligence-Session header",
        unit: "concurrent per session",
        ..limit_row_for("session_concurrency", "session_concurrency", |limits| &mut limits.session_concurrency)
    },
    LimitRow {
        option: "sessions-per-day",
        help: "Maximum number of new sessions (runs of an AI agent) per day. Defaults to 100. Sessions beyond this \
             number are not rejected. Instead, they are combined into one shared session with one set of limits",
        ..limit_row_for("sessions_per_day", "sessions_per_day", |limits| &mut limits.sessions_per_day)
    },
    LimitRow {
        option: "session-reserve-usd",
        help: "Amount in USD to reserve from an agent session's budget for each request whose cost cannot be \
             estimated in advance, such as a request that uses file IDs or web search",
        ..limit_row_for("session_reserve_nano_usd", "session_reserve_nano_usd", |limits| {
            &mut limits.session_reserve_nano_usd
        })
    },
    LimitRow {
        option: "input-tpm",
        help: "Maximum input tokens per minute",
        unit: "input tokens/min",
        ..limit_row_for("input_tpm", "input_tpm", |limits| &mut limits.input_tpm)
    },
    LimitRow {
        option: "output-tpm",
        help: "Maximum output tokens per minute",
        unit: "output tokens/min",
        ..limit_row_for("output_tpm", "output_tpm", |limits| &mut limits.output_tpm)
    },
    quota(Hour.tokens(), "tokens_per_hour", ["tokens-per-hour", "Hourly token quota", "tokens/hour"]),
    quota(
        Week.tokens(),
        "tokens_per_week",
        ["tokens-per-week", "Weekly token quota. Weeks start on Monday", "tokens/week"],
    ),
    quota(Total.tokens(), "tokens_total", ["tokens-total", "Lifetime token quota. It never resets", "tokens total"]),
    quota(
        Hour.budget(),
        "budget_hour_nano_usd",
        ["budget-usd-per-hour", "Hourly budget in USD, e.g. 25 or 0.5", "per hour"],
    ),
    quota(
        Week.budget(),
        "budget_week_nano_usd",
        ["budget-usd-per-week", "Weekly budget in USD, e.g. 25 or 0.5", "per week"],
    ),
    quota(
        Total.budget(),
        "budget_total_nano_usd",
        ["budget-usd-total", "Lifetime budget in USD, e.g. 25 or 0.5. It never resets", "total"],
    ),
    quota(Hour.requests(), "requests_per_hour", ["requests-per-hour", "Hourly request quota", "requests/hour"]),
    quota(Day.requests(), "requests_per_day", ["requests-per-day", "Daily request quota", "requests/day"]),
    quota(
        Week.requests(),
        "requests_per_week",
        ["requests-per-week", "Weekly request quota. Weeks start on Monday", "requests/week"],
    ),
    quota(Month.requests(), "requests_per_month", ["requests-per-month", "Monthly request quota", "requests/month"]),
    quota(
        Total.requests(),
        "requests_total",
        ["requests-total", "Lifetime request quota. It never resets", "requests total"],
    ),
    LimitRow {
        option: "session-tool-calls",
        help: "Maximum number of MCP tool calls in each session. A session is one run of an AI agent. Claude Code and \
             Codex sessions are detected automatically. Other clients must send the X-Tokligence-Session header",
        unit: "tool calls/session",
        ..limit_row_for("session_tool_calls", "session_tool_calls", |limits| &mut limits.session_tool_calls)
    },
];

/// The length of the array in which the limits of a key, user or team are stored. It has one value per limit, plus one
/// bit set that marks which quotas only warn (soft quotas).
pub const VALUE_COUNT: usize = LIMITS.len() + 1;

/// The position of the bit set of soft (warn-only) quotas in a stored array of limit values. It is in the middle of the
/// array, because newer limits were appended after it.
pub const SOFT_INDEX: usize = 10;

const fn limit_row_for(name: &'static str, column: &'static str, field: fn(&mut Limits) -> &mut u64) -> LimitRow {
    LimitRow { name, column, field: Field::Dedicated(field), option: "", help: "", unit: "" }
}

const fn quota(kind: QuotaKind, name: &'static str, [option, help, unit]: [&'static str; 3]) -> LimitRow {
    LimitRow { name, column: name, field: Field::Quota(kind), option, help, unit }
}

/// Returns the definitions of the limits that are quotas, in the order of [`QuotaKind::ALL`].
pub fn quota_rows() -> impl Iterator<Item = &'static LimitRow> {
    QuotaKind::ALL.into_iter().map(quota_row)
}

/// Returns the definition in `LIMITS` of the quota `kind`.
pub(crate) fn quota_row(kind: QuotaKind) -> &'static LimitRow {
    LIMITS.iter().find(|row| row.quota() == Some(kind)).expect("each quota is a limit")
}

impl LimitRow {
    /// Returns the kind of quota if this limit is a quota, or `None` for other limits such as rate limits.
    pub fn quota(&self) -> Option<QuotaKind> {
        if let Field::Quota(kind) = self.field { Some(kind) } else { None }
    }

    /// Returns this limit's value in `limits`. 0 means unlimited.
    pub fn get(&self, limits: &Limits) -> u64 {
        *self.value_mut(&mut limits.clone())
    }

    fn value_mut<'a>(&self, limits: &'a mut Limits) -> &'a mut u64 {
        match self.field {
            Field::Dedicated(field) => field(limits),
            Field::Quota(kind) => &mut limits.quotas[usize::from(kind.number())],
        }
    }

    /// Returns whether the limit is a monetary amount, which is stored in nano-USD.
    pub fn is_money(&self) -> bool {
        self.name.ends_with("_nano_usd")
    }

    /// Returns the name of the alternative field that takes this limit in dollars instead of nano-USD, e.g.
    /// `budget_usd` for `budget_nano_usd`. Returns `None` for limits that are not monetary.
    pub fn usd_name(&self) -> Option<String> {
        self.name.strip_suffix("_nano_usd").map(|name| format!("{name}_usd"))
    }

    /// Returns the category under which a schedule (a time-of-day rule) overrides this limit, e.g.
    /// `TimedKind::Requests` for `rpm`. Returns `None` for session limits, which are fixed when a session starts.
    pub fn timed_kind(&self) -> Option<TimedKind> {
        match self.name {
            "rps" | "rpm" | "burst_requests" => Some(TimedKind::Requests),
            "tpm" | "burst_tokens" => Some(TimedKind::Tokens),
            "concurrency" => Some(TimedKind::Concurrent),
            "input_tpm" => Some(TimedKind::InputTokens),
            "output_tpm" => Some(TimedKind::OutputTokens),
            _ => self.quota().map(TimedKind::Quota),
        }
    }

    /// Sets this limit's value in `limits`.
    pub fn set(&self, limits: &mut Limits, value: u64) {
        *self.value_mut(limits) = value;
    }
}

/// Returns the SQL columns of the limits, in the order of [`Limits::values`].
pub fn columns() -> [&'static str; VALUE_COUNT] {
    let mut columns = [""; VALUE_COUNT];
    for (index, column) in columns.iter_mut().enumerate() {
        *column = row_at(index).map_or("soft_quotas", |row| row.column);
    }
    columns
}

/// Returns the definition of the limit that is stored at `index` in the array of limit values. Returns `None` for
/// `SOFT_INDEX`, which holds the bit set of soft quotas instead of a limit.
pub(crate) fn row_at(index: usize) -> Option<&'static LimitRow> {
    match index {
        SOFT_INDEX => None,
        index if index < SOFT_INDEX => LIMITS.get(index),
        index => LIMITS.get(index - 1),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_row_has_a_distinct_field_and_stored_values_keep_their_positions() {
        let mut limits = Limits::default();
        LIMITS.iter().zip(1..).for_each(|(row, value)| row.set(&mut limits, value));
        assert!(LIMITS.iter().map(|row| row.get(&limits)).eq(1..=29));
        assert!(limits.values().into_iter().eq((1..=10).chain([0]).chain(11..=29)));
        assert_eq!(Limits::from_values(limits.values()), limits);
        assert_eq!(
            columns()[5..12],
            [
                "max_concurrent",
                "quota_limit",
                "budget_nano_usd",
                "tokens_per_month",
                "budget_day_nano_usd",
                "soft_quotas",
                "session_budget_nano_usd"
            ]
        );
    }
}
