//! Requests for more budget. An approval changes the request's status and grants the temporary increase in one
//! transaction, so the increase is granted exactly once.

use super::outbox::parse_kind;
use super::quota_increases::{grant_on_top, record_audit, try_raise};
use super::{Store, commit, new_id};
use crate::audit::Actor;
use crate::db::sql::{Row, dynamic_sql, insert_sql, sql};
use crate::error::StoreError;
use crate::format;
use crate::identity::{Identity, parse_quota, quota_name};
use crate::role::Role;
use crate::team_tree::{KEY_TEAM, with_subteams_sql};
use base::clock::cluster_wall_us;
use ledger::model::{QuotaKind, Scope, TeamId};
use serde_json::json;

/// The time for which a request is kept after it has expired.
const RETENTION_US: u64 = 90 * 86_400_000_000;
const LISTED_MAX: u64 = 200;

/// The state of a budget request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BudgetRequestStatus {
    /// The request is waiting for a decision.
    Pending,
    /// The increase was granted.
    Approved,
    /// The request was declined.
    Declined,
    /// The budget's period ended without a decision.
    Expired,
}

impl BudgetRequestStatus {
    /// Returns the status as used in JSON and SQL.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Pending => "pending",
            Self::Approved => "approved",
            Self::Declined => "declined",
            Self::Expired => "expired",
        }
    }
}

/// A request to increase a budget until the end of its period.
#[derive(Clone, Debug)]
pub struct BudgetRequest {
    /// The request's ID.
    pub id: [u8; 16],
    /// The key, user or team that has the budget.
    pub scope: Scope,
    /// The type of the budget.
    pub quota: QuotaKind,
    /// The amount to add, in nano-USD.
    pub amount: u64,
    /// The requester's explanation.
    pub reason: String,
    /// The user who made the request, or the key if it has no user.
    pub requester: Scope,
    /// The team of `scope`. It follows a move while the request is pending.
    pub team: Option<TeamId>,
    /// Whether a team lead lacks the right to grant the increase.
    pub needs_admin: bool,
    /// The state of the request.
    pub status: BudgetRequestStatus,
    /// The time of the request, in microseconds since the Unix epoch.
    pub created_at: u64,
    /// The time at which the request and its increase expire.
    pub expires_at: u64,
}

/// A selection of budget requests.
#[derive(Clone, Copy, Debug)]
pub enum BudgetRequestFilter {
    /// All requests.
    All,
    /// The request with this ID.
    Id([u8; 16]),
    /// The requests for the budgets of a team, its subteams and their members.
    Team(TeamId),
    /// The requests that a user or key made.
    Requester(Scope),
}

impl Identity {
    /// Stores a pending request. Returns it with its ID, and with `needs_admin` set if an admin has set the budget.
    ///
    /// # Errors
    /// Returns [`StoreError::Conflict`] if the requester already has a pending request for the same scope.
    pub async fn create_budget_request(&self, new: BudgetRequest, actor: &Actor) -> Result<BudgetRequest, StoreError> {
        self.write(self.store().create_budget_request(new, actor)).await
    }

    /// Returns the pending requests and then the latest other requests, up to 200 in total.
    pub async fn budget_requests(&self, filter: BudgetRequestFilter) -> Result<Vec<BudgetRequest>, StoreError> {
        let in_team = format!("current_team IN ({})", with_subteams_sql("$3"));
        let (condition, id) = match filter {
            BudgetRequestFilter::All => ("id <> $3", [0; 16]),
            BudgetRequestFilter::Id(id) => ("id = $3", id),
            BudgetRequestFilter::Team(team) => (in_team.as_str(), team.0),
            BudgetRequestFilter::Requester(requester) => ("requester_id = $3", requester.id),
        };
        let query = dynamic_sql(format!(
            "SELECT * FROM (SELECT r.*, CASE WHEN status <> 'pending' OR expires_at <= $1 OR scope_kind = 'team' THEN team_id \
             WHEN scope_kind = 'user' THEN (SELECT team_id FROM users WHERE id = r.scope_id) \
             ELSE (SELECT {KEY_TEAM} FROM api_keys AS k WHERE k.id = r.scope_id) END AS current_team \
             FROM budget_requests AS r) AS requests WHERE {condition} \
             ORDER BY status = 'pending' AND expires_at > $1 DESC, created_at DESC LIMIT $2"
        ));
        let query = query.bind(cluster_wall_us()).bind(LISTED_MAX).bind(id);
        self.read(self.store().fetch_all(query)).await?.iter().map(read).collect()
    }

    /// Approves or declines a request. Returns `false`, and changes nothing, if the request is no longer pending.
    ///
    /// # Errors
    /// Returns [`StoreError::Forbidden`] if `actor` cannot raise the budget.
    pub async fn decide_budget_request(
        &self,
        request: &BudgetRequest,
        status: BudgetRequestStatus,
        actor: &Actor,
    ) -> Result<bool, StoreError> {
        self.write(async {
            let mut tx = self.store().begin().await?;
            let decide = sql("UPDATE budget_requests SET status = $2, team_id = $4 \
                              WHERE id = $1 AND status = 'pending' AND expires_at > $3");
            let decide = decide.bind(request.id).bind(status.as_str()).bind(cluster_wall_us()).bind(request.team);
            if tx.run(decide).await? == 0 {
                return Ok(false);
            }
            let is_approved = status == BudgetRequestStatus::Approved;
            if is_approved {
                grant_on_top(&mut tx, request.scope, request.quota, request.amount, request.expires_at, actor).await?;
            }
            let action = if is_approved { "budget-request.approve" } else { "budget-request.decline" };
            record_audit(&mut tx, action, request.scope, &audit_detail(request), actor).await?;
            commit(tx).await.map(|()| true)
        })
        .await
    }
}

impl Store {
    async fn create_budget_request(&self, new: BudgetRequest, actor: &Actor) -> Result<BudgetRequest, StoreError> {
        let needs_admin = new.needs_admin || !self.lead_can_grant(&new).await?;
        let new = BudgetRequest { id: new_id()?, needs_admin, ..new };
        let mut tx = self.begin().await?;
        let old = sql("DELETE FROM budget_requests WHERE created_at < $1 AND expires_at < $1");
        tx.run(old.bind(new.created_at.saturating_sub(RETENTION_US))).await?;
        let expire = "UPDATE budget_requests SET status = 'expired' WHERE requester_id = $1 AND status = 'pending' \
                      AND expires_at <= $2";
        tx.run(sql(expire).bind(new.requester.id).bind(new.created_at)).await?;
        let columns = "id, scope_kind, scope_id, quota, amount, reason, requester_kind, requester_id, team_id, \
                       needs_admin, status, created_at, expires_at";
        let insert = insert_sql("budget_requests", columns)
            .bind(new.id)
            .bind(format::kind(new.scope.kind))
            .bind(new.scope.id)
            .bind(quota_name(new.quota))
            .bind(new.amount)
            .bind(new.reason.as_str())
            .bind(format::kind(new.requester.kind))
            .bind(new.requester.id)
            .bind(new.team)
            .bind(u64::from(new.needs_admin))
            .bind(new.status.as_str())
            .bind(new.created_at)
            .bind(new.expires_at);
        tx.run(insert).await.map_err(|error| match StoreError::from(error) {
            StoreError::Conflict { .. } => StoreError::Conflict {
                field: "scope",
                problem: "You already have a pending request for this budget. Wait for the decision.".to_owned(),
            },
            other => other,
        })?;
        record_audit(&mut tx, "budget-request.create", new.scope, &audit_detail(&new), actor).await?;
        commit(tx).await.map(|()| new)
    }

    /// Returns whether the restrictions that admins have set let a team lead grant the increase.
    async fn lead_can_grant(&self, request: &BudgetRequest) -> Result<bool, StoreError> {
        // The transaction is never committed.
        let mut tx = self.begin().await?;
        match try_raise(&mut tx, request.scope, request.quota, Role::TeamLead).await {
            Err(StoreError::Forbidden(_)) => Ok(false),
            other => other.map(|()| true),
        }
    }
}

/// Omits the reason, which is free text that `user forget` could not find in the audit log.
fn audit_detail(request: &BudgetRequest) -> serde_json::Value {
    json!({ "request": hex::encode(request.id), quota_name(request.quota): request.amount })
}

fn read(row: &Row) -> Result<BudgetRequest, StoreError> {
    let scope = |kind, id| Ok::<_, StoreError>(Scope { kind: parse_kind(&row.text(kind)?)?, id: row.bytes(id)? });
    let expires_at = row.unsigned("expires_at")?;
    let status = match row.text("status")?.as_str() {
        "pending" if expires_at > cluster_wall_us() => BudgetRequestStatus::Pending,
        "approved" => BudgetRequestStatus::Approved,
        "declined" => BudgetRequestStatus::Declined,
        _ => BudgetRequestStatus::Expired,
    };
    let team = row.optional_id("current_team")?;
    Ok(BudgetRequest {
        id: row.bytes("id")?,
        scope: scope("scope_kind", "scope_id")?,
        quota: parse_quota("quota", &row.text("quota")?)?,
        amount: row.unsigned("amount")?,
        reason: row.text("reason")?,
        requester: scope("requester_kind", "requester_id")?,
        team,
        needs_admin: row.unsigned("needs_admin")? > 0 || team.is_none(),
        status,
        created_at: row.unsigned("created_at")?,
        expires_at,
    })
}
