//! Nemeses that inject disk faults: power loss, slow or failing syncs, and a full disk.

use super::{Case, Needs, Nemesis, Strike};
use crate::db::disk::{Trouble, cannot};
use crate::history::POWER_LOSS as POWER_LOSS_NAME;
use crate::rng::Chance;
use std::time::Duration;

/// The range of the fault's duration, which gives the node and its peers time to detect the fault.
const TROUBLE_MS: (u64, u64) = (1_000, 5_000);

/// The nemesis that cuts a machine's power, so that unsynced writes are lost.
pub(super) const POWER_LOSS: Nemesis = Nemesis {
    name: POWER_LOSS_NAME,
    about: "kill -9, what was written and not synced is taken back, and the machine boots anew",
    cannot: |_| cannot(),
    needs: Needs::Disk,
    strike: |case, chance| {
        Box::pin(async move {
            let victim = case.victim(chance)?;
            victim.kill().await?;
            let lost = victim.disk()?.lose_power(chance)?;
            case.struck(&[victim.id], format!("{lost} writes lost"));
            tokio::time::sleep(chance.millis(0, 2_000)).await;
            victim.start().await
        })
    },
};

/// The nemesis that makes syncs slow.
pub(super) const SLOW_SYNC: Nemesis = Nemesis {
    name: "slow-sync",
    about: "each fsync of a node takes 20 to 500 ms more, for 1 to 5 s",
    cannot: |_| cannot(),
    needs: Needs::Disk,
    strike: |case, chance| {
        Box::pin(async move {
            let more_ms = u32::try_from(chance.within(20, 500)).unwrap_or(500);
            trouble(case, chance, Trouble::SlowSync(more_ms), false).await
        })
    },
};

/// The nemesis that makes syncs fail.
pub(super) const SYNC_FAILS: Nemesis = Nemesis {
    name: "sync-fails",
    about: "fsync fails with EIO; the node is killed and started again when the disk is in order",
    cannot: |_| cannot(),
    needs: Needs::Disk,
    strike: |case, chance| trouble(case, chance, Trouble::SyncFails, true),
};

/// The nemesis that simulates a full disk.
pub(super) const FULL: Nemesis = Nemesis {
    name: "disk-full",
    about: "writes fail with ENOSPC; the node is killed and started again when there is space",
    cannot: |_| cannot(),
    needs: Needs::Disk,
    strike: |case, chance| trouble(case, chance, Trouble::Full, true),
};

fn trouble<'a>(case: &'a Case<'a>, chance: &'a mut Chance, trouble: Trouble, restarts: bool) -> Strike<'a> {
    Box::pin(async move {
        let victim = case.victim(chance)?;
        let disk = victim.disk()?;
        let before = disk.struck()?;
        disk.set(trouble)?;
        tokio::time::sleep(chance.millis(TROUBLE_MS.0, TROUBLE_MS.1)).await;
        disk.set(Trouble::None)?;
        let times = disk.struck()? - before;
        if times > 0 {
            case.struck(&[victim.id], format!("{trouble:?}, {times} times"));
        }
        if restarts {
            // The node may have exited on its own, which is a valid way to stop participating.
            if victim.wait_exit(Duration::from_millis(1)).await.is_err() {
                victim.kill().await?;
            }
            victim.start().await?;
        }
        anyhow::ensure!(times > 0, "nothing was written or synced");
        Ok(())
    })
}
