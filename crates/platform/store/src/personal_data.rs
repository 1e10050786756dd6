//! The inventory of personal data: every SQL table and data directory entry, and what `user forget` does with it.
//!
//! `tests/it/forget.rs` fails if the gateway has a table or an entry that is not listed here. The list of remaining
//! data that `user forget` returns is derived from this inventory.

/// A group of tables and data directory entries that are treated alike.
#[derive(Clone, Copy, Debug)]
pub struct DataStore {
    /// The SQL tables.
    pub tables: &'static [&'static str],
    /// The files and directories at the top level of a node's data directory.
    pub entries: &'static [&'static str],
    /// The effect of an erasure on this data.
    pub treatment: Treatment,
}

/// The effect of `user forget` on a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Treatment {
    /// The store contains no names, addresses or content. It can refer to a user or a key by ID.
    Anonymous,
    /// The user's names, addresses and content are erased.
    Erased,
    /// The store can still contain the user's data, and the command reports this.
    Remains {
        /// The identifier of the store in the response.
        store: &'static str,
        /// The data that remains.
        data: &'static str,
        /// Why the data remains, and when or how it is deleted.
        reason: &'static str,
    },
}

/// All places in which the gateway stores data, or to which it sends data.
pub const DATA_STORES: &[DataStore] = &[
    DataStore {
        tables: &[
            "api_keys",
            "audit_events",
            "batch_files",
            "batch_lines",
            "batches",
            "budget_requests",
            "capture_records",
            "config_plan_steps",
            "device_sign_ins",
            "directory_members",
            "directory_users",
            "invitations",
            "mcp_tokens",
            "oauth_access_tokens",
            "oauth_grants",
            "price_corrections",
            "responses",
            "responses_held",
            "scim_activity",
            "scim_members",
            "scim_resources",
            "usage_entries",
            "usage_groups",
            "usage_rejections",
            "users",
        ],
        entries: &["mcp.json"],
        treatment: Treatment::Erased,
    },
    DataStore {
        tables: &[
            "_sqlx_migrations",
            "alert_destinations",
            "alert_rules",
            "answer_caches",
            "backup_catalogs",
            "budget_corrections",
            "capture_policies",
            "capture_readers",
            "catalog_versions",
            "closed_months",
            "clusters",
            "config_plans",
            "corrected_months",
            "database_id",
            "database_moves",
            "directory_groups",
            "earlier_secrets",
            "extra_limits",
            "fallback_charges",
            "firewall_counts",
            "firewall_refusals",
            "firewall_writers",
            "former_team_names",
            "idempotency",
            "import_baselines",
            "limit_profiles",
            "mcp_grants",
            "mcp_servers",
            "mcp_sessions",
            "monthly_reports",
            "more_teams",
            "oauth_refreshes",
            "open_alerts",
            "outbox",
            "prices",
            "prompt_cache_results",
            "prompt_turns",
            "quota_repairs",
            "request_log_index",
            "request_log_summaries",
            "roles",
            "spent_elsewhere",
            "split_accounts",
            "state_origins",
            "state_owners",
            "stats_levels",
            "stats_start",
            "team_ancestors",
            "teams",
            "tenant_limits",
            "token_metadata",
            "usage_feed",
            "usage_feed_queue",
            "usage_gaps",
            "usage_shipped",
        ],
        entries: &[
            "admin-key",
            "alerts.json",
            "catalog.json",
            "clock",
            "encrypted",
            "fallback-prices-enabled",
            "file-limits.json",
            "gatewayd.lock",
            "identity",
            "key",
            "keyring.json",
            "list-prices-enabled",
            "lock",
            "marketplace",
            "oldest-key",
            "place",
            "prices.json",
            "ready.json",
            "replaced",
            "seal-key",
            "shares",
            "starts",
        ],
        treatment: Treatment::Anonymous,
    },
    DataStore {
        tables: &[
            "stats_inbox",
            "stats_pages",
            "usage_days",
            "usage_months",
            "usage_quarters",
            "usage_sessions",
            "usage_years",
        ],
        entries: &[],
        treatment: Treatment::Remains {
            store: "usage_and_ids",
            data: "Usage and audit history under the user's ID, and hashes of the user's external identifiers",
            reason: "The history keeps reports correct. The hashes keep an import, a sign-in or a chat server from \
                     restoring the user.",
        },
    },
    DataStore {
        tables: &[],
        entries: &["files"],
        treatment: Treatment::Remains {
            store: "batch_files",
            data: "The content of uploaded files and batch results",
            reason: "A background job deletes it within a minute, or after the batch ends. A node that is down \
                     deletes its copy when it starts.",
        },
    },
    DataStore {
        tables: &[],
        entries: &["captures"],
        treatment: Treatment::Remains {
            store: "captured_content",
            data: "Captured prompts and responses, which can no longer be read",
            reason: "A background job deletes them from the nodes and the bucket, starting within seconds. A node that \
                     is down deletes its files when it starts.",
        },
    },
    DataStore {
        tables: &[],
        entries: &["answers"],
        treatment: Treatment::Remains {
            store: "response_cache",
            data: "Cached responses and responses to idempotent requests",
            reason: "They are not indexed by user. Each node deletes them after `idempotency.ttl_hours`. To stop \
                     serving them from a shared cache, run `gateway cache clear`.",
        },
    },
    DataStore {
        tables: &[],
        entries: &["usage"],
        treatment: Treatment::Remains {
            store: "usage_journal",
            data: "Request tags, client programs and error messages in each node's usage journal",
            reason: "The journal is append-only. Old records are deleted when it exceeds `usage.journal_keep_mb`. \
                     Records that reach the database after this erasure keep their tags.",
        },
    },
    DataStore {
        tables: &["decision_pages"],
        entries: &[],
        treatment: Treatment::Remains {
            store: "decision_records",
            data: "Names in the error messages of rejected requests, and client programs in the request log",
            reason: "These records are stored in packed pages. They are deleted after `usage.decisions_days`.",
        },
    },
    DataStore {
        tables: &[],
        entries: &["keys.snapshot"],
        treatment: Treatment::Remains {
            store: "key_caches",
            data: "User and key names in Redis and in each node's key snapshot",
            reason: "They are replaced after `identity.cache_ttl_ms` and `identity.snapshot_refresh_ms`.",
        },
    },
    DataStore {
        tables: &[],
        entries: &["raft", "snapshots"],
        treatment: Treatment::Remains {
            store: "cluster_log",
            data: "Session names, and names in cluster events",
            reason: "The replicated log cannot be edited. Old entries are deleted when the log is compacted. An agent \
                     session is listed until 7 days after its last request.",
        },
    },
    DataStore {
        tables: &["marketplace_agreement"],
        entries: &["firewall.json", "models.json", "target-keys.json"],
        treatment: Treatment::Remains {
            store: "settings_history",
            data: "The user's key names, if the user changed models, guardrail rules or other cluster settings",
            reason: "Each version of these settings records its author until later versions replace it.",
        },
    },
    DataStore {
        tables: &[],
        entries: &["identity.db", "identity.db-shm", "identity.db-wal"],
        treatment: Treatment::Remains {
            store: "database_files",
            data: "Old row versions in the database's own files",
            reason: "The database keeps them until it reuses the space or you run `VACUUM`.",
        },
    },
    DataStore {
        tables: &[],
        entries: &[],
        treatment: Treatment::Remains {
            store: "free_text",
            data: "The user's name inside other text, such as a tag, a word list or the name of a rule",
            reason: "The gateway cannot tell whether the text refers to this user. Edit it if it does.",
        },
    },
    DataStore {
        tables: &[],
        entries: &[],
        treatment: Treatment::Remains {
            store: "external_copies",
            data: "Server logs, traces, alerts, backups, exported reports, usage feed files, and data that was sent \
                   to providers",
            reason: "They are outside the gateway, so you must delete them separately. If you restore an earlier \
                     backup, erase the user again.",
        },
    },
];
