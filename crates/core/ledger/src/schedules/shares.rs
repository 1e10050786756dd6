//! Directed schedules of shares: each of their rules, when it is off, lets more than the limit through.

use super::rig::Rig;
use super::{BURST, HOLDER, LIMIT, SECOND, SPENDER, check, tokens};
use crate::model::DegradedMode;
use crate::rules::Rules;
use crate::time::LEASE_US;

/// Nearly all of the pool: a third of it for each of three nodes.
const PERCENT: u8 = 99;
const SHARE: u64 = BURST * 99 / 100 / 3;

/// Three nodes whose shares are full.
fn shared(rules: Rules) -> Rig {
    let mut rig = Rig::new(3, rules, tokens(LIMIT));
    rig.lead(2);
    rig.share_out(PERCENT);
    rig.run(4 * SECOND);
    rig
}

/// Everybody spends until nothing is left.
fn spend_all(rig: &mut Rig) {
    (0..3).for_each(|node| _ = rig.spend(node, 700, 20));
}

#[test]
fn with_rule_h_off_what_is_shared_out_is_granted_a_second_time() {
    check('h', |rules| {
        let mut rig = shared(rules);
        spend_all(&mut rig);
        rig
    });
}

#[test]
fn with_rule_i_off_the_share_of_an_owner_that_has_not_heard_is_granted_to_others() {
    check('i', |rules| {
        let mut rig = shared(rules);
        rig.cut_off(HOLDER);
        rig.share_out(0);
        rig.run(LEASE_US + 5 * SECOND);
        rig.spend(SPENDER, 400, 20);
        rig.spend(HOLDER, 400, 20);
        rig
    });
}

#[test]
fn with_rule_j_off_a_process_that_starts_again_spends_its_share_again() {
    check('j', |rules| {
        let mut rig = shared(rules);
        spend_all(&mut rig);
        rig.bring_up(HOLDER, "boot", 2);
        rig.take_share(HOLDER);
        rig.spend(HOLDER, 400, 20);
        rig
    });
}

#[test]
fn a_node_cut_off_for_ever_serves_its_share_and_no_more_and_the_others_the_rest() {
    let mut rig = shared(Rules::ALL);
    rig.cut_off(HOLDER);
    rig.pass(LEASE_US + 10 * SECOND);
    let from = rig.elapsed_us();
    let (mut alone, mut others) = (0, 0);
    for _ in 0..200 {
        alone += rig.spend(HOLDER, 8, 20) as u64 * 20;
        others += (rig.spend(SPENDER, 20, 20) + rig.spend(2, 20, 20)) as u64 * 20;
        rig.run(SECOND / 20);
    }
    assert_eq!(rig.excess(LIMIT), 0);
    let rate = LIMIT.rate.units * u64::from(PERCENT) / 300;
    let most = SHARE + rate * (rig.elapsed_us() - from) / SECOND;
    assert!(alone <= most && alone >= most * 95 / 100, "{alone} of {most}");
    assert!(others >= (BURST - SHARE) + (LIMIT.rate.units - rate) * 9, "{others}");
}

#[test]
fn capacity_comes_back_to_all_once_every_owner_has_given_up_its_share() {
    let mut rig = shared(Rules::ALL);
    rig.share_out(0);
    assert_eq!(rig.state.pools(rig.state.stamp())[0].common, tokens(LIMIT));
    rig.set_mode(DegradedMode::FailClosed, 0);
    rig.run(4 * SECOND);
    rig.spend(SPENDER, 400, 20);
    assert_eq!(rig.arrived_since(0), BURST);
    assert_eq!(rig.excess(LIMIT), 0);
}

/// What one node is served in ten seconds in which it alone wants more than there is, in percent of what the limit allows.
fn served_at_one_node(percent: u8, others_want: usize) -> u64 {
    let mut rig = Rig::new(3, Rules::ALL, tokens(LIMIT));
    rig.lead(2);
    rig.share_out(percent);
    rig.run(4 * SECOND);
    let mut served = 0;
    for look in 0..220 {
        rig.give_overflow();
        // The burst is not counted.
        let tokens = (rig.spend(HOLDER, 20, 20) + rig.spend(SPENDER, others_want, 20)) as u64 * 20;
        served += if look < 20 { 0 } else { tokens };
        rig.run(SECOND / 20);
    }
    assert_eq!(rig.excess(LIMIT), 0);
    served * 100 / (10 * LIMIT.rate.units)
}

#[test]
fn shares_that_nobody_uses_cost_nothing_while_all_is_well() {
    for (percent, others_want) in [(50, 0), (80, 0), (50, 1), (50, 2), (50, 20)] {
        let served = served_at_one_node(percent, others_want);
        assert!(served >= 95, "{served} % with {percent} % shared out, and {others_want} at another node");
    }
}
