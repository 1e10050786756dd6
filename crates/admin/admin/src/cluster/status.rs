//! The group as the admin routes show and change it.

use crate::capacity::Capacity;
use crate::error::AdminError;
use crate::events::part_name;
use ledger::entry::{Op, Outcome};
use ledger::model::{Incarnation, NodeId};
use ledger::state::{Digest, NodeStatus};
use ledger::time::{LEASE_US, Stamp};
use raft::group::certificates::{Nearness, nearness};
use raft::group::clocks::CLOSE_US;
use raft::group::{ChangeError, Member, MemberStatus, Role};
use raft::upgrade::NotFinalized;
use raft::{Leader, Unproposed};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;
use store::written::moment;

/// How often, and how soon, a fence is tried again while the leader's time lags behind this node's.
const FENCE_TRIES: usize = 20;
const FENCE_AGAIN: Duration = Duration::from_millis(200);

/// A change of who is in the group, or of who leads it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ClusterChange {
    /// Takes a node in that gets everything and has no vote.
    Add {
        /// Its id.
        id: u64,
        /// Its peer address.
        addr: String,
    },
    /// Gives a learner a vote.
    Promote(u64),
    /// Takes a member out.
    Remove(u64),
    /// Has another voter lead; none: any.
    Transfer(Option<u64>),
    /// Has the group use what all its builds know.
    Finalize,
    /// Has a node give back what it holds and take nothing new to keep, or ends that.
    Drain {
        /// Its id.
        id: u64,
        /// It begins, or ends.
        on: bool,
        /// Who did it.
        by: String,
    },
    /// Frees at once what a dead node held.
    Fence {
        /// Its id.
        id: u64,
        /// Who said that it is dead.
        by: String,
    },
}

/// State of the group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterStatus {
    /// The node that answers.
    pub node_id: u64,
    /// The leader, when one is known.
    pub leader_id: Option<u64>,
    /// Term of the leader.
    pub term: u64,
    /// Highest committed index known here.
    pub committed_index: u64,
    /// Index up to which this node's ledger has come.
    pub applied_index: u64,
    /// What the group has finalized: it uses no more than builds of this level know.
    #[serde(default)]
    pub level: u32,
    /// Voters that do not answer, while a change of voters has begun that cannot end without one of them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub change_waits_for: Vec<u64>,
    /// The newest version of the gateway, where telemetry brought one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub newest_version: Option<String>,
    /// How the files of the nodes differ in models, a sentence each.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub file_differences: Vec<String>,
    /// All members.
    pub nodes: Vec<ClusterNode>,
}

impl ClusterStatus {
    /// Returns whether more than half of the voters respond to the reporting node.
    pub fn reaches_majority(&self) -> bool {
        let voters = || self.nodes.iter().filter(|node| node.role != "learner");
        2 * voters().filter(|node| node.alive).count() > voters().count()
    }
}

/// A member of the group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterNode {
    /// Its id.
    pub id: u64,
    /// Its peer address.
    pub addr: String,
    /// `voter` or `learner`.
    pub role: String,
    /// Whether it answered lately.
    pub alive: bool,
    /// How far its log is known to match the leader's; absent elsewhere than on the leader.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub matched_index: Option<u64>,
    /// Index up to which its ledger has come, as it says itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub applied_index: Option<u64>,
    /// Present while it does not take part as others do: `draining`, `drained` or `fenced`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub part: Option<String>,
    /// Digest of its ledger at `digest_index`, in hexadecimal digits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub digest: Option<String>,
    /// Its ledger is not what the log made of it; known after a thorough look only.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub damaged: bool,
    /// Where in the log the digest was taken: of all nodes at the same place, where there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub digest_index: Option<u64>,
    /// Version of its build.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// What its build knows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub level: Option<u32>,
    /// The day on which its certificate for other nodes or that of its authority ends, whichever is first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificate_ends: Option<String>,
    /// What its wall clock is ahead of those of a majority, below zero behind; of the answering node's, where no majority agrees.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clock_ahead_ms: Option<i64>,
    /// The measured round-trip time from the responding node; absent for that node itself and for unreachable nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub round_trip_ms: Option<u64>,
    /// Why certificates keep the answering node from it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refused: Option<String>,
    /// What an operator should see to: `certificate_expired`, `certificate_expires_soon`, `clock_off`, `clocks_differ`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

impl Capacity {
    /// Whether this node has applied anything; else nothing of the ledger can be read here.
    pub(crate) fn knows_the_ledger(&self) -> bool {
        self.leader.group().applied_index() > 0
    }

    /// The ledger as this node has it and these files, as the file that a restore reads.
    pub(crate) async fn backup(&self, files: BTreeMap<String, Vec<u8>>) -> Result<Vec<u8>, AdminError> {
        if !self.knows_the_ledger() {
            return Err(AdminError::NothingKnown);
        }
        let backup = self.leader.group().backup().await;
        backup.map(|backup| backup.with(files).encode()).map_err(|error| AdminError::Unavailable(error.to_string()))
    }

    /// Changes who is in the group; gives the state after it.
    pub(crate) async fn change_group(&self, change: ClusterChange) -> Result<ClusterStatus, AdminError> {
        let group = self.leader.group();
        let changed = |index: Result<u64, ChangeError>| index.map(drop).map_err(refusal);
        match change {
            ClusterChange::Finalize => self.leader.finalize().await.map(drop).map_err(not_finalized),
            ClusterChange::Drain { id, on, by } => self.drain(id, on, &by).await,
            ClusterChange::Fence { id, by } => self.fence(id, &by).await,
            ClusterChange::Add { id, addr } => changed(group.add(id, addr).await),
            ClusterChange::Promote(id) => changed(group.promote(id).await),
            ClusterChange::Remove(id) => changed(group.remove(id).await),
            ClusterChange::Transfer(Some(id)) => changed(group.transfer_leader(id).await),
            ClusterChange::Transfer(None) => {
                let nobody = || AdminError::Unavailable("another voter".to_owned());
                changed(group.transfer_leader(group.successor().await.ok_or_else(nobody)?).await)
            }
        }?;
        Ok(self.survey(false).await)
    }

    /// Has a node give back what it holds, or take part again.
    async fn drain(&self, id: u64, on: bool, by: &str) -> Result<(), AdminError> {
        self.known(id)?;
        let stays = |member: &Member| member.role == Role::Voter && member.id != id && !self.is_leaving(member.id);
        let someone =
            self.leader.group().survey().await.iter().any(|(member, standing)| standing.is_some() && stays(member));
        if on && !someone {
            return Err(conflict("no other voter would stay that answers".to_owned()));
        }
        self.propose(Op::Drain { node: NodeId(id), on, by: by.into() }).await.map(drop)
    }

    /// Frees what a dead node held, as soon as its lease has ended.
    async fn fence(&self, id: u64, by: &str) -> Result<(), AdminError> {
        let (incarnation, ends) = self.known(id)?;
        let answers = |(member, standing): &(Member, Option<MemberStatus>)| member.id == id && standing.is_some();
        if id == self.node.0 || self.leader.group().survey().await.iter().any(answers) {
            return Err(conflict(format!("node {id} answers: stop it first")));
        }
        let wait = ends.0.saturating_sub(self.leader.stamp().0);
        tokio::time::sleep(Duration::from_micros(wait)).await;
        for _ in 0..FENCE_TRIES {
            let fenced = self.propose(Op::Fence { node: NodeId(id), incarnation, by: by.into() }).await?;
            let is_fenced = self.leader.with_state(|state| state.node_status(NodeId(id))) == Some(NodeStatus::Fenced);
            if fenced == Some(Outcome::Done) || is_fenced {
                return Ok(());
            }
            tokio::time::sleep(FENCE_AGAIN).await;
        }
        Err(conflict(format!("node {id} has been heard of meanwhile")))
    }

    /// A node's process in the ledger, and when its lease ends.
    fn known(&self, id: u64) -> Result<(Incarnation, Stamp), AdminError> {
        let row = self.leader.with_state(|state| {
            let renewed = state.node(NodeId(id))?.renewed();
            Some((state.who(NodeId(id))?.incarnation, Stamp(renewed.0 + LEASE_US)))
        });
        row.ok_or_else(|| AdminError::NotFound(format!("node {id}")))
    }

    fn is_leaving(&self, id: u64) -> bool {
        self.leader.with_state(|state| state.is_leaving(NodeId(id)))
    }

    /// What an operator should see to on this node.
    pub(super) fn own_warnings(&self) -> Vec<&'static str> {
        let group = self.leader.group();
        let clocks = group.clocks();
        // Without a majority nobody knows whose is wrong.
        let is_off = clocks.off().any(|(node, _)| node == self.node.0 || !clocks.is_agreed);
        let clock = is_off.then(|| clock_warning(clocks.is_agreed));
        let ends = group.certificates().iter().map(|ending| ending.ends).min();
        ends.and_then(certificate_warning).into_iter().chain(clock).collect()
    }

    /// Surveys the cluster from this node.
    pub(crate) async fn survey(&self, thorough: bool) -> ClusterStatus {
        survey(&self.leader, thorough).await
    }
}

/// Queries every member for its status. With `thorough`, each member first checks all of its ledger.
pub(crate) async fn survey(leader: &Leader, thorough: bool) -> ClusterStatus {
    let group = leader.group();
    let members = if thorough { group.inspect().await } else { group.survey().await };
    let metrics = group.metrics();
    let standings: Vec<&MemberStatus> = members.iter().filter_map(|(_, standing)| standing.as_ref()).collect();
    let mark = raft::compare::common_mark(&standings);
    let silent = members.iter().filter(|(member, standing)| member.role == Role::Voter && standing.is_none());
    let silent = silent.map(|(member, _)| member.id).filter(|_| group.is_changing()).collect();
    ClusterStatus {
        file_differences: Vec::new(),
        change_waits_for: silent,
        newest_version: None,
        node_id: group.identity().node_id,
        leader_id: metrics.leader,
        term: metrics.term,
        committed_index: metrics.committed.unwrap_or(0),
        applied_index: metrics.applied.unwrap_or(0),
        level: leader.with_state(ledger::state::State::level),
        nodes: members.into_iter().map(|(member, standing)| shown_node(leader, member, standing, mark)).collect(),
    }
}

/// A member with its digest at a place of the log; without one, at the last that it has.
fn shown_node(leader: &Leader, member: Member, standing: Option<MemberStatus>, mark: Option<u64>) -> ClusterNode {
    let role = match member.role {
        Role::Voter => "voter",
        Role::Learner => "learner",
    };
    let part = leader.with_state(|state| state.node_status(NodeId(member.id)));
    let marks = standing.as_ref().map(|standing| &standing.marks);
    let digest = marks.and_then(|marks| match mark {
        Some(mark) => marks.get_key_value(&mark),
        None => marks.last_key_value(),
    });
    let ends = standing.as_ref().and_then(|standing| standing.certificate_ends);
    let clock_ahead_us = standing.as_ref().and_then(|standing| standing.clock_ahead_us);
    let clock = clock_ahead_us
        .filter(|ahead| ahead.unsigned_abs() > CLOSE_US)
        .map(|_| clock_warning(leader.group().clocks().is_agreed));
    let warnings = ends.and_then(certificate_warning).into_iter().chain(clock);
    ClusterNode {
        certificate_ends: ends.map(|seconds| moment(seconds.saturating_mul(1_000_000))),
        clock_ahead_ms: clock_ahead_us.map(|ahead| ahead / 1_000),
        round_trip_ms: leader.group().round_trip(member.id).and_then(|time| time.as_millis().try_into().ok()),
        refused: leader.group().refusal(member.id).filter(|_| standing.is_none()),
        warnings: warnings.map(str::to_owned).collect(),
        part: part.filter(|part| *part != NodeStatus::Active).map(|part| part_name(part).to_owned()),
        digest: digest.map(|(_, digest)| Digest(*digest).to_string()),
        digest_index: digest.map(|(&index, _)| index),
        damaged: standing.as_ref().is_some_and(|standing| standing.is_damaged),
        id: member.id,
        addr: member.addr,
        role: role.to_owned(),
        alive: standing.is_some(),
        matched_index: member.matched,
        applied_index: standing.as_ref().and_then(|standing| standing.applied),
        level: standing.as_ref().map(|standing| standing.level),
        version: standing.map(|standing| standing.version),
    }
}

fn clock_warning(is_agreed: bool) -> &'static str {
    if is_agreed { "clock_off" } else { "clocks_differ" }
}

fn certificate_warning(ends: u64) -> Option<&'static str> {
    match nearness(ends) {
        Nearness::Past => Some("certificate_expired"),
        Nearness::Soon => Some("certificate_expires_soon"),
        Nearness::Far => None,
    }
}

fn conflict(problem: String) -> AdminError {
    AdminError::Conflict { field: "member".to_owned(), problem }
}

fn not_finalized(error: NotFinalized) -> AdminError {
    match error {
        NotFinalized::Silent(_) | NotFinalized::Nothing { .. } => {
            AdminError::Conflict { field: "level".to_owned(), problem: error.to_string() }
        }
        NotFinalized::Unproposed(Unproposed::Indeterminate) => {
            AdminError::Indeterminate("look at `gateway cluster upgrade status` before you try again".to_owned())
        }
        NotFinalized::Unproposed(_) => AdminError::Unavailable("the ledger".to_owned()),
    }
}

fn refusal(error: ChangeError) -> AdminError {
    match error {
        ChangeError::NoLeader => AdminError::Unavailable("the leader of the group".to_owned()),
        ChangeError::Refused(problem) => AdminError::Conflict { field: "member".to_owned(), problem },
        ChangeError::Indeterminate(_) => AdminError::Indeterminate("look at `gateway cluster status`".to_owned()),
    }
}
