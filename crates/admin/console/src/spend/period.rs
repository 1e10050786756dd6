//! The period of the Usage & spend page, in the gateway's time zone. It is stored in the query parameter `range`,
//! `month`, or `from` with `to` or `through`.

use crate::ui::icon;
use crate::view::View;
use icondata_lu::LuCalendar;
use jiff::civil::{Date, DateTime};
use jiff::tz::TimeZone;
use jiff::{Timestamp, ToSpan, Zoned};
use maud::{Markup, Render, html};

const PRESETS: [(&str, &str); 4] =
    [("month", "This month"), ("last-month", "Last month"), ("12m", "12 months"), ("all", "All time")];
/// The query parameters that a new period replaces.
const PARAMS: [&str; 6] = ["range", "month", "from", "to", "through", "page"];
/// The share of a month after which its spend is extrapolated. Budget alerts start at the same time.
const FORECAST_SHARE_MIN: f64 = 0.1;

/// It renders as the period picker.
#[derive(Debug)]
pub(super) struct Period<'a> {
    view: &'a View,
    now: Zoned,
    pub(super) today: Date,
    /// The start, or `None` to start with the first request.
    from: Option<DateTime>,
    /// The exclusive end, or `None` to include everything since the start.
    to: Option<DateTime>,
    /// `None` for a custom period.
    preset: Option<&'static str>,
    /// The reason why the period in the URL was replaced with the current month.
    error: Option<String>,
}

impl<'a> Period<'a> {
    pub(super) fn new(view: &'a View, now_us: u64) -> Self {
        let zone = TimeZone::get(view.calendar.name()).unwrap_or(TimeZone::UTC);
        let now = Timestamp::from_microsecond(now_us.cast_signed()).unwrap_or_default().to_zoned(zone);
        let mut period = Self { view, today: now.date(), now, from: None, to: None, preset: None, error: None };
        if let Err(problem) = period.apply_params() {
            period.apply_preset("month");
            period.error = Some(format!("{problem} Showing this month instead."));
        }
        period
    }

    fn apply_preset(&mut self, name: &'static str) {
        let month = |offset: i64| Some(self.today.first_of_month().saturating_add(offset.months()).into());
        (self.from, self.to) = match name {
            "month" => (month(0), month(1)),
            "last-month" => (month(-1), month(0)),
            "12m" => (month(-11), month(1)),
            _ => (None, None),
        };
        self.preset = Some(name);
    }

    fn apply_params(&mut self) -> Result<(), String> {
        let view = self.view;
        let [month, from, to, through] = ["month", "from", "to", "through"].map(|name| view.param(name));
        if [month, from, to, through] == [None; 4] {
            let name = view.param("range").unwrap_or(if view.param("by") == Some("month") { "12m" } else { "month" });
            let preset = PRESETS.into_iter().find(|preset| preset.0 == name);
            self.apply_preset(preset.ok_or_else(|| format!("\"{name}\" is not a period."))?.0);
            return Ok(());
        }
        if month.is_some() && from.is_some() || [month, to, through].iter().flatten().count() > 1 {
            return Err("The period has more than one start or end.".to_owned());
        }
        let parse = |text: Option<&str>| text.map(|text| self.parse(text)).transpose();
        let start = parse(month.or(from))?.map(|(start, _)| start);
        let end = parse(month.or(through))?.map(|(_, end)| end).or(parse(to)?.map(|(start, _)| start));
        if start.zip(end).is_some_and(|(start, end)| start >= end) {
            return Err("The period must end after it starts.".to_owned());
        }
        (self.from, self.to) = (start, end);
        Ok(())
    }

    /// Returns the start and the exclusive end of a month or a day. For a time, it returns that time twice.
    fn parse(&self, text: &str) -> Result<(DateTime, DateTime), String> {
        let days = |text: &str, length| {
            let first = Date::strptime("%Y-%m-%d", text).ok()?;
            Some((first.into(), first.checked_add(length).ok()?.into()))
        };
        let time = || {
            let utc = text.strip_suffix(" UTC").map_or_else(|| text.to_owned(), |time| format!("{time}Z"));
            let zoned = utc.parse::<Timestamp>().map(|time| time.to_zoned(self.now.time_zone().clone()).datetime());
            zoned.or_else(|_| text.parse::<DateTime>()).ok().map(|time| (time, time))
        };
        let bounds = days(&format!("{text}-01"), 1.month()).or_else(|| days(text, 1.day())).or_else(time);
        let bounds = bounds.filter(|(start, _)| (1971..9999).contains(&start.year()));
        bounds.ok_or_else(|| format!("\"{text}\" is not a valid date."))
    }

    pub(super) fn query(&self) -> admin_api::Period {
        query(self.from, self.to)
    }

    /// Returns the period that the tiles compare with: the same part of the preceding months, or else the same length
    /// of time immediately before.
    pub(super) fn previous(&self) -> Option<admin_api::Period> {
        let from = self.from?;
        // Whole hours keep the query on the stored totals.
        let hour = self.today.at(self.now.hour(), 0, 0, 0);
        let to = self.to.filter(|to| *to <= hour).unwrap_or(hour);
        let month = |time: DateTime| {
            let is_start = time == DateTime::from(time.date().first_of_month());
            is_start.then(|| i64::from(time.year()) * 12 + i64::from(time.month()))
        };
        let shift = match month(from).zip(self.to.and_then(month)) {
            Some((first, end)) => (end - first).months(),
            None => ((to.date() - from.date()).get_days() + i32::from(to.time() > from.time())).days(),
        };
        let [from, to] = [from, to].map(|time| time.checked_sub(shift).ok());
        (from? < to?).then(|| query(from, to))
    }

    pub(super) fn first_day(&self) -> Option<Date> {
        self.from.map(DateTime::date)
    }

    pub(super) fn last_day(&self) -> Date {
        self.to.map_or(self.today, |to| to.saturating_sub(1.nanosecond()).date())
    }

    pub(super) fn is_this_month(&self) -> bool {
        let first = self.today.first_of_month();
        self.from == Some(first.into()) && self.to.is_none_or(|to| to == first.saturating_add(1.month()).into())
    }

    /// Extrapolates the spend of this month to its end. Returns `None` for other periods, and early in the month.
    pub(super) fn forecast(&self, spend_nano_usd: i64) -> Option<i64> {
        let elapsed = self.now.datetime().duration_since(self.from?).as_secs_f64();
        let share = elapsed / (f64::from(self.today.days_in_month()) * 86_400.0);
        (self.is_this_month() && share >= FORECAST_SHARE_MIN).then(|| (spend_nano_usd as f64 / share) as i64)
    }

    /// Returns the URL of this page with another period, and with `changes` applied.
    pub(super) fn url_with(&self, changes: &[(&str, &str)]) -> String {
        self.view.url_with(&[&PARAMS.map(|name| (name, ""))[..], changes].concat())
    }

    fn label(&self) -> String {
        let format = |day: Date| day.strftime("%b %-d, %Y").to_string();
        match self.first_day() {
            _ if self.preset.is_some() => "Custom".to_owned(),
            Some(first) if first == self.last_day() => format(first),
            Some(first) => format!("{} to {}", format(first), format(self.last_day())),
            None => format!("Through {}", format(self.last_day())),
        }
    }
}

/// A date selects the day to which usage was counted, so midnight is sent as a date.
fn query(from: Option<DateTime>, to: Option<DateTime>) -> admin_api::Period {
    let format = |time: DateTime| if time == time.date().into() { time.date().to_string() } else { time.to_string() };
    admin_api::Period { from: from.map(format), to: to.map(format), ..Default::default() }
}

impl Render for Period<'_> {
    fn render(&self) -> Markup {
        html! { div.time-range role="group" aria-label="Period" {
            div.segments { @for (name, title) in PRESETS {
                a href=(self.url_with(&[("range", name)]))
                    aria-current=[(self.preset == Some(name)).then_some("true")] { (title) }
            } }
            details.menu {
                summary.button { (icon(LuCalendar)) (self.label()) }
                form method="get" action=(self.view.path()) data-plain {
                    (self.view.hidden_params(&PARAMS))
                    label { "First day" input type="date" name="from" value=[self.first_day()] required; }
                    label { "Last day" input type="date" name="through" value=(self.last_day()) required; }
                    p.hint { "Time zone: " (self.view.calendar.name()) }
                    button.primary { "Apply period" }
                }
            }
            @if let Some(error) = &self.error { p.field-error role="alert" { (error) } }
        } }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use gateway_config::calendar::Calendar;

    /// Reads a period on 2027-03-31 at 10:20 in Berlin.
    fn read<T>(query: &str, inspect: impl FnOnce(Period<'_>) -> T) -> T {
        let mut view = View::for_test(&format!("/console/usage?{query}"));
        view.calendar = Calendar::for_zone("Europe/Berlin").unwrap();
        inspect(Period::new(&view, "2027-03-31T08:20:00Z".parse::<Timestamp>().unwrap().as_microsecond() as u64))
    }

    fn text(period: admin_api::Period) -> String {
        format!("{}..{}", period.from.unwrap_or_default(), period.to.unwrap_or_default())
    }

    #[test]
    fn a_period_is_compared_with_the_same_part_of_the_previous_period() {
        for (query, current, previous) in [
            ("", "2027-03-01..2027-04-01", "2027-02-01..2027-02-28T10:00:00"),
            ("range=last-month", "2027-02-01..2027-03-01", "2027-01-01..2027-02-01"),
            ("by=month", "2026-04-01..2027-04-01", "2025-04-01..2026-03-31T10:00:00"),
            ("month=2026-12", "2026-12-01..2027-01-01", "2026-11-01..2026-12-01"),
            ("from=2027-03-10&through=2027-03-11", "2027-03-10..2027-03-12", "2027-03-08..2027-03-10"),
            ("from=2027-03-10&to=2027-03-11", "2027-03-10..2027-03-11", "2027-03-09..2027-03-10"),
            ("from=2027-03-30T23:00:00Z", "2027-03-31T01:00:00..", "2027-03-30T01:00:00..2027-03-30T10:00:00"),
            ("range=all", "..", ".."),
        ] {
            let actual = read(query, |period| [period.query(), period.previous().unwrap_or_default()].map(text));
            assert_eq!(actual, [current, previous], "{query}");
        }
    }

    #[test]
    fn an_invalid_period_is_reported() {
        for query in ["range=2y", "from=soon", "from=2027-02-02&to=2027-02-01", "month=2027-01&to=2027-01-09"] {
            let (is_this_month, html) = read(query, |period| (period.is_this_month(), period.render().into_string()));
            assert!(is_this_month && html.contains("Showing this month instead."), "{query}: {html}");
        }
    }

    #[test]
    fn only_this_month_has_a_forecast() {
        // 43,820 of the month's 44,640 minutes have passed.
        assert_eq!(read("", |period| period.forecast(438_205)), Some(446_405));
        assert_eq!(read("range=last-month", |period| period.forecast(100)), None);
    }
}
