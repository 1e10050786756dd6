//! The job that provides the team names and the remaining team budgets for `/metrics`.

use crate::limits::quotas::QuotaLedger;
use base::clock::{boot_us, wall_us};
use engine::App;
use engine::observability::metrics::teams::{TeamBudget, TeamNames};
use jobs::{Job, Schedule};
use ledger::model::{QuotaWindow, ScopeKind, TeamId, TenantLimits};
use std::sync::Arc;
use std::time::Duration;
use store::error::StoreError;
use store::identity::{ListPage, Owner, PAGE_SIZE};

const INTERVAL: Duration = Duration::from_secs(2);

/// The limits of a team, either for all models or for one group of models.
struct TeamLimits {
    team: Arc<str>,
    /// The comma-separated models of the group, or an empty string for all models.
    models: Arc<str>,
    limits: TenantLimits,
}

struct TeamReader {
    app: Arc<App>,
    quotas: QuotaLedger,
    names: Arc<TeamNames>,
    limits: Vec<TeamLimits>,
    /// The number of runs to skip before the teams are read from the database again.
    runs_until_reload: usize,
}

/// Starts the job if the team metrics are enabled.
pub(crate) fn start(app: &Arc<App>, quotas: QuotaLedger) {
    if !app.metrics.models.has_teams() {
        return;
    }
    let reader =
        TeamReader { app: app.clone(), quotas, names: Arc::default(), limits: Vec::new(), runs_until_reload: 0 };
    let schedule = Schedule::every(INTERVAL).first_after(Duration::ZERO);
    app.jobs().schedule(Job::new("team-metrics"), schedule, reader, |reader| {
        Box::pin(async move {
            // While the database is unavailable, the budgets of the teams that were read before stay current.
            let reload = reader.reload_if_due().await;
            reader.app.metrics.models.set_teams(reader.names.clone(), reader.budgets());
            reload.map_err(|error| format!("failed to read the teams for the team metrics: {error}").into())
        })
    });
}

impl TeamReader {
    /// Reads all teams. A long list is read less often, so that the database load does not grow with its length.
    async fn reload_if_due(&mut self) -> Result<(), StoreError> {
        if self.runs_until_reload > 0 {
            self.runs_until_reload -= 1;
            return Ok(());
        }
        let mut names = TeamNames { read_at_us: boot_us(), ..TeamNames::default() };
        let mut limits = Vec::new();
        let mut after = None;
        loop {
            let page = self.app.identity.owners(ScopeKind::Team, ListPage::starting_after(after)).await?;
            for owner in &page {
                let name: Arc<str> = owner.name.as_str().into();
                limits.extend(limits_with_budgets(owner, &name));
                names.by_id.insert(TeamId(owner.scope.id), name);
            }
            after = page.last().map(|owner| owner.scope.id);
            if page.len() < PAGE_SIZE as usize {
                break;
            }
        }
        self.runs_until_reload = names.by_id.len() / 50;
        self.names = Arc::new(names);
        self.limits = limits;
        Ok(())
    }

    /// Returns each budget with its remaining amount, computed as in `gateway budget show`.
    fn budgets(&self) -> Vec<TeamBudget> {
        let mut budgets = Vec::new();
        for TeamLimits { team, models, limits } in &self.limits {
            let usage = self.quotas.usage(limits.scope);
            for (kind, limit) in limits.quotas.iter().filter(|(kind, _)| kind.is_budget()) {
                let usage = usage.iter().find(|usage| usage.kind == kind);
                let committed = usage.map_or(0, |usage| usage.used.saturating_add(usage.pending));
                budgets.push(TeamBudget {
                    team: team.clone(),
                    window: window_label(kind.window()),
                    models: models.clone(),
                    limit_nano_usd: limit.most,
                    remaining_nano_usd: limit.most.saturating_sub(committed),
                });
            }
        }
        budgets
    }
}

/// Returns each general or per-model limit of a team that contains a budget.
fn limits_with_budgets(owner: &Owner, name: &Arc<str>) -> Vec<TeamLimits> {
    let general = owner.limits.to_tenant_limits(owner.scope, owner.version, wall_us());
    let groups = owner.model_quotas.iter().map(|group| (group.models.join(","), group.to_tenant_limits(&general)));
    std::iter::once((String::new(), general))
        .chain(groups)
        .filter(|(_, limits)| limits.quotas.iter().any(|(kind, _)| kind.is_budget()))
        .map(|(models, limits)| TeamLimits { team: name.clone(), models: models.into(), limits })
        .collect()
}

fn window_label(window: QuotaWindow) -> &'static str {
    match window {
        QuotaWindow::Hour => "hour",
        QuotaWindow::Day => "day",
        QuotaWindow::Week => "week",
        QuotaWindow::Month => "month",
        QuotaWindow::Total => "total",
    }
}
