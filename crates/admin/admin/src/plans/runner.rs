//! Runs a stored plan until it is either applied or undone.
//!
//! The node that runs a plan renews a lease in the database. If the lease expires, any node takes the plan over. It
//! completes the plan if the irreversible steps have started, and otherwise undoes it.

use super::author::Author;
use super::entries::{Settings, Step, is_transient};
use super::guardrails::KnownSecrets;
use super::model_request::ModelRequest;
use super::references::Directory;
use super::stored_steps::{self, query};
use super::target::Target;
use super::writer::{Writer, run_together};
use super::{reversal, snapshot, team_tree};
use crate::auth::principal::AdminPrincipal;
use crate::error::AdminError;
use crate::routes::models::definitions::commit_change;
use crate::settings::model_documents::Edit;
use crate::settings::model_history::models_at_version;
use crate::state::Admin;
use base::clock::cluster_wall_us;
use jobs::{Job, Schedule};
use serde_json::json;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use store::audit::Actor;
use store::db::config_plans::{PlanStatus, StoredPlan, StoredStep};
use store::db::import_baselines::Baselines;
use store::error::StoreError;
use store::identity::KeyRef;
use store::role::Role;

const LEASE_US: u64 = 10_000_000;
const STEP_LEASE_US: u64 = 500;
/// The interval between renewals of a lease, and between checks for an expired lease.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// The changes of one apply, sync, import or rollback.
pub(super) struct Plan {
    /// `apply`, `sync`, `import` or `rollback`.
    pub(super) kind: &'static str,
    /// The request that changes the models and aliases, unless they cannot be changed.
    pub(super) models: Option<ModelRequest>,
    pub(super) previous_version: u64,
    pub(super) current: Settings,
    pub(super) target: Target,
    pub(super) steps: Vec<Step>,
    pub(super) baselines: Baselines,
}

/// The result of an applied plan.
pub(super) struct Completion {
    pub(super) version: u64,
    /// The errors of the deletions that were rejected after the plan could no longer be undone.
    pub(super) rejections: Vec<String>,
}

/// Stores and runs a plan. The plan runs as a job, so it continues if the client disconnects.
pub(super) async fn run(author: Author, plan: Plan) -> Result<Completion, AdminError> {
    let (sender, result) = tokio::sync::oneshot::channel();
    let jobs = author.admin.app.jobs().clone();
    let work = Some((author, plan, sender));
    jobs.schedule(Job::new("config-apply"), Schedule::until_success(POLL_INTERVAL), work, |work| {
        Box::pin(async move {
            if let Some((author, plan, sender)) = work.take() {
                // The receiver is gone if the client has disconnected.
                let _ = sender.send(store_and_run(&author, plan).await);
            }
            Ok(())
        })
    });
    result.await.unwrap_or_else(|_| Err(interrupted_error()))
}

/// Returns the error for a request that arrives while another plan is running.
pub(super) fn busy_error() -> AdminError {
    let problem = "Another apply, sync or rollback is still running. Try again when `gateway config history` shows \
                   that it has ended.";
    AdminError::Conflict { field: "plan".to_owned(), problem: problem.to_owned() }
}

fn interrupted_error() -> AdminError {
    AdminError::Indeterminate(
        "The cluster will either complete or undo all changes. Run `gateway config history` before you try again."
            .to_owned(),
    )
}

async fn store_and_run(author: &Author, plan: Plan) -> Result<Completion, AdminError> {
    let mut counts = BTreeMap::<&str, u64>::new();
    plan.steps.iter().for_each(|step| *counts.entry(step.section.name()).or_default() += 1);
    let stored = StoredPlan {
        id: cluster_wall_us(),
        kind: plan.kind.to_owned(),
        status: PlanStatus::Applying,
        actor_key: author.principal.caller.as_ref().map(|caller| caller.key_id()),
        previous_version: plan.previous_version,
        summary: json!(counts).to_string(),
        epoch: 0,
    };
    let directory = Directory::new(&plan.current).with_ids(&plan.target.settings);
    let steps: Vec<StoredStep> = plan
        .steps
        .iter()
        .enumerate()
        .map(|(position, step)| stored_steps::encode(position, step, &directory))
        .collect();
    // Storing the steps of a large plan takes a part of the first lease.
    let lease_until = cluster_wall_us() + LEASE_US + steps.len() as u64 * STEP_LEASE_US;
    let insert = author.admin.identity.database().insert_plan(&stored, &steps, &plan.baselines, lease_until);
    if !query(&author.admin, insert).await? {
        return Err(busy_error());
    }
    let run = Run { author, plan: &stored };
    run.while_leased(lease_until, run.apply(plan)).await
}

/// Starts the job that takes over a plan whose node has failed.
pub(crate) fn start(admin: &Admin) {
    let job = Job::new("config-recovery").needs_database();
    admin.app.jobs().schedule(job, Schedule::every(POLL_INTERVAL), admin.clone(), |admin| {
        Box::pin(async move { Ok(recover(admin).await?) })
    });
}

async fn recover(admin: &Admin) -> Result<(), AdminError> {
    let now = cluster_wall_us();
    let abandoned = admin.identity.database().take_over_plan(now, now + LEASE_US);
    let Some(plan) = admin.identity.run_while_up(abandoned).await.map_err(StoreError::from)? else { return Ok(()) };
    tracing::warn!(status = plan.status.as_str(), "resuming an interrupted configuration change");
    let actor = match plan.actor_key {
        Some(id) => {
            let key = admin.identity.key(&KeyRef::Id(id)).await?.caller;
            Actor::user(&key.key_name, &key.key_prefix).with_role(Role::RootAdmin)
        }
        None => Actor::root(),
    };
    // The plan was authorized when it was stored.
    let author = Author { admin: admin.clone(), principal: AdminPrincipal::root(actor) };
    let run = Run { author: &author, plan: &plan };
    for problem in run.while_leased(now + LEASE_US, run.resume()).await? {
        tracing::warn!(problem, "skipped a step of an interrupted configuration change");
    }
    Ok(())
}

/// A plan on which this node has the lease.
struct Run<'a> {
    author: &'a Author,
    plan: &'a StoredPlan,
}

impl Run<'_> {
    /// Runs `work` while renewing the lease, and cancels it when the lease is lost.
    async fn while_leased<T>(
        &self,
        mut lease_until: u64,
        work: impl Future<Output = Result<T, AdminError>>,
    ) -> Result<T, AdminError> {
        let database = self.author.admin.identity.database();
        let renew = async {
            loop {
                tokio::time::sleep(POLL_INTERVAL).await;
                let now = cluster_wall_us();
                let Some(left_us) = lease_until.checked_sub(now) else { return };
                let renewal = database.renew_plan_lease(self.plan, now + LEASE_US);
                match tokio::time::timeout(Duration::from_micros(left_us), renewal).await {
                    Ok(Ok(true)) => lease_until = now + LEASE_US,
                    Ok(Ok(false)) | Err(_) => return,
                    Ok(Err(error)) => tracing::warn!(%error, "failed to renew the lease on a configuration change"),
                }
            }
        };
        tokio::select! {
            biased;
            () = renew => Err(interrupted_error()),
            result = Box::pin(work) => result,
        }
    }

    async fn update(&self, status: PlanStatus) -> Result<(), AdminError> {
        let admin = &self.author.admin;
        if !query(admin, admin.identity.database().update_plan(self.plan, status)).await.unwrap_or(false) {
            return Err(interrupted_error());
        }
        if !status.is_running() {
            let StoredPlan { kind, previous_version, summary, .. } = self.plan;
            let changes: serde_json::Value = serde_json::from_str(summary).unwrap_or_default();
            let detail = json!({ "status": status.as_str(), "previous_version": previous_version, "changes": changes });
            self.author.audit("config.plan", "config", kind, detail).await;
        }
        Ok(())
    }

    async fn apply(&self, plan: Plan) -> Result<Completion, AdminError> {
        let Plan { models, current, target, steps, .. } = plan;
        let version = match self.write_models(models).await {
            Ok(version) => version,
            Err(error) if is_transient(&error) => return Err(self.fail(error, false).await),
            Err(error) => return self.update(PlanStatus::Undone).await.and(Err(error)),
        };
        let writer = Writer::new(self.author, &current, &target);
        let (reversible, deletions) =
            steps.split_at(steps.iter().position(Step::is_irreversible).unwrap_or(steps.len()));
        let result = async {
            for group in reversible.chunk_by(run_together) {
                writer.write(group).await?;
            }
            writer.write_sources().await
        };
        if let Err(error) = result.await {
            self.update(PlanStatus::Undoing).await?;
            return Err(self.fail(error, true).await);
        }
        if !deletions.is_empty() {
            self.update(PlanStatus::Finishing).await?;
        }
        let rejections = writer.write_all(deletions).await.map_err(|_| interrupted_error())?;
        self.update(PlanStatus::Applied).await?;
        Ok(Completion { version, rejections })
    }

    /// Changes the models and aliases, and returns the new version. Every plan creates a version, so that a version
    /// identifies the plans that came after it.
    async fn write_models(&self, request: Option<ModelRequest>) -> Result<u64, AdminError> {
        let previous = self.plan.previous_version;
        if let Some(request) = request {
            let version = request.commit(self.author, previous).await?;
            if version != previous {
                return Ok(version);
            }
        }
        self.author.admin.settings.models.add_version(previous, &self.author.principal.actor.to_string()).await
    }

    /// Undoes the plan after `cause` has stopped it, and returns the error for the client.
    async fn fail(&self, cause: AdminError, has_started_steps: bool) -> AdminError {
        let undo = async {
            let steps = stored_steps::load(&self.author.admin, self.plan).await?;
            self.undo(if has_started_steps { steps } else { Vec::new() }).await
        };
        match undo.await {
            Ok(problems) if problems.is_empty() && matches!(cause, AdminError::Unavailable(_)) => cause,
            Ok(problems) if problems.is_empty() => {
                AdminError::invalid("settings", format!("{cause} Nothing was changed."))
            }
            Ok(problems) => AdminError::invalid(
                "settings",
                format!("{cause} These changes could not be undone: {}", problems.join(" ")),
            ),
            Err(_) => AdminError::Indeterminate(format!(
                "{cause} The cluster will undo all changes as soon as it can. Run `gateway config history` before you \
                 try again."
            )),
        }
    }

    /// Continues a plan that another run has abandoned. Returns the problems that it skips.
    async fn resume(&self) -> Result<Vec<String>, AdminError> {
        let steps = stored_steps::load(&self.author.admin, self.plan).await?;
        if self.plan.status != PlanStatus::Finishing {
            return self.undo(steps).await;
        }
        let first = steps.iter().position(Step::is_irreversible).unwrap_or(steps.len());
        let target = Target::default();
        let rejections = Writer::new(self.author, &target.settings, &target).write_all(&steps[first..]).await?;
        self.update(PlanStatus::Applied).await?;
        Ok(rejections)
    }

    /// Undoes the stored `steps`, whether or not they have run. Returns the problems that it skips.
    async fn undo(&self, mut steps: Vec<Step>) -> Result<Vec<String>, AdminError> {
        let mut problems = Vec::from_iter(self.undo_models().await?);
        let current = snapshot::read_latest(&self.author.admin).await?;
        steps.retain(|step| !step.is_irreversible());
        steps.reverse();
        let admin = &self.author.admin;
        let secrets = KnownSecrets::read(admin).await;
        let mut target = reversal::reverse(&current, &steps, &secrets, admin.app.admission.is_finalized());
        target.settings.assign_ids(&current)?;
        // Undoing only restores earlier settings, which the plan's author may not be allowed to set.
        let root =
            Author { admin: admin.clone(), principal: AdminPrincipal::root(self.author.principal.actor.clone()) };
        let writer = Writer::new(&root, &current, &target);
        problems.extend(writer.write_all(&current.steps_to(&target.settings, team_tree::order)).await?);
        writer.write_sources().await?;
        problems.extend(target.notes);
        self.update(PlanStatus::Undone).await?;
        Ok(problems)
    }

    /// Undoes the plan's change to the models and aliases, if it has made one. Returns a problem if that is impossible.
    async fn undo_models(&self) -> Result<Option<String>, AdminError> {
        let Author { admin, principal } = self.author;
        snapshot::catch_up(admin).await?;
        let models = &admin.settings.models;
        let previous = self.plan.previous_version;
        let Some(change) = models.history().await.into_iter().find(|change| change.number == previous + 1) else {
            let is_lost = models.sync_status().await.0 > previous;
            return Ok(is_lost.then(|| "The earlier models and aliases are no longer in the history.".to_owned()));
        };
        if change.by != principal.actor.to_string() || change.before == change.after {
            return Ok(None);
        }
        let edit: Edit = Arc::new(move |added, _| {
            *added = models_at_version(std::slice::from_ref(&change), added, previous).ok_or(AdminError::Internal)?;
            Ok(())
        });
        let subject = ("config.rollback", &*previous.to_string());
        match commit_change(admin, principal.clone(), edit, None, subject, json!({})).await {
            Err(error) if is_transient(&error) => Err(error),
            result => Ok(result.err().map(|error| error.to_string())),
        }
    }
}
