"""Everything that a run observes. Times are `time.monotonic()`, which the processes of one machine share."""

from dataclasses import dataclass, field
from typing import Any, Literal

from harness.warehouse import Totals
from wall_clock import WallClock

Json = dict[str, Any]


@dataclass
class Caller:
    """A credential and the team that pays for its requests. `key_id` is empty if the client cannot know it."""

    name: str
    team: str
    secret: str
    key_id: str = ""
    user_id: str | None = None
    headers: dict[str, str] = field(default_factory=dict)
    # Whether the caller sends more than its limits allow. For all other callers, a 429 response is a failure.
    is_limited: bool = False


@dataclass
class Team:
    name: str
    id: str
    canary: str
    # The IDs of the team and of the users and API keys that belong only to it.
    ids: set[str] = field(default_factory=set)


@dataclass
class Request:
    """One request as its client saw it. `node` is 0 if the client does not know the node."""

    number: int
    caller: str
    kind: str
    node: int
    started: float
    # The start of the first request that this one depends on, such as the upload of its file.
    depends_since: float | None = None
    ended: float = 0.0
    model: str = ""
    # 0 if the connection failed.
    status: int = 0
    # Empty if the response was complete and correct.
    error: str = ""
    id: str = ""
    # Whether the request has the tag that a routing rule sends to a cheaper model.
    is_cheap: bool = False
    rule: str = ""
    is_cache_hit: bool = False
    # The provider's receipt that the response quotes.
    receipt: str = ""
    canaries: tuple[str, ...] = ()
    protected: Literal["", "redacted", "blocked"] = ""


@dataclass
class Receipt:
    """One line of a provider's bill. `number` is the client's request number, or -1 if the prompt has none."""

    id: str
    request_id: str
    number: int
    target: str
    model: str
    started: float
    ended: float = 0.0
    status: int = 200
    max_tokens: int = 0
    input_tokens: int = 0
    output_tokens: int = 0
    cost: int = 0
    placeholders: int = 0
    is_health_check: bool = False
    is_embedding: bool = False
    # The argument of the MCP tool call that the response requests.
    tool_call: str = ""
    protected: list[str] = field(default_factory=list)


@dataclass
class ToolCall:
    """One tool call that an MCP server ran."""

    server: str
    request_id: str
    text: str


@dataclass
class AgentRun:
    agent: str
    task: Literal["file", "tools"]
    started: float
    ended: float
    error: str


@dataclass
class Probe:
    """One attempt to read the data of the team `owner`. If `viewer` is the same team, the attempt is a control."""

    surface: str
    viewer: str
    owner: str
    status: int
    # The teams whose canary or IDs the response contained, with the surrounding text for other teams.
    seen: dict[str, str]
    path: str


@dataclass
class Fault:
    kind: str
    started: float
    ended: float
    node: int = 0


@dataclass
class Setting:
    """A value that was set between `started` and `ended`."""

    value: int
    started: float = 0.0
    ended: float = 0.0


@dataclass
class Limit:
    """A limit and its history. It covers the provider requests that match all of its nonempty conditions."""

    name: str
    kind: Literal["rate", "concurrency", "total"]
    unit: Literal["requests", "tokens", "nano-USD"]
    settings: list[Setting]
    callers: tuple[str, ...] = ()
    targets: tuple[str, ...] = ()
    # For a rate. 0 means one second's worth.
    burst: int = 0
    # Whether excess requests go to another target or model, or wait, instead of being rejected.
    diverts: bool = False
    # For a monthly budget, the month that this limit describes.
    month: Literal["", "old", "new"] = ""


@dataclass
class Sample:
    """Resource use by name, such as `node 1 memory`."""

    at: float
    values: dict[str, int]


@dataclass
class Reports:
    """What the gateway reports after the run."""

    usage: list[Json] = field(default_factory=list)
    log: list[Json] = field(default_factory=list)
    # By grouping, such as `team`.
    summaries: dict[str, list[Json]] = field(default_factory=dict)
    stats: dict[str, list[Json]] = field(default_factory=dict)
    # The totals that each team's lead gets.
    lead_stats: dict[str, Json] = field(default_factory=dict)
    quotas: list[Json] = field(default_factory=list)
    parent_quotas: list[Json] = field(default_factory=list)
    parent_spend: dict[str, int] = field(default_factory=dict)
    # Each month's spend by the type of report, such as `FOCUS`.
    monthly: dict[str, dict[str, int]] = field(default_factory=dict)
    warehouse_rows: list[Json] = field(default_factory=list)
    warehouse_totals: Totals = field(default_factory=dict)
    # The times at which the usage feed's files were written.
    deliveries: list[float] = field(default_factory=list)
    verification: Json = field(default_factory=dict)
    server_logs: list[str] = field(default_factory=list)


@dataclass
class Evidence:
    started: float = 0.0
    ended: float = 0.0
    month_end: float = 0.0
    clock: WallClock = field(default_factory=WallClock)
    teams: dict[str, Team] = field(default_factory=dict)
    callers: dict[str, Caller] = field(default_factory=dict)
    limits: dict[str, Limit] = field(default_factory=dict)
    requests: list[Request] = field(default_factory=list)
    receipts: list[Receipt] = field(default_factory=list)
    tool_calls: list[ToolCall] = field(default_factory=list)
    agent_runs: list[AgentRun] = field(default_factory=list)
    probes: list[Probe] = field(default_factory=list)
    faults: list[Fault] = field(default_factory=list)
    list_factors: list[Setting] = field(default_factory=list)
    # The results of single administrative requests, by subject.
    observed: dict[str, object] = field(default_factory=dict)
    samples: list[Sample] = field(default_factory=list)
    reports: Reports = field(default_factory=Reports)

    def start_of(self, record: Json) -> float:
        """Returns the monotonic start time of a usage record."""
        return self.clock.to_monotonic(record["started_at"] / 1e6)

    def faults_of(self, kind: str) -> list[Fault]:
        return [fault for fault in self.faults if fault.kind == kind]

    def faults_during(self, kind: str, started: float, ended: float) -> list[Fault]:
        """Returns the overlapping faults whose kind starts with `kind`."""
        return [f for f in self.faults if f.kind.startswith(kind) and f.started <= ended and f.ended >= started]
