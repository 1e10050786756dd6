//! Scripted scenarios for sessions. Disabling any of the session rules lets an agent run exceed its budget.

use super::test_cluster::{Rig, tenant_request};
use super::{BURST, LIMIT, SECOND, token_limits};
use crate::entry::{Op, SessionStart};
use crate::model::{KeyId, NodeId, QuotaLimit, QuotaWindow, Quotas, Scope, Spend, TenantLimits};
use crate::rules::Rules;

const BUDGET: u64 = 500;
/// The cost of each test request in nano-USD. It is used both as the reserved maximum and as the actual cost.
const COST: u64 = 400;

/// The state of one session test scenario: the simulated cluster, the limits of the agent session that all nodes share,
/// and the total cost of the requests sent so far.
struct Run {
    rig: Rig,
    session: TenantLimits,
    spent: u64,
}

impl Run {
    fn new(rules: Rules) -> Self {
        let quotas = Quotas::default().with(QuotaWindow::Total.budget(), Some(QuotaLimit::hard(BUDGET)));
        let scope = Scope::session(KeyId([7; 16]), [0x80; 8]);
        let session = TenantLimits { quotas, ..TenantLimits::unlimited(scope, 1) };
        let mut rig = Rig::new(3, rules, token_limits(LIMIT));
        let start = SessionStart { per_day: 1, ..SessionStart::default() };
        rig.propose(vec![
            Op::RollDay { day: 1 },
            Op::RollMonth { month: 1 },
            Op::BeginSession { limits: session, start },
        ]);
        Self { rig, session, spent: 0 }
    }

    /// Submits a request to a node, and sends it if it is admitted.
    fn call(&mut self, node: usize) -> Option<crate::holder::Ticket> {
        let mut request = tenant_request(5, BURST / 100, None, &[self.session]);
        request.spend.cost_nano_usd = COST;
        let ticket = self.rig.admit_copies(node, 1, &request).pop()?;
        let sent = self.rig.send(node, ticket, BURST / 100)?;
        self.spent += COST;
        Some(sent)
    }

    fn end(&mut self, node: usize, ticket: crate::holder::Ticket) {
        let used = Spend { tokens: BURST / 100, cost_nano_usd: COST, ..Spend::default() };
        self.rig.holder(node).settle(ticket, used);
        self.rig.exchange_all();
    }
}

/// Runs the scenario `schedule` twice. Asserts that the session's budget holds with all ledger rules enabled, and that
/// it is exceeded with the rule `letter` disabled.
fn check(letter: char, schedule: impl Fn(&mut Run)) {
    let spent = |rules| {
        let mut run = Run::new(rules);
        schedule(&mut run);
        assert_eq!(run.rig.state.digest(), run.rig.replay_digest());
        run.spent
    };
    assert_eq!(spent(Rules::ALL), COST, "with every rule on, one request fits the budget, and goes");
    assert!(spent(Rules::without(letter)) > BUDGET, "without rule ({letter}) the budget must break");
}

#[test]
fn with_rule_m_off_sub_agents_in_parallel_spend_the_budget_several_times() {
    check('m', |run| {
        let tickets: Vec<_> = (0..3).map(|node| (node, run.call(node))).collect();
        tickets.into_iter().for_each(|(node, ticket)| ticket.into_iter().for_each(|ticket| run.end(node, ticket)));
    });
}

#[test]
fn with_rule_n_off_the_budget_spent_by_a_lost_process_is_spent_again() {
    check('n', |run| {
        let lost = run.call(1);
        assert!(lost.is_some());
        run.rig.start_node(1, "another boot", 2);
        run.call(1);
    });
}

#[test]
fn a_restarting_nodes_reservation_counts_as_held_until_it_is_corrected_or_the_node_is_fenced() {
    let node = NodeId(1);
    let unused_and_held = |run: &Run| {
        let headroom = run.rig.state.quota_headroom(&run.session, QuotaWindow::Total.budget()).unwrap();
        (headroom.unused, headroom.held)
    };
    let restarted = || {
        let mut run = Run::new(Rules::ALL);
        let lost = run.call(1);
        assert!(lost.is_some());
        run.rig.start_node(1, "another boot", 2);
        assert_eq!(unused_and_held(&run), (BUDGET, COST));
        run
    };

    let mut run = restarted();
    let (incarnation, seq, _) = run.rig.state.correctable_charges(node)[0];
    let used = Spend { cost_nano_usd: 30, ..Spend::default() };
    run.rig.propose(vec![Op::Correct { node, incarnation, seq, used }]);
    assert_eq!(unused_and_held(&run), (BUDGET - 30, 0));

    let mut run = restarted();
    let incarnation = run.rig.state.lease_id(node).unwrap().incarnation;
    // A node can be fenced only after its lease has ended.
    run.rig.disconnect(1);
    run.rig.run(10 * SECOND);
    run.rig.propose(vec![Op::Fence { node, incarnation, by: "operator".into() }]);
    assert_eq!(unused_and_held(&run), (BUDGET - COST, 0));
}

#[test]
fn with_rule_o_off_an_agent_that_pauses_resumes_with_a_new_budget() {
    check('o', |run| {
        let ticket = run.call(0).unwrap();
        run.end(0, ticket);
        run.rig.run(SECOND);
        run.rig.propose(vec![Op::RollDay { day: 2 }, Op::Checkpoint]);
        run.call(2);
    });
}

#[test]
fn a_tool_call_counter_is_kept_exactly_as_long_as_its_session() {
    let mut run = Run::new(Rules::ALL);
    let scope = run.session.scope;
    let quotas = Quotas::default().with(QuotaWindow::Total.requests(), Some(QuotaLimit::hard(5)));
    let counter = TenantLimits { quotas, ..TenantLimits::unlimited(scope.tool_call_counter(), 1) };
    let request = tenant_request(5, 0, None, &[run.session, counter]);
    let ticket = run.rig.admit_copies(0, 1, &request).pop().unwrap();
    let ticket = run.rig.send(0, ticket, 0).unwrap();
    run.rig.holder(0).settle(ticket, Spend::default());
    run.rig.exchange_all();
    let pass_days = |run: &mut Run, days: std::ops::Range<u64>| {
        run.rig.propose(days.map(|day| Op::RollDay { day }).chain([Op::Checkpoint]).collect());
    };
    pass_days(&mut run, 2..6);
    let ticket = run.call(0).unwrap();
    run.end(0, ticket);
    pass_days(&mut run, 6..12);
    let sessions = run.rig.state.sessions_after(None, None, 10);
    let calls: Vec<_> = sessions.iter().map(|session| session.tool_calls.map(|quota| quota.used)).collect();
    assert_eq!(calls, [Some(1)]);
    pass_days(&mut run, 12..15);
    assert_eq!(run.rig.state.tenant_limits(counter.scope), None);
}
