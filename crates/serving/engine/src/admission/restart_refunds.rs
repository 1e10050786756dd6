//! What the journal knows of earlier lives of the node, for what the ledger charged when they ended.

use ledger::model::{Epoch, Incarnation, Spend};
use ledger::state::Loss;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use store::usage::{Intent, Journal, JournalError, RecoveredCalls};

/// The calls of a reservation, all of them together: one, or those of a slice of quotas.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Calls {
    number: u64,
    tokens_reserved: u64,
    /// A call of which nobody wrote down the end counts as what it reserved.
    used: Spend,
}

impl Calls {
    /// Whether the reservation was that of one call, which is known: then no other can be missing.
    fn is_whole(&self, charged: Spend) -> bool {
        self.number == 1 && self.tokens_reserved == charged.tokens
    }
}

/// What the journal knows of earlier lives.
#[derive(Default)]
pub(super) struct Past {
    calls: HashMap<(Incarnation, u64), Calls>,
    /// By lease and pool: the tokens spent when its last call began.
    spent: HashMap<(Incarnation, Epoch, Arc<str>), u64>,
}

impl Past {
    /// Reads the journal for the lives that the ledger has charged something of.
    pub(super) fn read(
        journal: &Journal,
        recovered: &RecoveredCalls,
        charged: &[(Incarnation, u64, Spend)],
        losses: &[Loss],
    ) -> Result<Self, JournalError> {
        let mut past = Self::default();
        for left in &recovered.open {
            let Intent { tokens_reserved: tokens, cost_reserved_nano_usd: cost_nano_usd, .. } = left.intent;
            past.add(&left.intent, Spend { tokens, cost_nano_usd, ..Spend::default() });
        }
        let lives = charged.iter().map(|&(incarnation, ..)| incarnation);
        let lives: BTreeSet<Incarnation> = lives.chain(losses.iter().map(|loss| loss.incarnation)).collect();
        for life in lives {
            journal.calls_of(life, |intent, settled| {
                let spent = past.spent.entry((life, intent.epoch, intent.pool.clone())).or_default();
                *spent = intent.spent.max(*spent);
                let Some(settled) = settled else { return };
                let used =
                    Spend { tokens: settled.charged_tokens, cost_nano_usd: settled.cost_nano_usd, ..Spend::default() };
                past.add(intent, used);
            })?;
        }
        Ok(past)
    }

    fn add(&mut self, intent: &Intent, used: Spend) {
        let calls = self.calls.entry((intent.incarnation, intent.reservation)).or_default();
        calls.number += 1;
        calls.tokens_reserved = calls.tokens_reserved.saturating_add(intent.tokens_reserved);
        calls.used.tokens = calls.used.tokens.saturating_add(used.tokens);
        calls.used.cost_nano_usd = calls.used.cost_nano_usd.saturating_add(used.cost_nano_usd);
    }

    /// What a reservation used that was charged when its life ended: all of it, where the journal may not be whole. The
    /// charge is final then, since a later start knows no more.
    pub(super) fn used(&self, incarnation: Incarnation, seq: u64, charged: Spend, is_whole: bool) -> Spend {
        match self.calls.get(&(incarnation, seq)) {
            // Of a slice of quotas, more calls may have been lost with the journal's end.
            Some(calls) if is_whole || calls.is_whole(charged) => calls.used,
            None if is_whole => Spend::default(),
            _ => Spend { tokens: charged.tokens_in_all(), extra_tokens: 0, ..charged },
        }
    }

    /// Tokens, by life and pool, that the ledger charged and of which no call is known.
    pub(super) fn unaccounted<'a>(&self, losses: &'a [Loss]) -> BTreeMap<(Incarnation, &'a str), u64> {
        let mut tokens = BTreeMap::new();
        for loss in losses {
            let known = self.spent.get(&(loss.incarnation, loss.epoch, loss.pool.clone())).copied().unwrap_or_default();
            let rest = loss.out.saturating_sub(known.saturating_sub(loss.spent));
            if rest > 0 {
                *tokens.entry((loss.incarnation, &*loss.pool)).or_default() += rest;
            }
        }
        tokens
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ledger::model::Priority;
    use store::usage::{CallId, JournalOptions, RequestId, Settled, Status};

    fn intent(number: u8, reservation: u64, spent: u64) -> Intent {
        Intent {
            call: CallId::from(RequestId([number; 16])),
            incarnation: Incarnation(3),
            reservation,
            epoch: Epoch(2),
            spent,
            pool: "pool".into(),
            model: "model".into(),
            target: "target".into(),
            key_id: [1; 16],
            user: None,
            team: None,
            session: None,
            tag: None,
            priority: Priority(5),
            tokens_reserved: 100,
            cost_reserved_nano_usd: 0,
            counted: Default::default(),
            started_wall_us: 1,
        }
    }

    fn settled(charged_tokens: u64) -> Settled {
        Settled {
            status: Status::Ok,
            prompt_tokens: 1,
            completion_tokens: 1,
            charged_tokens,
            cost_nano_usd: 0,
            incomplete: None,
            http_status: 200,
            streamed: false,
            latency_us: 1,
            wait_us: 1,
            findings: None,
            id_at_provider: None,
            billed: None,
        }
    }

    fn loss(epoch: u64, spent: u64, out: u64) -> Loss {
        Loss { incarnation: Incarnation(3), epoch: Epoch(epoch), pool: "pool".into(), spent, out }
    }

    #[test]
    fn what_no_call_accounts_for_is_what_was_held_beyond_the_last_known_call() {
        let dir = tempfile::tempdir().unwrap();
        let journal = Journal::open(dir.path(), &JournalOptions::default()).unwrap();
        journal.intent(intent(1, 0, 400)).unwrap().settle(&settled(30)).unwrap();
        journal.intent(intent(2, 0, 500)).unwrap().void().unwrap();
        let read = |losses: &[Loss]| Past::read(&journal, &journal.recover(), &[], losses).unwrap();
        // Granted 1,000: 300 of them were told, 500 are known, so 500 may have been spent by calls that nobody knows.
        let told = [loss(2, 300, 700)];
        assert_eq!(read(&told).unaccounted(&told), BTreeMap::from([((Incarnation(3), "pool"), 500)]));
        // The ledger knows more than the journal.
        let lost = [loss(2, 600, 50)];
        assert_eq!(read(&lost).unaccounted(&lost), BTreeMap::from([((Incarnation(3), "pool"), 50)]));
        // Every unit has its call.
        let all = [loss(2, 300, 200)];
        assert_eq!(read(&all).unaccounted(&all), BTreeMap::new());
        // The calls were of another lease.
        let other = [loss(1, 300, 700), loss(2, 300, 700)];
        assert_eq!(read(&other).unaccounted(&other), BTreeMap::from([((Incarnation(3), "pool"), 1_200)]));
    }

    #[test]
    fn a_slice_of_quotas_is_charged_what_its_calls_used_and_the_open_ones_reserved() {
        let dir = tempfile::tempdir().unwrap();
        let journal = Journal::open(dir.path(), &JournalOptions::default()).unwrap();
        journal.intent(intent(1, 7, 100)).unwrap().settle(&settled(30)).unwrap();
        journal.intent(intent(2, 7, 100)).unwrap().settle(&settled(40)).unwrap();
        journal.intent(intent(3, 7, 100)).unwrap().abandon();
        journal.intent(intent(4, 8, 200)).unwrap().void().unwrap();
        drop(journal);
        let journal = Journal::open(dir.path(), &JournalOptions::default()).unwrap();
        let charged = [(Incarnation(3), 7, Spend::tokens(900)), (Incarnation(3), 8, Spend::tokens(100))];
        let past = Past::read(&journal, &journal.recover(), &charged, &[]).unwrap();
        let calls = Calls { number: 3, tokens_reserved: 300, used: Spend::tokens(30 + 40 + 100) };
        assert_eq!((past.calls.get(&(Incarnation(3), 7)), past.calls.get(&(Incarnation(3), 8))), (Some(&calls), None));
    }

    #[test]
    fn what_a_power_loss_took_is_charged_after_a_later_restart_too() {
        let options = |boot_id: &str| JournalOptions { boot_id: boot_id.into(), ..JournalOptions::default() };
        let dir = tempfile::tempdir().unwrap();
        let is_whole = |boot| Journal::open(dir.path(), &options(boot)).unwrap().recover().is_whole;
        is_whole("one");
        assert!(is_whole("one"));
        // Nothing is left of a call right before the power loss; the life after it ends at once.
        assert_eq!([is_whole("two"), is_whole("two")], [false, false]);
        // One that made a reservation had settled what was left; of its own calls the journal tells all.
        Journal::open(dir.path(), &options("two"))
            .unwrap()
            .intent(intent(1, 7, 100))
            .unwrap()
            .settle(&settled(30))
            .unwrap();
        assert!(is_whole("two"));
        let used = |is_whole| Past::default().used(Incarnation(3), 7, Spend::tokens(100), is_whole);
        assert_eq!((used(true), used(false)), (Spend::default(), Spend::tokens(100)));
    }
}
