//! `/api/v1/admin/stats` and, for a caller's own requests, `/api/v1/me/stats`: statistics over time.

pub(crate) mod limits;
mod view;

use crate::auth::principal::AdminPrincipal;
use crate::auth::viewer::Viewer;
use crate::error::AdminError;
use crate::input::handler::{Input, Outcome, Reply};
use crate::input::relative_time::parse_range;
use crate::routes::shared::callers::find_history;
use crate::state::Admin;
use admin_api::TimeRange;
use admin_api::diagnostics::stats::{Stats, StatsGrouping, StatsOptions, StatsQuery};
use axum::extract::State;
use base::clock::SECOND_US;
use base::format::{duration, time};
use std::ops::Range;
use store::error::StoreError;
use store::identity::ReportSize;
use store::role::Role;
use store::team_history::CallerFilter;
use store::usage::request_log::CallerIds;
use store::usage::stats::{self, Grouping, StatsError, StatsFilter, StatsReport};

const DEFAULT_RANGE_S: u64 = 3_600;
const DEFAULT_TOP: u64 = 20;

pub(crate) async fn show(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    input: Input<StatsQuery>,
) -> Outcome<Stats> {
    let StatsQuery { key, user, team, options } = input.query()?;
    let names = [&key, &user, &team].map(Option::as_deref);
    let CallerFilter { key, user, teams } = find_history(&admin, Viewer::with_role(&principal)?, names).await?;
    let shows_model_limits = principal.role.is_admin() || principal.role == Role::Auditor;
    let filter = StatsFilter { key, user, teams, ..StatsFilter::default() };
    Ok(Reply::ok(&load(&admin, options, filter, shows_model_limits).await?))
}

pub(crate) async fn show_own(
    State(admin): State<Admin>,
    mut principal: AdminPrincipal,
    input: Input<StatsOptions>,
) -> Outcome<Stats> {
    if principal.caller.is_none() {
        let message = "The admin key sends no model requests. Use `GET /api/v1/admin/stats` instead.";
        return Err(AdminError::Forbidden(message.to_owned()));
    }
    let viewer = Viewer::caller(&admin, &mut principal, &input.head.headers).await?;
    let CallerIds { key, user, .. } = viewer.own_ids().ok_or(AdminError::Internal)?;
    let teams = viewer.history().cloned();
    let filter = StatsFilter { user, key: key.filter(|_| user.is_none()), teams, ..StatsFilter::default() };
    let mut stats = load(&admin, input.query()?, filter, false).await?;
    let requests = if user.is_some() { "your own requests" } else { "the requests of your API key" };
    stats.notes.push(format!("These statistics cover only {requests}."));
    Ok(Reply::ok(&stats))
}

/// Returns the statistics for `options`, restricted to the key, user and team in `callers`.
async fn load(
    admin: &Admin,
    options: StatsOptions,
    callers: StatsFilter,
    shows_model_limits: bool,
) -> Result<Stats, AdminError> {
    let StatsOptions { by, top, step_s, model, resolve_models, target, tag, time } = options;
    if by.is_none() && top.is_some() {
        return Err(AdminError::invalid("top", "`top` limits the number of groups. Set `by` too, or remove `top`."));
    }
    let range = time_range(admin, time)?;
    let query = stats::StatsQuery {
        from_us: range.start,
        to_us: range.end,
        filter: StatsFilter { model, resolves_models: resolve_models, target, tag, ..callers },
        by: by.map(grouping),
        step_us: step_s.map(|step_s| step_s * SECOND_US),
        top: Some(top.unwrap_or(DEFAULT_TOP) as usize),
    };
    let report = run(admin, query.clone()).await?;
    let stats = view::stats(admin, &report, query.by, shows_model_limits).await;
    Ok(Stats { notes: notes(&report, query.step_us), ..stats })
}

fn grouping(by: StatsGrouping) -> Grouping {
    match by {
        StatsGrouping::Model => Grouping::Model,
        StatsGrouping::Target => Grouping::Target,
        StatsGrouping::Team => Grouping::Team,
        StatsGrouping::User => Grouping::User,
        StatsGrouping::Key => Grouping::Key,
        StatsGrouping::Tag => Grouping::Tag,
    }
}

fn time_range(admin: &Admin, mut time: TimeRange) -> Result<Range<u64>, AdminError> {
    if time.from.is_none() {
        time.last_s.get_or_insert(DEFAULT_RANGE_S);
    }
    parse_range(admin, &time, None)
}

async fn run(admin: &Admin, query: stats::StatsQuery) -> Result<StatsReport, AdminError> {
    let report = admin.identity.run_report(ReportSize::Page, move |database| async move {
        match stats::query(&database, &query).await {
            Err(StatsError::Database(error)) => Err(StoreError::from(error)),
            other => Ok(other),
        }
    });
    report.await?.map_err(|error| AdminError::invalid("step_s", error.to_string()))
}

/// Returns the remarks about data that `report` lacks, and about a step that differs from the requested `step_us`.
fn notes(report: &StatsReport, step_us: Option<u64>) -> Vec<String> {
    let mut notes = Vec::new();
    if report.from_us < report.recorded_since_us {
        notes.push(format!(
            "Statistics start after {}. For earlier usage, run `gateway usage export`.",
            time(report.recorded_since_us)
        ));
    }
    if let Some((wanted, actual)) = step_us.zip(report.step_us).filter(|(wanted, actual)| wanted != actual) {
        notes.push(format!(
            "The step is {} instead of {}, to match the resolution that is stored for this time range.",
            duration(actual),
            duration(wanted)
        ));
    }
    notes
}
