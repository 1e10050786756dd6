//! A scripted scenario for time-based schedules. Without rule (p), one wrong clock applies a nighttime limit at noon.

use super::test_cluster::{Rig, token_limits};
use super::{BURST, LIMIT, SECOND};
use crate::entry::Op;
use crate::model::{BucketLimit, NodeId, TimeRule, TimeRuleChange, TimedSubject, TimedValue, VotePeriod};
use crate::rules::Rules;

/// Sends as many tokens as possible to a pool whose burst is scheduled to be four times as large at night, while only
/// one of the three nodes' clocks wrongly shows nighttime. Returns the number of tokens that were sent.
fn spent_at_noon(rules: Rules) -> u64 {
    let mut rig = Rig::new(3, rules, token_limits(LIMIT));
    let at_night = TimedValue::Tokens(Some(BucketLimit { burst: 4 * BURST, ..LIMIT }));
    let sets = vec![(TimedSubject::Pool("pool".into()), at_night)];
    let rule = TimeRule { name: "night".into(), text: "".into(), sets };
    let op = |change| Op::TimeRules { change, by: "".into() };
    let voters: Vec<NodeId> = (0..3).map(NodeId).collect();
    let period = Some(VotePeriod { version: 1, end_us: u64::MAX });
    let vote = TimeRuleChange::Show { node: NodeId(2), voters, rules: vec!["night".into()], period };
    rig.propose(vec![op(TimeRuleChange::Set { rule, over: 0, limits: Vec::new() }), op(vote)]);
    let limits = rig.state.pools(crate::time::Stamp(0))[0].common;
    (0..3).for_each(|node| rig.holder(node).set_pool(super::test_cluster::POOL, limits));
    rig.run(60 * SECOND);
    rig.spend(0, 60, BURST / 16);
    assert_eq!(rig.state.digest(), rig.replay_digest());
    rig.arrived_since(0)
}

#[test]
fn with_rule_p_off_one_wrong_clock_applies_the_night_limit_at_noon() {
    assert!(spent_at_noon(Rules::ALL) <= BURST + BURST / 16);
    assert!(spent_at_noon(Rules::without('p')) > 3 * BURST, "without rule (p) the limit must break");
}
