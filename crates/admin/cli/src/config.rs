//! `gateway config`: exports and applies the cluster's runtime settings as TOML files, for use in version control.

mod check;
mod file;
mod omissions;
mod report;
mod source;

use super::Context;
use super::failure::Failure;
use admin_api::Request;
use admin_api::limits::pools::{self, ModelLimitsQuery};
use admin_api::models::config::{self, RollBackConfigRequest};
use admin_api::models::config_plans::{
    self as plans, ApplySettingsRequest, DiffSettingsRequest, ExportSettingsQuery, PlanOutcome, RollBackSettingsRequest,
};
use clap::{Args, Subcommand};
use report::{ChangeReport, render_history};
use serde_json::json;
use source::Source;
use std::path::{Path, PathBuf};

#[derive(Debug, Args)]
pub(super) struct Files {
    /// TOML settings file, such as one created by `gateway config export`, or a folder of `*.toml` files. Use `-` to read
    /// from standard input.
    file: PathBuf,
}

#[derive(Debug, Subcommand)]
pub(super) enum ConfigCommand {
    /// List applies, syncs, imports, rollbacks and changes to models and aliases, newest first.
    History,
    /// Export all cluster settings as TOML. A note at the top of the output lists the secrets and the runtime state
    /// that are never exported.
    Export {
        /// Also export all personal API keys, and all users who come from SSO or SCIM.
        #[arg(long)]
        people: bool,
    },
    /// Check the syntax, fields and values of settings files, without a gateway or a key.
    Check(Files),
    /// Show what `gateway config apply` would change, and the drift that it would leave. Exits with code 3 if there are
    /// changes or drift.
    #[command(after_help = "Examples:\n  \
                            gateway config diff cluster.toml")]
    Diff {
        #[command(flatten)]
        files: Files,
        /// Also show what `gateway config apply --prune` would delete.
        #[arg(long)]
        prune: bool,
    },
    /// Apply settings files. Shows the changes first. The cluster then makes all of them or none, even if this command
    /// is interrupted.
    #[command(after_help = "Examples:\n  \
                            gateway config apply cluster.toml --dry-run\n  \
                            gateway config apply cluster.toml --prune")]
    Apply {
        #[command(flatten)]
        files: Files,
        /// Show what would change without applying it.
        #[arg(long)]
        dry_run: bool,
        /// Delete the entries that were applied under the same `owner` and are no longer in the files. API keys are
        /// permanently revoked.
        #[arg(long)]
        prune: bool,
        /// Confirm that `--prune` deletes the models of files that no longer have any.
        #[arg(long)]
        delete_all_models: bool,
        /// The `reviewed_version` from `gateway config diff`. Nothing is applied if the plan has changed since then.
        #[arg(long, value_name = "VERSION", value_parser = clap::builder::NonEmptyStringValueParser::new())]
        if_version: Option<String>,
    },
    /// Undo the most recent apply, sync or import, or all of them and all changes to models and aliases after a version.
    /// Never restores a revoked API key or a forgotten user.
    #[command(after_help = "Examples:\n  \
                            gateway config rollback\n  \
                            gateway config rollback 7 --dry-run")]
    Rollback {
        /// Version to restore, as shown by `gateway config history`. Without a version, only the most recent apply,
        /// sync or import is undone, and later edits are kept.
        version: Option<u64>,
        /// Show what would change without applying it.
        #[arg(long)]
        dry_run: bool,
    },
}

impl ConfigCommand {
    pub(super) async fn run(self, context: &Context) -> Result<(), Failure> {
        match self {
            ConfigCommand::History => history(context).await,
            ConfigCommand::Export { people } => export(context, people).await,
            ConfigCommand::Check(files) => check(context, &files.file),
            ConfigCommand::Diff { files, prune } => diff(context, &files.file, prune).await,
            ConfigCommand::Apply { files, dry_run, prune, delete_all_models, if_version } => {
                let options =
                    ApplySettingsRequest { prune, delete_all_models, dry_run, if_version, ..Default::default() };
                apply(context, &files.file, options).await
            }
            ConfigCommand::Rollback { version, dry_run } => roll_back(context, version, dry_run).await,
        }
    }
}

async fn history(context: &Context) -> Result<(), Failure> {
    let history = context.client.call(config::HISTORY.request()).await?;
    // The model history is also available without the database.
    let plans = match context.client.call(plans::LIST.request()).await {
        Ok(list) => list.into_inner().plans,
        Err(failure) => {
            context.output.print_notes(&[format!("Applies are not shown. {failure}")]).map(|()| Vec::new())?
        }
    };
    let mut all = history.json().clone();
    all["plans"] = json!(plans);
    context.output.show(&all, |_| render_history(&history, &plans))
}

async fn export(context: &Context, people: bool) -> Result<(), Failure> {
    let export = context.client.call_slow(plans::EXPORT.with_query(&ExportSettingsQuery { people })).await?;
    let limits = context.client.call(pools::LIST.with_query(&ModelLimitsQuery { stale: true })).await?;
    let limits = omissions::limits_in_effect(&limits.pools);
    // The original JSON includes the sections that a later release has added.
    let mut document = export.json()["settings"].as_object().cloned().unwrap_or_default();
    let text = format!(
        "# Cluster settings as of version {}. This file contains no secrets.\n{}\n{}",
        export.version,
        omissions::header_comments(&export, &limits),
        file::to_toml(&document)?
    );
    document.extend(
        [
            ("version", json!(export.version)),
            ("omitted_keys", json!(export.omitted_keys)),
            ("not_included", json!(export.not_included)),
            ("limits_in_effect", json!(limits)),
        ]
        .map(|(name, value)| (name.to_owned(), value)),
    );
    context.output.show(&document, |_| text)
}

fn check(context: &Context, path: &Path) -> Result<(), Failure> {
    let problems = check::find_problems(&Source::read(path)?, path);
    let text = if problems.is_empty() { "No problems found.".to_owned() } else { problems.join("\n") };
    context.output.show(&json!({ "problems": problems }), |_| text)?;
    let failure = || Failure::rejected(format!("Cannot use {}. Fix the problems listed above.", path.display()));
    problems.is_empty().then_some(()).ok_or_else(failure)
}

async fn diff(context: &Context, path: &Path, prune: bool) -> Result<(), Failure> {
    let source = Source::read(path)?;
    let request = plans::DIFF.with_body(&DiffSettingsRequest { settings: source.settings.clone(), prune });
    let outcome = context.client.call_slow(request).await.map_err(|failure| source.name_file(failure))?.into_inner();
    let version = outcome.reviewed_version.clone();
    let mut report = ChangeReport::from(outcome);
    let text = format!("{}{}\nreviewed_version: {version}", report.render_changes(), report.render_result());
    report.reviewed_version = Some(version);
    context.output.show(&report, |_| text)?;
    let failure = || Failure::Unhealthy(format!("The cluster's settings differ from {}.", path.display()));
    report.is_empty().then_some(()).ok_or_else(failure)
}

async fn apply(context: &Context, path: &Path, options: ApplySettingsRequest) -> Result<(), Failure> {
    let source = Source::read(path)?;
    let body = ApplySettingsRequest { settings: source.settings.clone(), ..options };
    let request = |dry_run, digest| plans::APPLY.with_body(&ApplySettingsRequest { dry_run, digest, ..body.clone() });
    let mut report = run_plan(context, body.dry_run, request).await.map_err(|failure| source.name_file(failure))?;
    if !body.dry_run {
        let omitted = source.omitted_keys;
        report.missing_keys = Some(Vec::new());
        if !omitted.is_empty() {
            // The changes are in effect, so a failure to look up this hint must not fail the command.
            let export = context.client.call_slow(plans::EXPORT.request()).await.ok();
            report.missing_keys = export.map(|export| omissions::missing_keys(omitted, &export));
        }
    }
    context.output.show(&report, ChangeReport::render_result)
}

async fn roll_back(context: &Context, to: Option<u64>, dry_run: bool) -> Result<(), Failure> {
    if to.is_some()
        && let Err(Failure::Rejected(_) | Failure::Unhealthy(_)) = context.client.call(plans::LIST.request()).await
    {
        let models = context.client.call(config::ROLL_BACK.with_body(&RollBackConfigRequest { to, dry_run })).await?;
        let note = "This rollback covers only models and aliases, because the database is unavailable. Run it \
                    again later to undo the other changes of an apply.";
        let report = ChangeReport::from(PlanOutcome {
            previous_version: models.version.saturating_sub(u64::from(!dry_run && !models.changes.is_empty())),
            models: models.into_inner(),
            notes: vec![note.to_owned()],
            ..PlanOutcome::default()
        });
        return context.output.show(&report, |report| report.render_changes() + &report.render_result());
    }
    let request = |dry_run, digest| plans::ROLL_BACK.with_body(&RollBackSettingsRequest { to, dry_run, digest });
    context.output.show(&run_plan(context, dry_run, request).await?, ChangeReport::render_result)
}

/// Prints a plan's changes if the output is human-readable, and then runs exactly that plan unless `dry_run` is set.
/// `request` builds the request from its `dry_run` and `digest` fields.
async fn run_plan(
    context: &Context,
    dry_run: bool,
    request: impl Fn(bool, Option<String>) -> Request<PlanOutcome>,
) -> Result<ChangeReport, Failure> {
    let mut digest = None;
    if dry_run || context.output.is_table() {
        let preview = context.client.call_slow(request(true, None)).await?.into_inner();
        digest = Some(preview.digest.clone());
        let preview = ChangeReport::from(preview);
        if context.output.is_table() {
            crate::output::write(preview.render_changes().as_bytes())?;
        }
        if dry_run {
            return Ok(preview);
        }
    }
    let mut call = std::pin::pin!(context.client.call_slow(request(false, digest)));
    let mut is_interrupted = false;
    loop {
        tokio::select! {
            outcome = &mut call => return Ok(outcome?.into_inner().into()),
            Ok(()) = tokio::signal::ctrl_c() => {}
        }
        if std::mem::replace(&mut is_interrupted, true) {
            return Err(Failure::OutcomeUnknown(
                "Stopped waiting. The cluster will either complete or undo all changes. Run `gateway config history` \
                 to see the result."
                    .to_owned(),
            ));
        }
        context.output.progress("The cluster is already making the changes. Press Ctrl-C again to stop waiting.")?;
    }
}
