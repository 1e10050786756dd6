//! Simulates three teams that compete for the limits of two departments and their company.
//!
//! One team moves between the departments. Each node learns of a move at a different time, so the ledger receives
//! requests and slices for both departments at once.

use super::*;
use crate::entry::Retry;

/// Teams are numbered. The teams 0 and 1 are the departments, and the teams 3 and 4 never leave them.
const COMPANY: usize = 2;
const MOVING_TEAM: usize = 5;

/// The monthly budget of each team. A run exhausts the second department's budget, and then the company's.
const BUDGETS: [u64; 6] = [AMPLE_BUDGET, 600_000, 1_100_000, AMPLE_BUDGET, AMPLE_BUDGET, AMPLE_BUDGET];
const AMPLE_BUDGET: u64 = 1_000_000_000;

/// The request rate limit of each department. Each team sends about 145 requests per second.
const RATES: [BucketLimit; 2] = [
    BucketLimit { rate: Rate { units: 100, per_us: 1_000_000 }, burst: 200 },
    BucketLimit { rate: Rate { units: 200, per_us: 1_000_000 }, burst: 100 },
];

const MOVE_INTERVAL_US: u64 = 3_000_000;
/// The time by which each node learns of a move later than the previous node.
const MOVE_LAG_US: u64 = 300_000;

/// The results of a run with parent teams.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in super::super) struct ParentCounts {
    /// The number of the moving team's requests that were served in each department.
    pub(in super::super) served_of_moving_team: [u64; 2],
    /// The number of rejections for each department's request rate.
    pub(in super::super) rejected_for_rate: [u64; 2],
    /// The number of rejections for the budget of the second department, and for the budget of the company.
    pub(in super::super) rejected_for_budget: [u64; 2],
    /// The number of rejections for a limit that the load never reaches.
    pub(in super::super) rejected_far_from_limits: u64,
    /// The percentage of the same two budgets that was spent.
    pub(in super::super) spent_percent: [u64; 2],
    /// The total amount that the ledger charged to budgets beyond the actual cost.
    pub(in super::super) overcharged: u64,
}

/// The actual usage of the teams, as the upstream sees it.
#[derive(Default)]
pub(super) struct TreeUse {
    /// The team and department of each request at its arrival, by job ID.
    owners: BTreeMap<u64, (usize, usize)>,
    costs: [u64; 6],
    requests: [Arrivals; 2],
}

fn team_limits(team: usize) -> TenantLimits {
    let scope = Scope { kind: ScopeKind::Team, id: [team as u8; 16] };
    let quotas = Quotas::default().with(QuotaWindow::Month.budget(), Some(QuotaLimit::hard(BUDGETS[team])));
    TenantLimits { requests: RATES.get(team).copied(), quotas, ..TenantLimits::unlimited(scope, 1) }
}

impl World {
    /// Assigns the request to one of the three teams, with the ancestors that `node` has for that team.
    pub(super) fn assign_subteam(&mut self, node: usize, mut job: Job) -> Job {
        if !self.setup.parent_teams {
            return job;
        }
        let team = self.chance.between(3, 5) as usize;
        let moves = self.now.saturating_sub(MOVE_LAG_US * node as u64) / MOVE_INTERVAL_US;
        let department = if team == MOVING_TEAM { (moves % 2) as usize } else { team - 3 };
        self.tree.owners.insert(job.id, (team, department));
        let charged = if team == MOVING_TEAM && self.setup.ignores_moves { 0 } else { department };
        job.request.tenants = Arc::from([team, charged, COMPANY].map(team_limits));
        job
    }

    /// Records a request as it reaches the upstream.
    pub(super) fn record_subteam_usage(&mut self, job: &Job) {
        let Some(&(team, department)) = self.tree.owners.get(&job.id) else { return };
        for payer in [team, department, COMPANY] {
            self.tree.costs[payer] += requests::spent(job).cost_nano_usd;
        }
        self.tree.requests[department].book(self.now, 1);
        self.report.parents.served_of_moving_team[department] += u64::from(team == MOVING_TEAM);
    }

    /// Counts a rejection by the team and the limit that caused it.
    pub(super) fn record_subteam_rejection(&mut self, outcome: &WaitOutcome) {
        let WaitOutcome::Rejected { scope, retry, .. } = outcome else { return };
        if !self.setup.parent_teams {
            return;
        }
        let counts = &mut self.report.parents;
        match (usize::from(scope.id[0]), retry) {
            // Other requests have reserved the capacity. The gateway keeps such a request waiting, and tries again.
            (0..=COMPANY, Retry::OnRelease) => {}
            (department @ (0 | 1), Retry::At(_)) => counts.rejected_for_rate[department] += 1,
            (parent @ (1 | COMPANY), _) => counts.rejected_for_budget[parent - 1] += 1,
            _ => counts.rejected_far_from_limits += 1,
        }
    }

    /// Checks that no team exceeded its request rate or budget, and that the ledger charged at least the real cost.
    pub(super) fn check_parent_teams(&mut self) {
        if !self.setup.parent_teams {
            return;
        }
        for (arrivals, rate) in self.tree.requests.iter().zip(RATES) {
            self.report.excess_requests += arrivals.worst_excess(rate, SEND_TIMEOUT_US * 1_001 / 1_000);
        }
        for (team, (cost, budget)) in self.tree.costs.into_iter().zip(BUDGETS).enumerate() {
            let view = self.nodes[self.leader].state.tenant_view(team_limits(team).scope, Stamp(0));
            let quota = view.and_then(|view| view.quotas.into_iter().find(|quota| quota.kind.is_budget()));
            let charged = quota.map_or(0, |quota| quota.used);
            if cost > charged || charged > budget {
                self.report.broken.get_or_insert(format!("team {team} spent {cost} of {budget}, charged as {charged}"));
            }
            self.report.parents.overcharged += charged.saturating_sub(cost);
        }
        self.report.parents.spent_percent = [1, COMPANY].map(|team| self.tree.costs[team] * 100 / BUDGETS[team]);
    }
}
