//! The table of limits: what reads, stores, shows and changes the limits of keys, users and teams goes by its rows, the command line
//! included. A new limit is a row here with its field in [`Limits`], which quotas share, a column (`migrations/`), and the place that enforces it.

use super::limits::Limits;
use ledger::model::QuotaWindow::{Day, Hour, Month, Total, Week};
use ledger::model::{QuotaKind, TimedKind};

/// One limit.
#[derive(Clone, Copy, Debug)]
pub struct LimitRow {
    /// Its name in JSON.
    pub name: &'static str,
    /// Its column in SQL.
    pub(super) column: &'static str,
    field: Field,
    /// The option of the command line that sets it.
    pub option: &'static str,
    /// What it limits, as the command line explains it.
    pub help: &'static str,
    /// What stands behind its value in a list; nothing where lists leave it out.
    pub unit: &'static str,
}

/// Where its value stands in [`Limits`].
#[derive(Clone, Copy, Debug)]
enum Field {
    Own(fn(&mut Limits) -> &mut u64),
    Quota(QuotaKind),
}

/// All limits, in the order in which stored records have them: a new one goes to the end.
pub const LIMITS: [LimitRow; 28] = [
    LimitRow {
        option: "rps",
        help: "Requests each second",
        unit: "req/s",
        ..row("rps", "rps", |limits| &mut limits.rps)
    },
    LimitRow {
        option: "rpm",
        help: "Requests each minute",
        unit: "req/min",
        ..row("rpm", "rpm", |limits| &mut limits.rpm)
    },
    LimitRow {
        option: "burst-requests",
        help: "Requests that may come at once",
        ..row("burst_requests", "burst_requests", |limits| &mut limits.burst_requests)
    },
    LimitRow {
        option: "tpm",
        help: "Tokens each minute",
        unit: "tokens/min",
        ..row("tpm", "tpm", |limits| &mut limits.tpm)
    },
    LimitRow {
        option: "burst-tokens",
        help: "Tokens that may come at once",
        ..row("burst_tokens", "burst_tokens", |limits| &mut limits.burst_tokens)
    },
    LimitRow {
        option: "concurrency",
        help: "Requests in flight",
        unit: "at once",
        ..row("concurrency", "max_concurrent", |limits| &mut limits.concurrency)
    },
    LimitRow {
        column: "quota_limit",
        ..quota(Day.tokens(), "tokens_per_day", ["tokens-per-day", "Tokens each day", "tokens/day"])
    },
    quota(Month.money(), "budget_nano_usd", ["budget-usd", "US dollars each month, as 25 or 0.5", "a month"]),
    quota(Month.tokens(), "tokens_per_month", ["tokens-per-month", "Tokens each month", "tokens/month"]),
    quota(Day.money(), "budget_day_nano_usd", ["budget-usd-per-day", "US dollars each day, as 25 or 0.5", "a day"]),
    LimitRow {
        option: "session-budget-usd",
        help: "US dollars for each session, one run of an agent, as 5 or 0.5",
        unit: "a session",
        ..row("session_budget_nano_usd", "session_budget_nano_usd", |limits| &mut limits.session_budget_nano_usd)
    },
    LimitRow {
        option: "session-tokens",
        help: "Tokens for each session",
        unit: "tokens/session",
        ..row("session_tokens", "session_tokens", |limits| &mut limits.session_tokens)
    },
    LimitRow {
        option: "session-concurrency",
        help: "Requests in flight of one session",
        unit: "at once in a session",
        ..row("session_concurrency", "session_concurrency", |limits| &mut limits.session_concurrency)
    },
    LimitRow {
        option: "sessions-per-day",
        help: "Sessions that may begin in a day, 100 if not set; further ones share one",
        ..row("sessions_per_day", "sessions_per_day", |limits| &mut limits.sessions_per_day)
    },
    LimitRow {
        option: "session-reserve-usd",
        help: "US dollars that a request with hosted tools or files by id sets aside for them, in sessions with a budget",
        ..row("session_reserve_nano_usd", "session_reserve_nano_usd", |limits| &mut limits.session_reserve_nano_usd)
    },
    LimitRow {
        option: "input-tpm",
        help: "Tokens of prompts each minute",
        unit: "prompt tokens/min",
        ..row("input_tpm", "input_tpm", |limits| &mut limits.input_tpm)
    },
    LimitRow {
        option: "output-tpm",
        help: "Tokens of answers each minute",
        unit: "answer tokens/min",
        ..row("output_tpm", "output_tpm", |limits| &mut limits.output_tpm)
    },
    quota(Hour.tokens(), "tokens_per_hour", ["tokens-per-hour", "Tokens each hour", "tokens/hour"]),
    quota(Week.tokens(), "tokens_per_week", ["tokens-per-week", "Tokens each week, from Monday on", "tokens/week"]),
    quota(Total.tokens(), "tokens_total", ["tokens-total", "Tokens in all", "tokens in all"]),
    quota(
        Hour.money(),
        "budget_hour_nano_usd",
        ["budget-usd-per-hour", "US dollars each hour, as 25 or 0.5", "an hour"],
    ),
    quota(
        Week.money(),
        "budget_week_nano_usd",
        ["budget-usd-per-week", "US dollars each week, as 25 or 0.5", "a week"],
    ),
    quota(Total.money(), "budget_total_nano_usd", ["budget-usd-total", "US dollars in all, as 25 or 0.5", "in all"]),
    quota(Hour.requests(), "requests_per_hour", ["requests-per-hour", "Requests each hour", "requests/hour"]),
    quota(Day.requests(), "requests_per_day", ["requests-per-day", "Requests each day", "requests/day"]),
    quota(
        Week.requests(),
        "requests_per_week",
        ["requests-per-week", "Requests each week, from Monday on", "requests/week"],
    ),
    quota(Month.requests(), "requests_per_month", ["requests-per-month", "Requests each month", "requests/month"]),
    quota(Total.requests(), "requests_total", ["requests-total", "Requests in all", "requests in all"]),
];

/// Values of a stored record: those of the table, and the bits of the quotas that only warn.
pub(super) const VALUES: usize = LIMITS.len() + 1;

/// The place of those bits among the values: behind the limits of the first build that had them.
pub(super) const SOFT_AT: usize = 10;

const fn row(name: &'static str, column: &'static str, field: fn(&mut Limits) -> &mut u64) -> LimitRow {
    LimitRow { name, column, field: Field::Own(field), option: "", help: "", unit: "" }
}

const fn quota(kind: QuotaKind, name: &'static str, [option, help, unit]: [&'static str; 3]) -> LimitRow {
    LimitRow { name, column: name, field: Field::Quota(kind), option, help, unit }
}

/// The rows that set quotas, in the order of [`QuotaKind::ALL`].
pub fn quota_rows() -> impl Iterator<Item = &'static LimitRow> {
    QuotaKind::ALL.into_iter().map(row_of)
}

/// The row that sets a quota.
pub(super) fn row_of(kind: QuotaKind) -> &'static LimitRow {
    LIMITS.iter().find(|row| row.quota() == Some(kind)).expect("each quota is a limit")
}

impl LimitRow {
    /// The quota that it sets, if it sets one.
    pub fn quota(&self) -> Option<QuotaKind> {
        if let Field::Quota(kind) = self.field { Some(kind) } else { None }
    }

    /// What this limit allows; 0 is no limit.
    pub fn of(&self, limits: &Limits) -> u64 {
        *self.value(&mut limits.clone())
    }

    fn value<'a>(&self, limits: &'a mut Limits) -> &'a mut u64 {
        match self.field {
            Field::Own(field) => field(limits),
            Field::Quota(kind) => &mut limits.quotas[usize::from(kind.number())],
        }
    }

    /// Whether it counts money, in billionths of a US dollar.
    pub fn is_money(&self) -> bool {
        self.name.ends_with("_nano_usd")
    }

    /// The name under which it is taken in dollars, where it counts money.
    pub fn in_dollars(&self) -> Option<String> {
        self.name.strip_suffix("_nano_usd").map(|name| format!("{name}_usd"))
    }

    /// The value that rules by time set with it; none of what holds for a session from its beginning.
    pub fn by_time(&self) -> Option<TimedKind> {
        match self.name {
            "rps" | "rpm" | "burst_requests" => Some(TimedKind::Requests),
            "tpm" | "burst_tokens" => Some(TimedKind::Tokens),
            "concurrency" => Some(TimedKind::Concurrent),
            "input_tpm" => Some(TimedKind::InputTokens),
            "output_tpm" => Some(TimedKind::OutputTokens),
            _ => self.quota().map(TimedKind::Quota),
        }
    }

    /// Sets what it allows.
    pub(super) fn set(&self, limits: &mut Limits, value: u64) {
        *self.value(limits) = value;
    }
}

/// The columns of limits, in the order of [`Limits::values`].
pub(super) fn columns() -> [&'static str; VALUES] {
    let mut columns = [""; VALUES];
    for (place, column) in columns.iter_mut().enumerate() {
        *column = row_at(place).map_or("soft_quotas", |row| row.column);
    }
    columns
}

/// The row whose value stands there in a stored record; none where the bits do.
pub(super) fn row_at(place: usize) -> Option<&'static LimitRow> {
    match place {
        SOFT_AT => None,
        place if place < SOFT_AT => LIMITS.get(place),
        place => LIMITS.get(place - 1),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_row_has_a_field_of_its_own_and_stored_values_keep_their_places() {
        let mut limits = Limits::default();
        LIMITS.iter().zip(1..).for_each(|(row, value)| row.set(&mut limits, value));
        assert!(LIMITS.iter().map(|row| row.of(&limits)).eq(1..=28));
        assert!(limits.values().into_iter().eq((1..=10).chain([0]).chain(11..=28)));
        assert_eq!(Limits::of_values(limits.values()), limits);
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
