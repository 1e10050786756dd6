//! Creates the backups that are due, deletes expired backups, and keeps this node's copy of the catalog current.

use super::archive::{Archive, ArchiveError, Archiver};
use super::catalog::{ATTEMPT_TIMEOUT, Catalog, Entry, Timetable};
use crate::destination::{Destination, DestinationError};
use crate::doctor::findings::BACKUP_MISSED;
use crate::doctor::production::backup_source::BackupSource;
use crate::limits::capacity::Capacity;
use crate::shared_settings::SharedSettings;
use base::clock::cluster_wall_us;
use base::format::time;
use engine::App;
use engine::observability::metrics::backups::BackupMetrics;
use engine::upstream::ObjectBody;
use gateway_config::Config;
use jobs::Outcome;
use parking_lot::Mutex;
use std::sync::Arc;
use store::db::sql::sql;

/// The reason that a backup was not created.
#[derive(Debug, thiserror::Error)]
enum AttemptError {
    #[error(transparent)]
    Archive(#[from] ArchiveError),
    #[error(transparent)]
    Destination(#[from] DestinationError),
    #[error("the backup took more than {} s. Check the database and the destination", ATTEMPT_TIMEOUT.as_secs())]
    Timeout,
}

/// The state that the backup jobs of a node share.
pub(super) struct BackupSchedule {
    pub(super) config: gateway_config::Backups,
    pub(super) timetable: Timetable,
    /// The passphrase and the location. The location identifies the catalog together with the cluster ID.
    pub(super) source: BackupSource,
    destination: Destination,
    app: Arc<App>,
    capacity: Arc<Capacity>,
    archiver: Arc<Archiver>,
    metrics: BackupMetrics,
    /// The catalog that this node last read or wrote.
    copy: Mutex<Option<Arc<Catalog>>>,
    /// Serializes this node's database operations, so that an older catalog never replaces a newer copy.
    update_lock: tokio::sync::Mutex<()>,
}

impl BackupSchedule {
    pub(super) fn new(
        config: &Config,
        app: Arc<App>,
        capacity: Arc<Capacity>,
        settings: &SharedSettings,
        archiver: Arc<Archiver>,
    ) -> Self {
        let backups = &config.backups;
        let source = settings.backups.get_or_init(|| BackupSource::from_config(backups)).clone();
        Self {
            config: backups.clone(),
            timetable: Timetable::from_config(backups),
            source,
            destination: Destination::new(
                &backups.folder,
                0o600,
                backups.bucket(),
                &config.cloud_variables,
                &app.client,
            ),
            metrics: BackupMetrics::register(&app.metrics),
            app,
            capacity,
            archiver,
            copy: Mutex::default(),
            update_lock: tokio::sync::Mutex::default(),
        }
    }

    /// Returns this node's copy of the catalog, or `None` if it has not been read yet.
    pub(super) fn catalog(&self) -> Option<Arc<Catalog>> {
        self.copy.lock().clone()
    }

    /// Reads the catalog from the database.
    pub(super) async fn refresh(&self) -> sqlx::Result<()> {
        self.update(|_| None::<()>).await.map(drop)
    }

    /// Computes the passphrase fingerprint before the production checklist needs it.
    pub(super) async fn prepare_fingerprint(&self) {
        if let Some(cluster) = self.cluster() {
            self.source.prepare(&cluster).await;
        }
    }

    /// Creates a backup if one is due and no other node is creating it.
    pub(super) async fn back_up_if_due(&self) -> Outcome {
        let now_us = cluster_wall_us();
        let is_due = self.catalog().is_none_or(|catalog| catalog.due_us(self.timetable, now_us) <= now_us);
        // A leader that has lost its majority can have outdated cluster state.
        let is_current = self.app.limit_status.is_confirmed() && self.capacity.has_ledger_state();
        let Some(cluster) = self.cluster().filter(|_| is_due && is_current) else { return Ok(()) };
        let start = self.update(|catalog| catalog.start(self.timetable, &cluster, self.node(), cluster_wall_us()));
        let Some(name) = start.await? else { return Ok(()) };
        let file = format!("{}{name}", self.source.location);
        let written = tokio::time::timeout(ATTEMPT_TIMEOUT, self.write(&name, &cluster)).await;
        match written.unwrap_or(Err(AttemptError::Timeout)) {
            Ok((bytes, fingerprint)) => {
                let complete = self.update(|catalog| {
                    catalog.complete(&name, bytes, self.config.keep).then(|| {
                        fingerprint.as_ref().is_some_and(|fingerprint| catalog.replace_passphrase(fingerprint))
                    })
                });
                let is_changed =
                    complete.await?.ok_or_else(|| format!("the backup {file} took too long, and was started again"))?;
                if is_changed {
                    tracing::warn!(
                        file,
                        "the backup passphrase has changed since the previous backup; save the new passphrase, and \
                         compare the nodes with `gateway doctor --production`"
                    );
                }
                tracing::info!(file, bytes, "created a scheduled backup");
                Ok(())
            }
            Err(cause) => {
                let error = format!("Node {} could not back up to {}: {cause}", self.node(), self.source.location);
                let fail = |catalog: &mut Catalog| {
                    catalog.fail(&name, &error);
                    Some(())
                };
                if let Err(cause) = self.update(fail).await {
                    tracing::warn!(%cause, "failed to record the failure of a scheduled backup");
                }
                Err(error.into())
            }
        }
    }

    /// Writes a backup, and returns its size and the fingerprint of its passphrase.
    async fn write(&self, name: &str, cluster: &str) -> Result<(u64, Option<String>), AttemptError> {
        let permit = self.destination.reserve()?;
        let Archive { file, bytes } = self.archiver.create().await?;
        self.destination.write(name, ObjectBody::File(Arc::new(file)), permit).await?;
        Ok((bytes, self.source.current_fingerprint(cluster).await))
    }

    /// Deletes the expired files that this node is responsible for. The leader deletes the files that it can reach.
    /// Each node also deletes the files that it wrote, because a folder need not be shared.
    pub(super) async fn delete_expired(&self) -> Outcome {
        let Some(catalog) = self.catalog() else { return Ok(()) };
        let group = self.capacity.leader().group();
        let is_leader = group.leadership().borrow().is_leader;
        for Entry { name, node, .. } in &catalog.expired {
            let is_own = *node == self.node();
            if !is_own && !is_leader {
                continue;
            }
            let is_deleted = self.destination.delete(name).await;
            let is_deleted = is_deleted.map_err(|cause| {
                format!("Could not delete the expired backup {}{name}: {cause}", self.source.location)
            })?;
            if is_deleted || is_own || group.members().iter().all(|member| member.id != *node) {
                let forget = |catalog: &mut Catalog| {
                    catalog.expired.retain(|entry| entry.name != *name);
                    Some(())
                };
                self.update(forget).await?;
            }
        }
        Ok(())
    }

    /// Updates the metrics and the `doctor` finding from this node's copy of the catalog.
    pub(super) fn publish(&self) {
        let Some(catalog) = self.catalog() else { return };
        let now_us = cluster_wall_us();
        let due_us = catalog.due_us(self.timetable, now_us);
        let deadline_us = due_us + self.timetable.grace_us;
        let last_success_us = catalog.backups.last().map(|backup| backup.started_us);
        self.metrics.set(self.destination.label(), last_success_us, deadline_us);
        // The text identifies the alert, so it is the same on all nodes and does not change while the backup is missed.
        let notice = (now_us > deadline_us).then(|| {
            let last = last_success_us.map_or_else(|| "never".to_owned(), time);
            format!(
                "The backup to {} that was due at {} is missing. Last success: {last}",
                self.source.location,
                time(due_us)
            )
        });
        self.app.set_notices(BACKUP_MISSED, notice.into_iter().collect());
    }

    /// Applies `change` to the stored catalog, and repeats it if another node changed the catalog in the meantime.
    /// Returns `None` if this node has not joined a cluster yet.
    async fn update<T: Send>(&self, change: impl Fn(&mut Catalog) -> Option<T> + Sync) -> sqlx::Result<Option<T>> {
        let Some(cluster) = self.cluster() else { return Ok(None) };
        let _guard = self.update_lock.lock().await;
        let database = self.app.identity.database();
        let query = |text| sql(text).bind(cluster.as_str()).bind(self.source.location.as_str());
        let encode = |catalog: &Catalog| serde_json::json!(catalog).to_string();
        let update = async {
            loop {
                let select = query("SELECT catalog FROM backup_catalogs WHERE cluster_id = $1 AND destination = $2");
                let Some(row) = database.fetch_optional(select).await? else {
                    let insert = query(
                        "INSERT INTO backup_catalogs (cluster_id, destination, catalog) VALUES ($1, $2, $3) \
                         ON CONFLICT DO NOTHING",
                    );
                    database.run(insert.bind(encode(&Catalog::new(cluster_wall_us())).as_str())).await?;
                    continue;
                };
                let text = row.text("catalog")?;
                let stored: Catalog = serde_json::from_str(&text).map_err(|error| sqlx::Error::Decode(error.into()))?;
                let mut catalog = stored.clone();
                let result = change(&mut catalog);
                let replace = query(
                    "UPDATE backup_catalogs SET catalog = $3 \
                     WHERE cluster_id = $1 AND destination = $2 AND catalog = $4",
                );
                if catalog == stored
                    || database.run(replace.bind(encode(&catalog).as_str()).bind(text.as_str())).await? > 0
                {
                    return Ok((catalog, result));
                }
            }
        };
        let (catalog, result) = self.app.identity.run_while_up(update).await?;
        *self.copy.lock() = Some(Arc::new(catalog));
        self.publish();
        Ok(result)
    }

    fn cluster(&self) -> Option<String> {
        self.capacity.leader().group().cluster_id().map(hex::encode)
    }

    fn node(&self) -> u64 {
        self.capacity.leader().group().identity().node_id
    }
}
