//! Embeds the migrations of both databases from `migrations/` as text.
//!
//! The sqlx macro for this is avoided because it compiles every database driver a second time, for the build host.

use sqlx::SqlSafeStr;
use sqlx::migrate::{Migration, MigrationType, Migrator};

/// A migration: its file name, which contains the version and a description, and its SQL text.
pub type MigrationFile = (&'static str, &'static str);

const SQLITE: &[MigrationFile] = &[
    ("0001_identity_and_usage", include_str!("../../migrations/sqlite/0001_identity_and_usage.sql")),
    ("0002_users_teams_roles", include_str!("../../migrations/sqlite/0002_users_teams_roles.sql")),
    ("0003_quotas_and_prices", include_str!("../../migrations/sqlite/0003_quotas_and_prices.sql")),
    ("0004_usage_windows_and_shipping", include_str!("../../migrations/sqlite/0004_usage_windows_and_shipping.sql")),
    ("0010_responses", include_str!("../../migrations/sqlite/0010_responses.sql")),
    ("0011_usage_without_index_by_key", include_str!("../../migrations/sqlite/0011_usage_without_index_by_key.sql")),
    ("0012_clusters", include_str!("../../migrations/sqlite/0012_clusters.sql")),
    ("0013_earlier_secrets", include_str!("../../migrations/sqlite/0013_earlier_secrets.sql")),
    ("0014_indexes_of_keys", include_str!("../../migrations/sqlite/0014_indexes_of_keys.sql")),
    ("0015_responses_held", include_str!("../../migrations/sqlite/0015_responses_held.sql")),
    ("0016_price_terms", include_str!("../../migrations/sqlite/0016_price_terms.sql")),
    ("0017_usage_of_sessions", include_str!("../../migrations/sqlite/0017_usage_of_sessions.sql")),
    ("0018_sessions", include_str!("../../migrations/sqlite/0018_sessions.sql")),
    ("0019_firewall_findings", include_str!("../../migrations/sqlite/0019_firewall_findings.sql")),
    ("0020_usage_tags", include_str!("../../migrations/sqlite/0020_usage_tags.sql")),
    ("0021_usage_sums", include_str!("../../migrations/sqlite/0021_usage_sums.sql")),
    ("0022_quota_windows", include_str!("../../migrations/sqlite/0022_quota_windows.sql")),
    ("0023_marketplace", include_str!("../../migrations/sqlite/0023_marketplace.sql")),
    ("0024_usage_sums_of_batches", include_str!("../../migrations/sqlite/0024_usage_sums_of_batches.sql")),
    ("0025_ids_at_providers", include_str!("../../migrations/sqlite/0025_ids_at_providers.sql")),
    ("0026_suspension_and_profiles", include_str!("../../migrations/sqlite/0026_suspension_and_profiles.sql")),
    ("0028_sign_in_and_roles", include_str!("../../migrations/sqlite/0028_sign_in_and_roles.sql")),
    ("0029_corrections", include_str!("../../migrations/sqlite/0029_corrections.sql")),
    ("0030_usage_sums_of_months", include_str!("../../migrations/sqlite/0030_usage_sums_of_months.sql")),
    ("0031_regions_of_teams", include_str!("../../migrations/sqlite/0031_regions_of_teams.sql")),
    ("0032_answer_caches", include_str!("../../migrations/sqlite/0032_answer_caches.sql")),
    ("0033_decisions", include_str!("../../migrations/sqlite/0033_decisions.sql")),
    ("0034_batches", include_str!("../../migrations/sqlite/0034_batches.sql")),
    ("0035_access_control", include_str!("../../migrations/sqlite/0035_access_control.sql")),
    ("0036_served_models", include_str!("../../migrations/sqlite/0036_served_models.sql")),
    ("0037_callers_with_parents", include_str!("../../migrations/sqlite/0037_callers_with_parents.sql")),
    ("0038_stored_defaults", include_str!("../../migrations/sqlite/0038_stored_defaults.sql")),
];

const POSTGRES: &[MigrationFile] = &[
    ("0001_identity_and_usage", include_str!("../../migrations/postgres/0001_identity_and_usage.sql")),
    ("0002_quotas_and_prices", include_str!("../../migrations/postgres/0002_quotas_and_prices.sql")),
    ("0003_usage_windows_and_shipping", include_str!("../../migrations/postgres/0003_usage_windows_and_shipping.sql")),
    ("0010_responses", include_str!("../../migrations/postgres/0010_responses.sql")),
    ("0011_usage_without_index_by_key", include_str!("../../migrations/postgres/0011_usage_without_index_by_key.sql")),
    ("0012_clusters", include_str!("../../migrations/postgres/0012_clusters.sql")),
    ("0013_earlier_secrets", include_str!("../../migrations/postgres/0013_earlier_secrets.sql")),
    ("0014_indexes_of_keys", include_str!("../../migrations/postgres/0014_indexes_of_keys.sql")),
    ("0015_responses_held", include_str!("../../migrations/postgres/0015_responses_held.sql")),
    ("0016_price_terms", include_str!("../../migrations/postgres/0016_price_terms.sql")),
    ("0017_usage_of_sessions", include_str!("../../migrations/postgres/0017_usage_of_sessions.sql")),
    ("0018_sessions", include_str!("../../migrations/postgres/0018_sessions.sql")),
    ("0019_firewall_findings", include_str!("../../migrations/postgres/0019_firewall_findings.sql")),
    ("0020_usage_tags", include_str!("../../migrations/postgres/0020_usage_tags.sql")),
    ("0021_usage_sums", include_str!("../../migrations/postgres/0021_usage_sums.sql")),
    ("0022_quota_windows", include_str!("../../migrations/postgres/0022_quota_windows.sql")),
    ("0023_marketplace", include_str!("../../migrations/postgres/0023_marketplace.sql")),
    ("0025_ids_at_providers", include_str!("../../migrations/postgres/0025_ids_at_providers.sql")),
    ("0026_suspension_and_profiles", include_str!("../../migrations/postgres/0026_suspension_and_profiles.sql")),
    ("0028_sign_in_and_roles", include_str!("../../migrations/postgres/0028_sign_in_and_roles.sql")),
    ("0029_corrections", include_str!("../../migrations/postgres/0029_corrections.sql")),
    ("0030_usage_sums_of_months", include_str!("../../migrations/postgres/0030_usage_sums_of_months.sql")),
    ("0031_regions_of_teams", include_str!("../../migrations/postgres/0031_regions_of_teams.sql")),
    ("0032_answer_caches", include_str!("../../migrations/postgres/0032_answer_caches.sql")),
    ("0033_decisions", include_str!("../../migrations/postgres/0033_decisions.sql")),
    ("0034_batches", include_str!("../../migrations/postgres/0034_batches.sql")),
    ("0035_access_control", include_str!("../../migrations/postgres/0035_access_control.sql")),
    ("0036_served_models", include_str!("../../migrations/postgres/0036_served_models.sql")),
    ("0037_callers_with_parents", include_str!("../../migrations/postgres/0037_callers_with_parents.sql")),
    ("0038_stored_defaults", include_str!("../../migrations/postgres/0038_stored_defaults.sql")),
];

/// The migration that converts rows from earlier releases. It is repeatable, and the same for both databases.
pub(super) const STORED_DEFAULTS_SQL: &str = include_str!("../../migrations/sqlite/0038_stored_defaults.sql");

/// A database schema, defined by its migrations.
#[derive(Clone, Copy, Debug)]
pub struct Schema {
    /// The migrations for SQLite.
    pub sqlite: &'static [MigrationFile],
    /// The migrations for PostgreSQL.
    pub postgres: &'static [MigrationFile],
}

impl Schema {
    /// The schema of the gateway's database.
    pub(crate) const GATEWAY: Self = Self { sqlite: SQLITE, postgres: POSTGRES };

    /// Returns the schema without migration 35 and those that depend on it, for tests of that migration. Migration 36
    /// stays, because this build writes the columns that it adds.
    #[cfg(test)]
    pub(crate) fn without_migration_35() -> Self {
        Self::filtered(|version| version < 35 || version == 36)
    }

    /// Returns the schema of the release whose last migration is `last`.
    #[cfg(test)]
    pub(crate) fn up_to(last: i64) -> Self {
        Self::filtered(|version| version <= last)
    }

    #[cfg(test)]
    fn filtered(is_kept: impl Fn(i64) -> bool) -> Self {
        let kept = |all: &[MigrationFile]| {
            &*all.iter().copied().filter(|file| is_kept(migration(*file).version)).collect::<Vec<_>>().leak()
        };
        Self { sqlite: kept(SQLITE), postgres: kept(POSTGRES) }
    }

    /// Returns the migrator for SQLite.
    pub(super) fn sqlite_migrator(self) -> Migrator {
        migrator(self.sqlite)
    }

    /// Returns the migrator for PostgreSQL. The caller must hold the migration lock while running it.
    pub(super) fn postgres_migrator(self) -> Migrator {
        let mut schema = migrator(self.postgres);
        schema.set_locking(false);
        schema
    }
}

fn migrator(steps: &[MigrationFile]) -> Migrator {
    let mut schema = Migrator::with_migrations(steps.iter().copied().map(migration).collect());
    // Unknown migrations from a newer release are safe, because migrations expand the schema before they contract it.
    schema.set_ignore_missing(true);
    schema
}

/// Builds a sqlx migration from an embedded file. The version, description and checksum must match what sqlx itself
/// would derive from the file, because existing databases have recorded those values.
fn migration((name, text): MigrationFile) -> Migration {
    let (version, about) = name.split_once('_').expect("a migration is named VERSION_ABOUT");
    let version = version.parse().expect("a migration's version is a number");
    let in_no_transaction = text.starts_with("-- no-transaction");
    Migration::new(
        version,
        about.replace('_', " ").into(),
        MigrationType::Simple,
        text.into_sql_str(),
        in_no_transaction,
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::Path;

    /// The embedded migrations match the files that sqlx finds in the directory, including their checksums.
    #[tokio::test]
    async fn embedded_migrations_match_the_files_that_sqlx_reads() {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("migrations");
        for (name, ours) in
            [("sqlite", Schema::GATEWAY.sqlite_migrator()), ("postgres", Schema::GATEWAY.postgres_migrator())]
        {
            let found = Migrator::new(folder.join(name)).await.unwrap();
            assert!(found.iter().count() >= 5);
            let whole = |it: &Migration| (it.version, it.description.clone(), it.checksum.clone(), it.no_tx);
            assert_eq!(found.iter().map(whole).collect::<Vec<_>>(), ours.iter().map(whole).collect::<Vec<_>>());
            assert!(found.iter().zip(ours.iter()).all(|(found, ours)| found.migration_type == ours.migration_type));
        }
    }
}
