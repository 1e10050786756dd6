//! SQL storage for the plans of applies, syncs, imports and rollbacks.
//!
//! A plan contains no secrets. Personal data is confined to the steps that change a user or one of the user's keys:
//! all other steps, and the plan itself, refer to users and keys by ID. [`erase_user`] deletes
//! the steps with personal data.

use super::database::Database;
use super::encrypted_text::{read_text, stored_text};
use super::import_baselines::{self, Baselines};
use super::sql::{Query, Row, Value, decode_error, dynamic_sql, sql};
use super::transaction::DbTransaction;
use ledger::model::{KeyId, UserId};

/// The number of plans that are kept, which equals the length of the model history.
const PLANS_MAX: u64 = 100;
const STEPS_PER_INSERT: usize = 100;
const STEP_COLUMNS: usize = 6;

/// The progress of a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlanStatus {
    /// The reversible steps are running. If the node fails, the plan is undone.
    Applying,
    /// The irreversible steps are running. If the node fails, the plan is completed.
    Finishing,
    /// A step has failed, and the earlier steps are being undone.
    Undoing,
    /// The plan is complete.
    Applied,
    /// The plan has been undone.
    Undone,
}

impl PlanStatus {
    const ALL: [Self; 5] = [Self::Applying, Self::Finishing, Self::Undoing, Self::Applied, Self::Undone];

    /// Returns the status as it is stored and shown.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Applying => "applying",
            Self::Finishing => "finishing",
            Self::Undoing => "undoing",
            Self::Applied => "applied",
            Self::Undone => "undone",
        }
    }

    /// Returns whether a plan with this status has work left.
    pub fn is_running(self) -> bool {
        !matches!(self, Self::Applied | Self::Undone)
    }
}

/// A stored plan, without its steps.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredPlan {
    /// The time at which the plan started, in wall-clock microseconds.
    pub id: u64,
    /// The type of the plan: `apply`, `sync`, `import` or `rollback`.
    pub kind: String,
    /// The plan's progress.
    pub status: PlanStatus,
    /// The API key that started the plan, or `None` for the admin key.
    pub actor_key: Option<KeyId>,
    /// The configuration version before the plan.
    pub previous_version: u64,
    /// The number of steps in each section, as a JSON object.
    pub summary: String,
    /// The number of times that another node has taken over the plan. Only the latest holder can update the plan.
    pub epoch: u64,
}

/// A change to one entry of a settings document.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredStep {
    /// The step's index in its plan.
    pub position: u64,
    /// The section of the entry, e.g. `users`.
    pub section: String,
    /// The name of the entry.
    pub name: String,
    /// The ID of the key, user or team, once it exists.
    pub subject: Option<[u8; 16]>,
    /// The entry before and after the change, as JSON.
    pub body: String,
}

impl Database {
    /// Stores a running plan with its steps and its new `baselines`. Returns `false` if another plan is running.
    pub async fn insert_plan(
        &self,
        plan: &StoredPlan,
        steps: &[StoredStep],
        baselines: &Baselines,
        lease_until: u64,
    ) -> sqlx::Result<bool> {
        let insert = sql("INSERT INTO config_plans (id, kind, status, actor_key, previous_version, summary, epoch, \
                          lease_until, running) VALUES ($1, $2, $3, $4, $5, $6, $7, $8, 1) ON CONFLICT DO NOTHING");
        let insert = insert.bind(plan.id).bind(plan.kind.as_str()).bind(plan.status.as_str()).bind(plan.actor_key);
        let insert = insert.bind(plan.previous_version).bind(plan.summary.as_str()).bind(plan.epoch).bind(lease_until);
        let mut tx = self.begin().await?;
        if tx.run(insert).await? == 0 {
            return Ok(false);
        }
        for chunk in steps.chunks(STEPS_PER_INSERT) {
            tx.run(insert_steps(plan.id, chunk)).await?;
        }
        import_baselines::replace_for_plan(&mut tx, plan.id, baselines).await?;
        let newest_outdated = sql("SELECT id FROM config_plans ORDER BY id DESC LIMIT 1 OFFSET $1").bind(PLANS_MAX);
        if let Some(row) = tx.fetch_optional(newest_outdated).await? {
            let id = row.unsigned("id")?.min(plan.id.saturating_sub(1));
            tx.run(sql("DELETE FROM config_plan_steps WHERE plan_id <= $1").bind(id)).await?;
            tx.run(sql("DELETE FROM config_plans WHERE id <= $1").bind(id)).await?;
            import_baselines::forget_plans(&mut tx, id).await?;
        }
        tx.commit().await.map(|()| true)
    }

    /// Returns all plans, newest first.
    pub async fn plans(&self) -> sqlx::Result<Vec<StoredPlan>> {
        self.fetch_all(sql("SELECT * FROM config_plans ORDER BY id DESC")).await?.iter().map(read_plan).collect()
    }

    /// Returns the steps of a plan, in order.
    pub async fn plan_steps(&self, plan: u64) -> sqlx::Result<Vec<StoredStep>> {
        let query = sql("SELECT * FROM config_plan_steps WHERE plan_id = $1 ORDER BY step").bind(plan);
        self.fetch_all(query).await?.iter().map(read_step).collect()
    }

    /// Takes over the running plan if its lease expired before `now`, and returns it.
    pub async fn take_over_plan(&self, now: u64, lease_until: u64) -> sqlx::Result<Option<StoredPlan>> {
        let abandoned = sql("SELECT id FROM config_plans WHERE running = 1 AND lease_until < $1").bind(now);
        if self.fetch_optional(abandoned).await?.is_none() {
            return Ok(None);
        }
        let update = sql("UPDATE config_plans SET epoch = epoch + 1, lease_until = $2 \
                          WHERE running = 1 AND lease_until < $1 RETURNING *");
        let mut tx = self.begin().await?;
        let plan = tx.fetch_optional(update.bind(now).bind(lease_until)).await?.as_ref().map(read_plan).transpose()?;
        tx.commit().await.map(|()| plan)
    }

    /// Extends the lease on a plan. Returns `false` if another node has taken over the plan.
    pub async fn renew_plan_lease(&self, plan: &StoredPlan, lease_until: u64) -> sqlx::Result<bool> {
        let update = sql("UPDATE config_plans SET lease_until = $3 WHERE id = $1 AND epoch = $2");
        let mut tx = self.begin().await?;
        let count = tx.run(update.bind(plan.id).bind(plan.epoch).bind(lease_until)).await?;
        tx.commit().await.map(|()| count > 0)
    }

    /// Sets the status of a plan. An undone plan loses its steps and its baselines. Returns `false` if another node has
    /// taken over the plan.
    pub async fn update_plan(&self, plan: &StoredPlan, status: PlanStatus) -> sqlx::Result<bool> {
        let update = sql("UPDATE config_plans SET status = $3, running = $4 WHERE id = $1 AND epoch = $2");
        let update = update.bind(plan.id).bind(plan.epoch).bind(status.as_str());
        let mut tx = self.begin().await?;
        if tx.run(update.bind(status.is_running().then_some(1_u64))).await? == 0 {
            return Ok(false);
        }
        if status == PlanStatus::Undone {
            tx.run(sql("DELETE FROM config_plan_steps WHERE plan_id = $1").bind(plan.id)).await?;
            import_baselines::undo_plan(&mut tx, plan.id).await?;
        }
        tx.commit().await.map(|()| true)
    }
}

/// Deletes the steps that contain personal data of a user, so that no rollback can restore the user.
pub async fn erase_user(tx: &mut DbTransaction, user: UserId) -> sqlx::Result<()> {
    // A rollback creates a deleted user again with a new ID, so earlier steps share only the name.
    for text in [
        "DELETE FROM config_plan_steps WHERE section = 'users' \
         AND name IN (SELECT name FROM config_plan_steps WHERE subject = $1)",
        "DELETE FROM config_plan_steps WHERE subject IN (SELECT id FROM api_keys WHERE user_id = $1)",
    ] {
        tx.run(sql(text).bind(user)).await?;
    }
    Ok(())
}

fn insert_steps(plan: u64, steps: &[StoredStep]) -> Query {
    let row = |index: usize| {
        let placeholders = (1..=STEP_COLUMNS).map(|column| format!("${}", index * STEP_COLUMNS + column));
        format!("({})", placeholders.collect::<Vec<_>>().join(", "))
    };
    let rows = (0..steps.len()).map(row).collect::<Vec<_>>().join(", ");
    let values = steps.iter().flat_map(|StoredStep { position, section, name, subject, body }| {
        let values: [Value; STEP_COLUMNS] = [
            plan.into(),
            (*position).into(),
            section.as_str().into(),
            name.as_str().into(),
            (*subject).into(),
            stored_text(&encryption_context(plan, *position), body).as_str().into(),
        ];
        values
    });
    dynamic_sql(format!("INSERT INTO config_plan_steps (plan_id, step, section, name, subject, body) VALUES {rows}"))
        .bind_all(values)
}

fn encryption_context(plan: u64, step: u64) -> String {
    format!("{plan}/{step}")
}

fn read_plan(row: &Row) -> sqlx::Result<StoredPlan> {
    let status = row.text("status")?;
    let status = PlanStatus::ALL.into_iter().find(|known| known.as_str() == status);
    Ok(StoredPlan {
        id: row.unsigned("id")?,
        kind: row.text("kind")?,
        status: status.ok_or_else(|| decode_error("status", "is not a known status"))?,
        actor_key: row.optional_id("actor_key")?,
        previous_version: row.unsigned("previous_version")?,
        summary: row.text("summary")?,
        epoch: row.unsigned("epoch")?,
    })
}

fn read_step(row: &Row) -> sqlx::Result<StoredStep> {
    Ok(StoredStep {
        position: row.unsigned("step")?,
        section: row.text("section")?,
        name: row.text("name")?,
        subject: row.optional_bytes("subject")?,
        body: read_text(row, "body", &encryption_context(row.unsigned("plan_id")?, row.unsigned("step")?))?,
    })
}
