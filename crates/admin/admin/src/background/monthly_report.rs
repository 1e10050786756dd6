//! The report for the previous month, which the leader sends automatically. Delivery to each destination is retried
//! until the database records that it succeeded.

use crate::reports::to_store_error;
use crate::routes::spend::usage_report::{as_csv, as_json, as_workbook};
use crate::routes::spend::{corrections, focus_export};
use crate::state::Admin;
use base::atomic_file::{AtomicFile, Durability};
use base::clock::{DAY_US, wall_us};
use base::format::{plural, signed_money};
use engine::observability::webhook::Webhook;
use gateway_config::{MonthlyReport, Quotas};
use jobs::{Job, Reporter};
use serde_json::json;
use std::error::Error;
use std::path::Path;
use std::time::Duration;
use store::audit::{Actor, ExternalChange};
use store::db::sql::sql;
use store::error::StoreError;
use store::identity::ReportSize;
use store::usage::{
    CLOSED_AFTER_US, GroupBy, Month, ReportFilter, ReportRow, UsageSum, last_closed_month, usage_report,
};

/// The delay between startup and the first check whether a monthly report is due. The delay doubles after each check,
/// up to `BACKOFF_MAX`.
const INITIAL_DELAY: Duration = Duration::from_secs(1);
const BACKOFF_MAX: Duration = Duration::from_secs(600);

type Failure = Box<dyn Error + Send + Sync>;

/// Starts the background job that delivers the monthly usage report, if a folder or a webhook is configured for it.
pub(crate) fn start(admin: &Admin, config: MonthlyReport, quotas: &Quotas) {
    let hook = Webhook::from_config(&Quotas {
        alert_url: config.url.clone(),
        alert_secret: quotas.alert_secret.clone(),
        ..Quotas::default()
    });
    let hook = hook.map_err(|error| error.to_string().replace("quotas.alert_url", "monthly_report.url")).transpose();
    if hook.is_none() && config.folder.is_empty() {
        return;
    }
    let job = Job::new("monthly-report").leader_only().needs_database().reported_elsewhere();
    admin.app.jobs().supervise(job, (admin.clone(), config, hook), |(admin, config, hook), reporter| {
        Box::pin(run(admin, config, hook.as_ref(), reporter))
    });
}

async fn run(admin: &Admin, config: &MonthlyReport, hook: Option<&Result<Webhook, String>>, reporter: &Reporter) {
    let mut pause = INITIAL_DELAY;
    loop {
        tokio::time::sleep(pause).await;
        pause = (pause * 2).min(BACKOFF_MAX);
        let calendar = &admin.quotas.calendar;
        let month = Month::from_wall_us(wall_us() - (config.day - 1) * DAY_US - CLOSED_AFTER_US, calendar)
            .and_then(|month| month.add_months(-1, calendar));
        let mut failures = Vec::new();
        if let Some(month) = month.filter(|_| reporter.may_run()) {
            let report = Report { admin, config, month };
            if !config.folder.is_empty() {
                failures.extend(report.deliver_once("folder", report.write_to_folder()).await.err());
            }
            if let Some(hook) = hook {
                failures.extend(
                    report.deliver_once("webhook", async { report.send_to_webhook(&hook.clone()?).await }).await.err(),
                );
            }
            reporter.report(&failures.first().map_or(Ok(()), Err));
        }
        admin.app.set_notices(crate::doctor::findings::REPORT_UNSENT, failures);
    }
}

struct Report<'a> {
    admin: &'a Admin,
    config: &'a MonthlyReport,
    month: Month,
}

impl Report<'_> {
    /// Runs `deliver` unless the database shows that this month's report was already delivered to `place` ("folder" or
    /// "webhook"). Returns an error message on failure.
    async fn deliver_once(
        &self,
        place: &str,
        deliver: impl Future<Output = Result<(), Failure>>,
    ) -> Result<(), String> {
        let identity = &self.admin.identity;
        let database = self.admin.identity.database();
        let month = self.month.to_string();
        let work = async {
            let sent = sql("SELECT month FROM monthly_reports WHERE month = $1 AND place = $2")
                .bind(month.as_str())
                .bind(place);
            if identity.run_while_up(database.fetch_optional(sent)).await?.is_some() {
                return Ok(());
            }
            if self.config.close
                && identity.run_while_up(last_closed_month(database)).await?.month.is_none_or(|closed| closed < month)
            {
                corrections::close_through(self.admin, self.month).await?;
                let action = "usage.close".to_owned();
                let detail = json!({ "month": month });
                identity
                    .record_audit(ExternalChange {
                        actor: Actor::node(),
                        action,
                        target_kind: "usage",
                        target_name: month.clone(),
                        detail,
                    })
                    .await;
            }
            deliver.await?;
            let note = sql("INSERT INTO monthly_reports (month, place) VALUES ($1, $2) ON CONFLICT DO NOTHING");
            identity.run_while_up(database.run(note.bind(month.as_str()).bind(place))).await?;
            tracing::info!(month, place, "delivered the monthly report");
            Ok(())
        };
        work.await.map_err(|error: Failure| {
            format!("The monthly report for {month} could not be delivered to its {place}: {error}")
        })
    }

    fn dimensions(&self) -> Vec<GroupBy> {
        self.config.by.iter().filter_map(|by| GroupBy::parse(by)).collect()
    }

    async fn rows(&self, by: Vec<GroupBy>) -> Result<Vec<ReportRow>, StoreError> {
        let period = self.month.period;
        let calendar = self.admin.quotas.calendar.clone();
        let rows = move |database| async move {
            usage_report(&database, &by, &ReportFilter::default(), period, &calendar).await.map_err(to_store_error)
        };
        self.admin.identity.run_report(ReportSize::Aggregation, rows).await
    }

    async fn write_to_folder(&self) -> Result<(), Failure> {
        let by = self.dimensions();
        let rows = self.rows(self.dimensions()).await?;
        let folder = Path::new(&self.config.folder);
        tokio::fs::create_dir_all(folder).await?;
        let put = async |end: &str, bytes: Vec<u8>| {
            // Write and rename, so that a process watching the folder sees only complete files.
            let temporary = folder.join(".usage.new");
            let path = folder.join(format!("usage-{}{end}", self.month));
            jobs::blocking::run(move || {
                AtomicFile::new(&path, Durability::Unsynced).temporary_path(temporary).write(bytes)
            })
            .await
        };
        put(".xlsx", as_workbook(&by, &rows).await?).await?;
        put(".csv", as_csv(&by, &rows).into()).await?;
        let focus = focus_export::export(self.admin, ReportFilter::default(), self.month.period).await?;
        Ok(put("-focus.csv", focus.into()).await?)
    }

    async fn send_to_webhook(&self, hook: &Webhook) -> Result<(), Failure> {
        let rows = self.rows(self.dimensions()).await?;
        let month = self.month.to_string();
        let mut total = UsageSum::default();
        for row in &rows {
            total.add(&row.sum);
        }
        let UsageSum { cost_nano_usd: cost, calls, ok, provider_errors, interrupted, rejected, unreachable, .. } =
            total;
        let body = json!({
            "id": format!("report-{month}"), "type": "monthly_report", "month": month, "what": format!("Spend for {month}: {} across {}.", signed_money(cost), plural(calls, "request")),
            "cost_nano_usd": cost, "calls": calls, "by": self.config.by.join(","), "sums": as_json(&self.dimensions(), &rows),
            "ok": ok, "provider_errors": provider_errors, "interrupted": interrupted, "rejected": rejected, "unreachable": unreachable,
        });
        Ok(hook.send(&body).await?)
    }
}
