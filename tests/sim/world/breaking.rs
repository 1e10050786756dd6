//! Injects faults into simulated nodes and recovers from them.

use super::*;

impl World {
    pub(super) fn fault(&mut self) {
        if self.now >= self.setup.busy_us {
            return;
        }
        if self.setup.useful {
            return self.strike();
        }
        let faults = self.setup.faults;
        let victim = self.chance.between(0, self.setup.nodes as u64 - 1) as usize;
        if faults.stalls {
            self.nodes[victim].paused_until = self.now + self.chance.between(100_000, 300_000);
            let next = self.chance.between(50_000, 400_000);
            self.after(next, Event::Fault);
            return;
        }
        match self.chance.between(0, 4) {
            0 if faults.crashes && self.nodes[victim].alive => self.crash(victim, 5_000_000),
            1 if faults.pauses => {
                let until = self.now + self.chance.between(50_000, 6_000_000);
                self.nodes[victim].paused_until = until;
            }
            2 if faults.partitions => {
                let one_way = self.chance.per_mille(300);
                for other in (0..self.setup.nodes).filter(|&other| other != victim) {
                    self.blocked.insert((victim, other));
                    if !one_way {
                        self.blocked.insert((other, victim));
                    }
                }
                let lasts = self.chance.between(100_000, 7_000_000);
                self.after(lasts, Event::Heal);
            }
            3 if faults.elections => self.elect_someone(),
            4 if self.setup.mode == DegradedMode::FairShare => self.change_shares(),
            _ => {}
        }
        if self.setup.provider && self.chance.per_mille(300) {
            self.refuse(victim);
        }
        if self.setup.operators {
            let worked_on = self.chance.between(0, self.setup.nodes as u64 - 1) as usize;
            self.operate(worked_on);
        }
        self.after(1_300_000, Event::Elect);
        let next = self.chance.between(300_000, 3_000_000);
        self.after(next, Event::Fault);
    }

    /// Kills a process and schedules its restart within `back_us_max`.
    pub(super) fn crash(&mut self, victim: usize, back_us_max: u64) {
        let reboot = self.chance.per_mille(400);
        let running: Vec<u64> = self.nodes[victim].running.keys().copied().collect();
        self.nodes[victim].crash();
        if !reboot {
            // The machine is still running, so its kernel closes the connections.
            for id in &running {
                self.upstream.remove(id);
                self.tenant.upstream.remove(id);
            }
            self.close_probes(victim);
        }
        self.nodes[victim].reboots = reboot;
        let back = self.chance.between(20_000, back_us_max);
        self.after(back, Event::Restart(victim));
    }

    pub(super) fn restart(&mut self, node: usize) {
        if self.nodes[node].alive || self.removed.contains(&node) {
            return;
        }
        self.nodes[node].restart(self.now, &mut self.chance, (POOL, REQUEST_US_MAX));
        let life = self.nodes[node].life;
        self.learn_pools(node);
        self.nodes[node].next_poll = None;
        self.poll_at(node, life, self.now + 1_000);
        self.after(100_000, Event::Elect);
    }

    pub(super) fn heal_everything(&mut self) {
        self.blocked.clear();
        for node in 0..self.nodes.len() {
            self.nodes[node].paused_until = 0;
            self.restart(node);
        }
        if self.setup.mode == DegradedMode::FairShare {
            // Remove the shares so that the whole pool can serve the requests that are still waiting.
            self.mode_ask = Some(self.share_out(0, 0));
        }
        self.after(1_500_000, Event::Elect);
    }
}
