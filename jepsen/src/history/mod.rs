//! The history of a run: every operation, fault and observation, in the order in which the harness learned of them.
//!
//! The file has one JSON object per line. Checkers use only the history, so it can be checked again without repeating
//! the run.

mod distance;
mod limits;
mod recovery;
mod run_history;
mod writer;

pub(crate) use distance::{Distance, Distances};
pub(crate) use limits::{Bucket, Limits, Tenant};
pub(crate) use recovery::{Recovery, ReturnedNode};
pub(crate) use run_history::{
    DISTANCE, Fault, MEMBER, Op, Outcome, POSTGRES_EMPTY, POWER_LOSS, PROMOTE, Quota, RECOVER, REPLACE, RunHistory,
};
pub(crate) use writer::Recorder;

use serde::{Deserialize, Serialize};

/// One event in a run's history, which is stored as one line of the history file.
///
/// All timestamps are in microseconds on the boot clock.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Event {
    /// The time of the event, in microseconds on the boot clock.
    pub(crate) at_us: u64,
    /// The content of the event.
    #[serde(flatten)]
    pub(crate) what: EventKind,
}

/// The content of a history event.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub(crate) enum EventKind {
    /// The first event, which describes the run and its limits.
    Run(Header),
    /// A client starts an operation.
    Invoke {
        /// The ID of the operation, which is unique within the run.
        op: u64,
        /// The ID of the client that starts the operation. Jepsen calls a client a process.
        process: u64,
        /// The ID of the node that receives the request, starting at 1.
        node: u64,
        /// The request that the client sends.
        call: Call,
    },
    /// The operation took effect.
    Ok {
        /// The ID of the operation.
        op: u64,
        /// The result of the operation.
        value: Value,
    },
    /// The operation definitely did not take effect.
    Fail {
        /// The ID of the operation.
        op: u64,
        /// The reason for the failure.
        error: String,
    },
    /// The operation ended with an unknown outcome, so it may or may not have taken effect. Jepsen calls this outcome
    /// `info`.
    Info {
        /// The ID of the operation.
        op: u64,
        /// The reason why the outcome is unknown.
        error: String,
    },
    /// A fault entered a new phase.
    Fault {
        /// The ID of the fault, which is unique within the run.
        fault: u64,
        /// The name of the nemesis (fault injector) that causes the fault.
        nemesis: String,
        /// The phase that the fault entered.
        phase: Phase,
        /// The IDs of the affected nodes.
        nodes: Vec<u64>,
        /// A free-text description of what the nemesis did or observed.
        note: String,
    },
    /// A request that reached the mock upstream, as the upstream recorded it. The event's timestamp is the request's
    /// arrival time.
    Arrival(Arrival),
    /// A usage record that was read after the run.
    Row(Row),
    /// A measurement of how long the test machine stalled. The harness runs a 1 ms timer, and this event records the
    /// timer's largest delay since the previous `Stall` event.
    Stall {
        /// The delay of the harness's 1 ms timer, in microseconds.
        us: u64,
    },
    /// The state that a node reported.
    Node(NodeState),
    /// The remaining amount of a quota, as reported after the run.
    Quota {
        /// The name of the key, user or team that has the quota.
        key: String,
        /// The names of the keys whose usage records count toward the quota. If the list is empty, only `key` counts.
        #[serde(default)]
        keys: Vec<String>,
        /// The price per token in nano-USD for a budget, or 0 for a token quota.
        #[serde(default)]
        price: u64,
        /// The amount that the quota allows in its window: tokens for a token quota, or nano-USD for a budget.
        limit: u64,
        /// The remaining amount, in the same unit as `limit`. It is `None` if so little remained that the request to
        /// read it was rejected.
        left: Option<u64>,
    },
    /// The cluster has permanently lost its majority, and one survivor now starts a new cluster.
    Recovered {
        /// The time up to which all acknowledged writes are known to have been replicated to the surviving node. Later
        /// writes may have been lost.
        sure_us: u64,
        /// The IDs of the nodes that were permanently lost.
        lost: Vec<u64>,
    },
    /// A node of the old cluster started again with its old data, after a recovery had replaced that cluster.
    Returned {
        /// The ID of the node.
        node: u64,
        /// The time from which the node could communicate with the other nodes.
        reached_us: u64,
        /// The time by which the node had exited.
        ended_us: u64,
    },
    /// A node that was lost along with the old cluster's majority starts again, as a new member of the recovered
    /// cluster.
    Rejoined {
        /// The ID of the node.
        node: u64,
    },
    /// A node failed to become ready again when all faults were repaired at the end of the run.
    Unmended {
        /// The error that prevented the node from coming back.
        error: String,
        /// Whether the node's process exited (`true`), as opposed to not becoming ready in time (`false`).
        ended: bool,
    },
    /// The run reached a new stage, such as `work` (the workload runs) or `mend` (all faults are repaired).
    Stage {
        /// The name of the stage.
        name: String,
    },
}

/// The phase of a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Phase {
    /// The fault is about to be injected.
    Begin,
    /// The fault was observed to take effect.
    Struck,
    /// The fault is over and has been repaired.
    End,
    /// The fault failed to take effect.
    Missed,
    /// The nemesis (fault injector) itself detected that the gateway violated a guarantee.
    Broken,
}

/// The configuration of a run.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Header {
    /// The seed that determines the workloads' operations and the fault schedule.
    pub(crate) seed: u64,
    /// The number of gateway nodes.
    pub(crate) nodes: u64,
    /// The time for which the clients and the nemeses (fault injectors) run, in seconds.
    pub(crate) time_s: u64,
    /// The names of the workloads.
    pub(crate) workloads: Vec<String>,
    /// The list of nemeses (fault injectors), as given on the command line.
    pub(crate) nemesis: String,
    /// The names of the requested nemeses (fault injectors), excluding those that cannot run in this environment.
    pub(crate) asked: Vec<String>,
    /// A description of the network between the nodes.
    pub(crate) fabric: String,
    /// The simulated network latencies that apply for the whole run.
    #[serde(default)]
    pub(crate) distances: Distances,
    /// The names of the API keys whose token quotas (called purses) are checked for linearizability.
    #[serde(default)]
    pub(crate) purses: Vec<String>,
    /// The pools and their limits.
    pub(crate) pools: Vec<Pool>,
    /// The keys, users and teams that have limits.
    #[serde(default)]
    pub(crate) tenants: Vec<Tenant>,
    /// The number of worker threads per gateway node. When a node is paused, each thread might be just about to send an
    /// admitted request, so the rate limit checker tolerates this many late requests per pause.
    pub(crate) worker_threads: u64,
    /// The features that were skipped because this machine does not support them, as `(name, reason)` pairs.
    pub(crate) skipped: Vec<(String, String)>,
}

/// The name of the stage in which all faults are repaired and each pool receives a final request.
pub(crate) const FINAL_STAGE: &str = "afterwards";

/// The name of the degraded mode in which a node that cannot reach a majority of the cluster serves a pool's requests
/// without enforcing its limits.
pub(crate) const FAIL_OPEN: &str = "fail_open";

/// The limits and test settings of one model pool. A limit of 0 means no limit.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Pool {
    /// The model's name.
    pub(crate) name: String,
    /// The rate limit in tokens per second.
    pub(crate) tokens_per_sec: u64,
    /// The burst capacity in tokens.
    pub(crate) burst_tokens: u64,
    /// The rate limit in requests per second.
    pub(crate) rps: u64,
    /// The burst capacity in requests.
    pub(crate) burst_requests: u64,
    /// The maximum number of concurrent requests.
    pub(crate) concurrent: u64,
    /// The upstream's response time in milliseconds.
    pub(crate) answer_ms: u64,
    /// The name of the pool's degraded mode, which determines how a node admits requests when it cannot reach a
    /// majority of the cluster. An empty string selects the default.
    #[serde(default)]
    pub(crate) mode: String,
    /// Whether the upstream always reports correct usage for this pool, even while it misbehaves for other pools.
    #[serde(default)]
    pub(crate) honest: bool,
    /// Whether this pool is used to test circuit breakers. If so, the mock upstream fails the requests that ask for it,
    /// so that the breaker opens.
    #[serde(default)]
    pub(crate) breaks: bool,
    /// Whether the workload keeps demand above this pool's limits. If so, the utilization checker verifies that the
    /// gateway serves nearly all that the limits allow.
    #[serde(default)]
    pub(crate) is_contended: bool,
    /// Whether the workload keeps requests queued for this pool at all times. If so, the order checker verifies that
    /// urgent requests are admitted ahead of that backlog.
    #[serde(default)]
    pub(crate) has_backlog: bool,
}

/// A request that a client sends.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "f", rename_all = "snake_case")]
pub(crate) enum Call {
    /// A chat completion.
    Chat(Chat),
    /// Sets one limit of an otherwise unused pool through the admin API. The limit acts as a register for the
    /// linearizability check.
    SetLimit {
        /// The pool limit to write.
        #[serde(flatten)]
        register: Register,
        /// The new limit.
        value: u64,
    },
    /// A compare-and-set of one pool limit through the admin API. The limit is written only if the pool's limits still
    /// have the given version.
    SwapLimit {
        /// The pool limit to write.
        #[serde(flatten)]
        register: Register,
        /// The limit's value when the client read it together with `version`. The checker treats it as the expected
        /// value of the compare-and-set.
        from: u64,
        /// The version that the pool's limits must still have for the write to succeed.
        version: u64,
        /// The new limit.
        value: u64,
    },
    /// Reads one limit of a pool through the admin API, for the linearizability check.
    GetLimit {
        /// The pool limit to read.
        #[serde(flatten)]
        register: Register,
    },
    /// Refunds tokens to a key's quota.
    Refill {
        /// The name of the key.
        key: String,
        /// The number of tokens to refund.
        tokens: u64,
    },
    /// Moves a team below another parent.
    MoveTeam {
        /// The name of the team.
        team: String,
        /// The name of the new parent.
        parent: String,
    },
    /// Creates a key.
    CreateKey {
        /// The name of the key.
        key: String,
    },
    /// Revokes a key.
    RevokeKey {
        /// The name of the key.
        key: String,
    },
}

/// One limit of one pool, which the linearizability check treats as a read/write register. Each of the pool's limits is
/// a separate register, so writing one must not change the others.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) struct Register {
    /// The name of the pool.
    pub(crate) pool: String,
    /// The limit's field name in the admin API.
    pub(crate) field: String,
}

/// A chat completion request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Chat {
    /// The name of the pool to call.
    pub(crate) model: String,
    /// The name of the API key.
    pub(crate) key: String,
    /// The priority of the request, where 0 is the most urgent.
    pub(crate) priority: u8,
    /// The cap on output tokens.
    pub(crate) max_tokens: u64,
    /// The number of tokens that the upstream will actually generate.
    pub(crate) output_tokens: u64,
    /// Whether the response is streamed.
    pub(crate) stream: bool,
    /// The time after which the client disconnects without waiting for the rest of the response, in milliseconds. It is
    /// `None` if the client waits until the normal request timeout.
    #[serde(default)]
    pub(crate) leaves_ms: Option<u64>,
    /// Whether the upstream should fail the request.
    #[serde(default)]
    pub(crate) fails: bool,
}

/// The result of a successful operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "f", rename_all = "snake_case")]
pub(crate) enum Value {
    /// A complete chat completion response.
    Chat(ChatResponse),
    /// The operation succeeded and returned no data. It set a limit, refilled a quota, moved a team, or created or
    /// revoked a key.
    Set,
    /// A pool limit was written, and the response included the version of the pool's limits.
    Written {
        /// The version of the pool's limits after the write, or a later version.
        version: u64,
    },
    /// A compare-and-set left the limit unchanged, because the pool's limits no longer had the expected version.
    Unswapped,
    /// The result of reading a pool limit.
    Limit {
        /// The limit, or 0 for no limit.
        value: u64,
        /// The version of the pool's limits.
        #[serde(default)]
        version: u64,
    },
}

/// The metadata from a chat completion response.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ChatResponse {
    /// The value of the `x-request-id` header.
    pub(crate) request_id: String,
    /// The time that the request spent in the gateway's queue, in milliseconds.
    pub(crate) wait_ms: u64,
    /// The time at which the gateway admitted the request, in microseconds on the boot clock. It is 0 if the response
    /// does not report it.
    pub(crate) admitted_us: u64,
    /// The degraded mode in which the node served the request, if any.
    #[serde(default)]
    pub(crate) degraded: Option<String>,
}

/// A request that reached the mock upstream, as that upstream recorded it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Arrival {
    /// The ID of the client's operation, or `None` if the request did not include one.
    pub(crate) op: Option<u64>,
    /// The requested model.
    pub(crate) model: String,
    /// The time at which the upstream finished with the request, in microseconds on the boot clock, if known.
    pub(crate) ended_us: Option<u64>,
    /// Whether the gateway closed the connection before the response was complete.
    pub(crate) closed_early: bool,
    /// The HTTP status of the response.
    pub(crate) status: u16,
    /// The input tokens that the upstream reported.
    pub(crate) prompt_tokens: Option<u64>,
    /// The output tokens that the upstream reported.
    pub(crate) completion_tokens: Option<u64>,
    /// The number of output tokens that the upstream actually sent, which can differ from the number that it reported.
    pub(crate) emitted_tokens: u64,
}

/// A usage record.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Row {
    /// The request ID, with a suffix such as `.1` for later attempts.
    pub(crate) request_id: String,
    /// The status of the attempt: `ok` if it completed, `cut` if it was interrupted, or `lost` if the node never
    /// recorded its outcome.
    pub(crate) status: String,
    /// The name of the pool.
    pub(crate) pool: String,
    /// The ID of the API key.
    #[serde(default)]
    pub(crate) key_id: String,
    /// The number of input tokens.
    pub(crate) prompt_tokens: u64,
    /// The number of output tokens.
    pub(crate) completion_tokens: u64,
    /// The number of tokens that were charged.
    pub(crate) charged_tokens: u64,
}

/// The state that a node reported.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct NodeState {
    /// The ID of the node.
    pub(crate) node: u64,
    /// Whether this is the final state, taken after the cluster became idle.
    #[serde(rename = "final")]
    pub(crate) is_final: bool,
    /// The leader that the node knows of.
    pub(crate) leader: Option<u64>,
    /// The node's Raft term.
    pub(crate) term: u64,
    /// The last log index that the node has applied to its ledger.
    pub(crate) applied_index: u64,
    /// The log index at which the digest was computed.
    #[serde(default)]
    pub(crate) digest_index: u64,
    /// The hash of the node's ledger state at `digest_index`, used to compare the nodes' states.
    pub(crate) digest: Option<String>,
    /// The metric lines that show reserved capacity or waiting requests. The list is empty if the node is idle.
    pub(crate) outstanding: Vec<String>,
}
