//! Nemeses that crash, empty or pause the stores for keys and usage records. Nodes keep serving from memory, and usage
//! records wait in the journals.

use super::{FaultFuture, Injection, Nemesis, Requirement};
use crate::db::stores::{Server, postgres_skip_reason, redis_skip_reason};
use crate::history;
use crate::rng::Rng;
use anyhow::Context;
use rustix::process::Signal;

const OUTAGE_MS: (u64, u64) = (500, 5_000);

/// The nemesis that crashes and restarts PostgreSQL.
pub(super) const POSTGRES_KILL: Nemesis = Nemesis {
    name: "postgres-kill",
    description: "PostgreSQL crashes and restarts up to 5 s later",
    skip_reason: |_| postgres_skip_reason(),
    needs: Requirement::Postgres,
    inject: |injection, rng| kill(injection, rng, injection.env.db.postgres.as_ref()),
};

/// The nemesis that pauses PostgreSQL.
pub(super) const POSTGRES_PAUSE: Nemesis = Nemesis {
    name: "postgres-pause",
    description: "SIGSTOP of PostgreSQL for up to 5 s",
    skip_reason: |_| postgres_skip_reason(),
    needs: Requirement::Postgres,
    inject: |injection, rng| pause(injection, rng, injection.env.db.postgres.as_ref()),
};

/// The nemesis that temporarily replaces the PostgreSQL database with an empty one.
pub(super) const POSTGRES_EMPTY: Nemesis = Nemesis {
    name: history::POSTGRES_EMPTY,
    description: "PostgreSQL crashes, restarts empty, and gets its data back up to 5 s later",
    skip_reason: |_| postgres_skip_reason(),
    needs: Requirement::Postgres,
    inject: |injection, rng| {
        Box::pin(async move {
            let server = injection.env.db.postgres.as_ref().context("the server is not part of this run")?;
            server.kill().await?;
            server.set_empty(true)?;
            server.start().await?;
            let empty = rng.millis(OUTAGE_MS.0, OUTAGE_MS.1);
            injection.record_effect(&[], format!("empty for {empty:?}"));
            tokio::time::sleep(empty).await;
            server.kill().await?;
            server.set_empty(false)?;
            server.start().await
        })
    },
};

/// The nemesis that kills Redis and restarts it empty.
pub(super) const REDIS_KILL: Nemesis = Nemesis {
    name: "redis-kill",
    description: "Redis is killed and restarts empty up to 5 s later",
    skip_reason: |_| redis_skip_reason(),
    needs: Requirement::Redis,
    inject: |injection, rng| kill(injection, rng, injection.env.db.redis.as_ref()),
};

/// The nemesis that pauses Redis.
pub(super) const REDIS_PAUSE: Nemesis = Nemesis {
    name: "redis-pause",
    description: "SIGSTOP of Redis for up to 5 s",
    skip_reason: |_| redis_skip_reason(),
    needs: Requirement::Redis,
    inject: |injection, rng| pause(injection, rng, injection.env.db.redis.as_ref()),
};

fn kill<'a>(injection: &'a Injection<'a>, rng: &'a mut Rng, server: Option<&'a Server>) -> FaultFuture<'a> {
    Box::pin(async move {
        let server = server.context("the server is not part of this run")?;
        server.kill().await?;
        let gone = rng.millis(OUTAGE_MS.0, OUTAGE_MS.1);
        injection.record_effect(&[], format!("down for {gone:?}"));
        tokio::time::sleep(gone).await;
        server.start().await
    })
}

fn pause<'a>(injection: &'a Injection<'a>, rng: &'a mut Rng, server: Option<&'a Server>) -> FaultFuture<'a> {
    Box::pin(async move {
        let server = server.context("the server is not part of this run")?;
        server.signal(Signal::STOP).await?;
        let stopped = rng.millis(OUTAGE_MS.0, OUTAGE_MS.1);
        injection.record_effect(&[], format!("stopped for {stopped:?}"));
        tokio::time::sleep(stopped).await;
        server.signal(Signal::CONT).await
    })
}
