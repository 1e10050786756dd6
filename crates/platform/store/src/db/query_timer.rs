//! Times queries for the benchmarks. Unlike the elapsed time, the CPU time depends little on the machine's other load.

use super::database::Database;
use super::sql::sql;
use base::clock::boot_us;
use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;

/// The time that a query took, in microseconds.
#[derive(Clone, Copy, Debug)]
pub(crate) struct QueryTime {
    pub(crate) elapsed_us: u64,
    /// The CPU time of this process and of the local PostgreSQL server together. It is 0 on systems other than Linux.
    cpu_us: u64,
}

impl QueryTime {
    /// Runs `query`, which uses `database`.
    pub(crate) async fn measure<T>(database: &Database, query: impl Future<Output = T>) -> (T, Self) {
        let before = cpu_ns_by_thread(database).await;
        let started_us = boot_us();
        let result = query.await;
        let elapsed_us = boot_us() - started_us;
        let after = cpu_ns_by_thread(database).await;
        let cpu_ns: u64 =
            after.iter().map(|(path, ns)| ns.saturating_sub(before.get(path).copied().unwrap_or(0))).sum();
        (result, Self { elapsed_us, cpu_us: cpu_ns / 1_000 })
    }

    /// Returns the median of each of the two times.
    pub(crate) fn median(times: &[Self]) -> Self {
        let median = |field: fn(&Self) -> u64| {
            let mut values: Vec<u64> = times.iter().map(field).collect();
            values.sort_unstable();
            values[values.len() / 2]
        };
        Self { elapsed_us: median(|time| time.elapsed_us), cpu_us: median(|time| time.cpu_us) }
    }
}

impl fmt::Display for QueryTime {
    /// Writes `ELAPSED/CPU` in milliseconds.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&format!("{}/{}", self.elapsed_us / 1_000, self.cpu_us / 1_000))
    }
}

async fn cpu_ns_by_thread(database: &Database) -> BTreeMap<PathBuf, u64> {
    let threads = std::fs::read_dir("/proc/self/task").into_iter().flatten().flatten();
    let mut folders: Vec<PathBuf> = threads.map(|thread| thread.path()).collect();
    if database.is_postgres() {
        let query =
            sql("SELECT CAST(pid AS BIGINT) AS pid FROM pg_stat_activity WHERE backend_type = 'client backend'");
        let backends = database.fetch_all(query).await.unwrap();
        folders.extend(backends.iter().map(|row| PathBuf::from(format!("/proc/{}", row.unsigned("pid").unwrap()))));
    }
    let read = |folder: PathBuf| {
        let ns = std::fs::read_to_string(folder.join("schedstat")).ok()?.split(' ').next()?.parse().ok()?;
        Some((folder, ns))
    };
    folders.into_iter().filter_map(read).collect()
}
