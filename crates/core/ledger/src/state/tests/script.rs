//! The language of the golden scripts. Each command is one operation in its own entry, unless joined by ` ; `.
//!
//! ```text
//! at 1500ms ...                         sets the stamp first (us, ms, s); may run back, the ledger's time does not
//! term 2 | late ...                     the term of what follows | an entry proposed in the term before
//! pool gpt tokens 1000/s burst 1000 requests 5/s burst 5 concurrent 2 max 60s | remove gpt
//! up 1 boot a life 1                    node 1's process begins
//! contact 1 [epoch 2] [up 3] gpt spent 10 returned 5 over 1 calls 2 calls-back 1 base 1 freed 1
//!         refund SLOT:TOKENS[:CALLS] oldest SLOT | absorbed 1,2 | end 3:100,4:void,5:100:COST | low 5
//! expire 1 | free-lost | grant 1 gpt tokens 100 calls 1 permits 1
//! tenant key:a requests 1/s burst 1 tokens 10/s burst 20 concurrent 2 day 500 month 900 day-cost 5 month-cost 9 soft day
//!         (a name for what follows)
//! stale key:a concurrent 9                  as tenant, with a version before any other
//! reserve 1 #7 gpt 600 [cost 9] [for key:a,team:t] | correct 1 up 3 #7 100 [cost 9] | day 2 | month 2 | checkpoint
//! adjust key:a day -100 | quarter 800             (a quarter of an hour; `ahead 4@700` in a tenant: its clock, and since when)
//! mode gpt fair-share 50 owners 1,2,3 | mode gpt fail-closed
//! contact 1 share gpt:VERSION                (a share is on the node's disk)
//! lend 1 #7 600 for key:a | contact 1 lowered 7:300       (a slice of quotas of tokens)
//! lend 1 #7 600 [cost 9] calls 5 for key:a | lend 1 #8 0 permits 3 for key:a        (slices of all limits)
//! contact 1 lowered 7:300:COST:CALLS:OVER | contact 1 lowered 8:permits:2 | end 7:100:COST:CALLS
//! revoke HEX|key:a until 400 | set-tenant key:a                     (as named)
//! failed T [x2] | ok T | ok-failed T       (T opens after 3 failures and is tried after 30 s)
//! probe 1 #4 T | probed 1 #4 T ok|failed|void      (a probe lives a minute)
//! open T | close T
//! drain 1 | drain 1 off | fence 1 [up 3]
//! claim K #4 of 1 asks A for 60s | release K #4     (keys, requests and what they ask are one letter or number)
//! begin session:KEY:NAME [in session:KEY:PARENT] [asks 5] [asks-cost 5] [per-day 2]      (a tenant of that name has its limits)
//! stop session:KEY:NAME | extend session:KEY:NAME [total 5] [total-cost 5] | exhausted key:a day
//! firewall 1 hash A [acts]                        (the number of the rules, and what stands for their hash)
//! heard gpt [requests 5/s burst 5] [left requests 3] [rest 2s]      (what gpt's provider says of its limits)
//! models 1 hash A                                  (the number of the list, and what stands for its hash)
//! show [pools|nodes|tenants|revoked|losses|circuits|claims|firewall|models]            prints rows
//! ```

mod show;

use crate::entry::{
    Amounts, Effect, Entry, LeaseId, LogPos, Op, Outcome, PoolReport, ProbeId, ProviderReport, Refund, Report,
    ReservationEnd, Retry, SessionStart, SliceReduction,
};
use crate::model::{
    BucketLimit, CallerAmounts, CircuitLimits, Credential, DegradedMode, Epoch, FirewallRules, Incarnation, KeyId,
    LocalClock, ModelList, NodeId, PoolId, PoolLimits, QuotaKind, QuotaLimit, QuotaUnit, Rate, Scope, ScopeKind, Spend,
    TenantLimits, Tenants,
};
use crate::rules::Rules;
use crate::state::{Bucket, NodeStatus, Phase, State};
use crate::time::Stamp;
use show::{show_outcome, show_scope};
use std::collections::BTreeMap;
use std::fmt::Write;
use std::str::SplitWhitespace;

/// The state of a running script.
pub(super) struct Script {
    state: State,
    log: Vec<(LogPos, Entry)>,
    term: u64,
    stamp: Stamp,
    tenants: BTreeMap<String, TenantLimits>,
    versions: u64,
}

type Words<'a> = std::iter::Peekable<SplitWhitespace<'a>>;

impl Script {
    pub(super) fn new() -> Self {
        Self {
            state: State::new(Rules::ALL),
            log: Vec::new(),
            term: 1,
            stamp: Stamp(0),
            tenants: BTreeMap::new(),
            versions: 0,
        }
    }

    /// Runs a block of commands and returns their output.
    pub(super) fn run(&mut self, commands: &str) -> String {
        let mut output = String::new();
        for line in commands.lines().filter(|line| !line.starts_with('#') && !line.is_empty()) {
            self.line(line, &mut output);
            if let Some(why) = self.state.invariant_violation() {
                writeln!(output, "BREACH {why}").unwrap();
            }
        }
        output
    }

    /// Asserts that replaying the log produces the same ledger (L9).
    pub(super) fn assert_replays(&self) {
        let mut again = State::new(Rules::ALL);
        self.log.iter().for_each(|(at, entry)| _ = again.apply(*at, entry));
        assert_eq!(again, self.state);
        assert_eq!(again.digest(), self.state.digest());
    }

    fn line(&mut self, line: &str, output: &mut String) {
        let mut words = line.split_whitespace().peekable();
        if words.next_if_eq(&"at").is_some() {
            self.stamp = Stamp(us(words.next().unwrap()));
        }
        let late = words.next_if_eq(&"late").is_some();
        match words.peek().copied() {
            None => return,
            Some("term") => {
                self.term = words.nth(1).unwrap().parse().unwrap();
                return;
            }
            Some("show") => {
                words.next();
                self.show(words.next(), output);
                return;
            }
            Some(kind @ ("tenant" | "stale")) => {
                words.next();
                self.name_tenant(&mut words, kind == "stale");
                return;
            }
            Some(_) => {}
        }
        let rest: Vec<&str> = words.collect();
        let commands = rest.join(" ");
        let ops: Vec<Op> = commands.split(" ; ").map(|command| self.op(command)).collect();
        let at = LogPos { term: self.term, index: self.log.len() as u64 + 1 };
        let proposer_term = if late { self.term - 1 } else { self.term };
        let entry = Entry { proposer_term, stamp: self.stamp, ops };
        let applied = self.state.apply(at, &entry);
        self.log.push((at, entry));
        if applied.is_void {
            writeln!(output, "{commands}: void").unwrap();
        }
        for (command, outcome) in commands.split(" ; ").zip(applied.outcomes) {
            let short: Vec<&str> = command.split_whitespace().take(3).collect();
            writeln!(output, "{}: {}", short.join(" "), show_outcome(&outcome)).unwrap();
        }
        for Effect::QuotaReached { scope, kind, window, percent, used, limit: most } in applied.effects {
            let scope = show_scope(scope);
            let name = quota_name(kind);
            writeln!(output, "  {scope} has reached {percent} % of {name} {window}: {used} of {most}").unwrap();
        }
    }

    fn op(&self, command: &str) -> Op {
        let mut words = command.split_whitespace().peekable();
        match words.next().unwrap() {
            "pool" => {
                let name = words.next().unwrap().into();
                let (tenant, request_us_max) = limits(&mut words);
                let limits =
                    PoolLimits { concurrent: tenant.concurrent, ..PoolLimits::default() }.with_rates(tenant.rates());
                Op::SetPool { name, limits, request_us_max }
            }
            "change" => {
                let name = words.next().unwrap().into();
                let version = after(&mut words, "version").unwrap();
                let (tenant, request_us_max) = limits(&mut words);
                let limits =
                    PoolLimits { concurrent: tenant.concurrent, ..PoolLimits::default() }.with_rates(tenant.rates());
                Op::ChangePool { name, version: version.parse().unwrap(), limits, request_us_max }
            }
            "remove" => Op::RemovePool { name: words.next().unwrap().into() },
            "up" => {
                let node = NodeId(number(&mut words));
                let boot_id = after(&mut words, "boot").unwrap_or_default().into();
                Op::NodeUp { node, boot_id, life: after(&mut words, "life").map_or(1, |life| life.parse().unwrap()) }
            }
            "contact" => self.contact(&mut words),
            "expire" => Op::Expire { who: self.who(&mut words) },
            "free-lost" => Op::FreeLost,
            "grant" => {
                let who = self.who(&mut words);
                let pool = self.pool(words.next().unwrap());
                let mut amounts = Amounts::default();
                while let Some(unit) = words.next() {
                    match unit {
                        "tokens" => amounts.tokens = number(&mut words),
                        "calls" => amounts.requests = number(&mut words),
                        "permits" => amounts.permits = number(&mut words),
                        "in" => amounts.input_tokens = number(&mut words),
                        "out" => amounts.output_tokens = number(&mut words),
                        other => panic!("no unit {other}"),
                    }
                }
                Op::Grant { who, pool, amounts }
            }
            "reserve" => {
                let who = self.who(&mut words);
                let seq = seq(&mut words);
                let pool = self.pool(words.next().unwrap());
                let spend = spend(&mut words);
                Op::Reserve { who, seq, pool, spend, tenants: self.tenants_of(&mut words) }
            }
            "lend" => {
                let who = self.who(&mut words);
                let seq = seq(&mut words);
                let spend = spend(&mut words);
                let mut named = |name| after(&mut words, name).map_or(0, |number| number.parse().unwrap());
                let amounts = CallerAmounts { spend, requests: named("calls"), permits: named("permits") };
                Op::Lend { who, seq, amounts, tenants: self.tenants_of(&mut words) }
            }
            "correct" => {
                let who = self.who(&mut words);
                let seq = seq(&mut words);
                Op::Correct { node: who.node, incarnation: who.incarnation, seq, used: spend(&mut words) }
            }
            "month" => Op::RollMonth { month: number(&mut words) },
            "adjust" => {
                let limits = self.tenants[words.next().unwrap()];
                let kind = quota_kind(words.next().unwrap()).unwrap();
                Op::AdjustQuota { limits, kind, delta: words.next().unwrap().parse().unwrap(), by: "admin".into() }
            }
            "day" => Op::RollDay { day: number(&mut words) },
            "quarter" => Op::RollQuarter { quarter: number(&mut words) },
            "checkpoint" => Op::Checkpoint,
            "revoke" => {
                let credential = credential(words.next().unwrap());
                Op::Revoke { credential, until_day: after(&mut words, "until").unwrap().parse().unwrap() }
            }
            "mode" => {
                let pool = words.next().unwrap().into();
                let mode = match words.next().unwrap() {
                    "fail-closed" => DegradedMode::FailClosed,
                    "fair-share" => DegradedMode::FairShare,
                    "fail-open" => DegradedMode::FailOpen,
                    other => panic!("no mode {other}"),
                };
                let share_percent = words.next().map_or(0, |percent| percent.parse().unwrap());
                let owners = after(&mut words, "owners").unwrap_or_default().split(',');
                let owners = owners.filter_map(|owner| owner.parse().ok()).map(NodeId).collect();
                Op::SetMode { pool, mode, share_percent, owners }
            }
            word @ ("failed" | "ok" | "ok-failed") => {
                let target = words.next().unwrap().into();
                let failures = words.next().map_or(1, |times| times.trim_start_matches('x').parse().unwrap());
                let failures = if word == "ok" { 0 } else { failures };
                let limits = CircuitLimits::default();
                Op::ReportCalls { target, answered: word != "failed", failures, probe: None, limits }
            }
            "probe" => {
                let id = self.probe(&mut words);
                Op::ProbeGrant { id, target: words.next().unwrap().into(), probe_us_max: 60_000_000 }
            }
            "probed" => {
                let probe = Some(self.probe(&mut words));
                let target = words.next().unwrap().into();
                let how = words.next().unwrap();
                let answered = how == "ok";
                let failures = u32::from(how == "failed");
                Op::ReportCalls { target, answered, failures, probe, limits: CircuitLimits::default() }
            }
            word @ ("open" | "close") => {
                Op::SetCircuit { target: words.next().unwrap().into(), open: word == "open", by: "admin".into() }
            }
            "claim" => {
                let key = sixteen(words.next().unwrap());
                let request = sixteen(words.next().unwrap());
                let node = NodeId(after(&mut words, "of").unwrap().parse().unwrap());
                let asked = sixteen(after(&mut words, "asks").unwrap());
                Op::Claim { key, node, request, asked, ttl_us: us(after(&mut words, "for").unwrap()) }
            }
            "release" => Op::Release { key: sixteen(words.next().unwrap()), request: sixteen(words.next().unwrap()) },
            "drain" => {
                Op::Drain { node: NodeId(number(&mut words)), on: words.next() != Some("off"), by: "admin".into() }
            }
            "fence" => {
                let LeaseId { node, incarnation, .. } = self.who(&mut words);
                Op::Fence { node, incarnation, by: "admin".into() }
            }
            "begin" => {
                let name = words.next().unwrap();
                let parent = after(&mut words, "in").map(scope);
                let mut named = |name| after(&mut words, name).map(|number| number.parse().unwrap());
                let tokens = named("asks");
                let cost_nano_usd = named("asks-cost");
                let per_day = named("per-day").unwrap_or(100);
                let start = SessionStart {
                    key: KeyId(scope(name).id),
                    name: name.into(),
                    parent,
                    tokens,
                    cost_nano_usd,
                    per_day,
                    wall_us: 0,
                };
                Op::BeginSession { limits: self.tenants[name], start }
            }
            word @ ("stop" | "extend") => {
                let scope = scope(words.next().unwrap());
                let mut named = |name| after(&mut words, name).map_or(0, |number| number.parse().unwrap());
                let tokens = named("total");
                let cost_nano_usd = named("total-cost");
                Op::ChangeSession { scope, stop: word == "stop", tokens, cost_nano_usd, by: "admin".into() }
            }
            "exhausted" => {
                Op::Exhausted { scope: scope(words.next().unwrap()), kind: quota_kind(words.next().unwrap()).unwrap() }
            }
            "firewall" => {
                let number = number(&mut words);
                let hash = [after(&mut words, "hash").unwrap().as_bytes()[0]; 32];
                Op::SetFirewall {
                    rules: FirewallRules { number, hash, acts: words.next().is_some() },
                    by: "admin".into(),
                }
            }
            "models" => {
                let number = number(&mut words);
                let hash = [after(&mut words, "hash").unwrap().as_bytes()[0]; 32];
                Op::SetModels { models: ModelList { number, hash }, by: "admin".into() }
            }
            "heard" => {
                let pool = words.next().unwrap().into();
                let mut report = ProviderReport::default();
                while let Some(word) = words.next() {
                    match word {
                        "left" => {
                            let names = ["tokens", "requests", "input", "output"];
                            let kind = names.iter().position(|name| words.peek() == Some(name)).unwrap();
                            words.next();
                            report.left[kind] = Some(number(&mut words));
                        }
                        "rest" => report.rest_us = Some(us(words.next().unwrap())),
                        "tokens" => report.limits.tokens = Some(bucket_limit(&mut words)),
                        "requests" => report.limits.requests = Some(bucket_limit(&mut words)),
                        "input" => report.limits.input_tokens = Some(bucket_limit(&mut words)),
                        other => panic!("a provider does not say {other}"),
                    }
                }
                Op::HearProvider { pool, request_us_max: 60_000_000, report }
            }
            "set-tenant" => Op::SetTenant { limits: self.tenants[words.next().unwrap()] },
            other => panic!("no command {other}"),
        }
    }

    fn contact(&self, words: &mut Words<'_>) -> Op {
        let who = self.who(words);
        let mut report = Report::default();
        while let Some(word) = words.next() {
            let list = |list: &str| list.split(',').map(str::to_owned).collect::<Vec<_>>();
            match word {
                "absorbed" => {
                    report.absorbed = list(words.next().unwrap()).iter().map(|seq| seq.parse().unwrap()).collect()
                }
                "end" => report.ends = list(words.next().unwrap()).iter().map(|end| show_end(end)).collect(),
                "low" => report.low = number(words),
                "lowered" => {
                    let (seq, amounts) = words.next().unwrap().split_once(':').unwrap();
                    let (amounts, overrun) = lowered_amounts(amounts);
                    report.lowered.push(SliceReduction { seq: seq.parse().unwrap(), amounts, overrun });
                }
                "share" => {
                    let (pool, version) = words.next().unwrap().split_once(':').unwrap();
                    report.shares.push((self.pool(pool), version.parse().unwrap()));
                }
                pool => report.pools.push(pool_report(self.pool(pool), words)),
            }
        }
        Op::Contact { who, report }
    }

    fn tenants_of(&self, words: &mut Words<'_>) -> Tenants {
        let names = after(words, "for").unwrap_or_default().split(',').filter(|name| !name.is_empty());
        names.map(|name| self.tenants[name]).collect()
    }

    /// Parses a lease ID. The incarnation and epoch default to the node's current values.
    fn who(&self, words: &mut Words<'_>) -> LeaseId {
        let node = NodeId(number(words));
        let mut who = self.state.lease_id(node).unwrap_or(LeaseId { node, ..LeaseId::default() });
        if let Some(epoch) = after(words, "epoch") {
            who.epoch = Epoch(epoch.parse().unwrap());
        }
        if let Some(up) = after(words, "up") {
            who.incarnation = Incarnation(up.parse().unwrap());
        }
        who
    }

    fn probe(&self, words: &mut Words<'_>) -> ProbeId {
        let who = self.who(words);
        ProbeId { node: who.node, incarnation: who.incarnation, number: seq(words) }
    }

    fn pool(&self, name: &str) -> PoolId {
        self.state.names.get(name).copied().unwrap_or(PoolId(u32::MAX))
    }

    fn name_tenant(&mut self, words: &mut Words<'_>, stale: bool) {
        let name = words.next().unwrap().to_owned();
        self.versions += 1;
        let version = if stale { 0 } else { self.versions };
        let (limits, _) = limits(words);
        self.tenants.insert(name.clone(), TenantLimits { scope: scope(&name), version, ..limits });
    }
}

fn pool_report(pool: PoolId, words: &mut Words<'_>) -> PoolReport {
    let mut report = PoolReport { pool, ..PoolReport::default() };
    while let Some(word) = words.next_if(|word| !["absorbed", "end", "low", "lowered", "share"].contains(word)) {
        match word {
            "spent" => report.rates[0].spent = number(words),
            "returned" => report.rates[0].returned = number(words),
            "over" => report.rates[0].overrun = number(words),
            "calls" => report.rates[1].spent = number(words),
            "calls-back" => report.rates[1].returned = number(words),
            "in" => report.rates[2].spent = number(words),
            "in-over" => report.rates[2].overrun = number(words),
            "out" => report.rates[3].spent = number(words),
            "out-over" => report.rates[3].overrun = number(words),
            "base" => report.permits_base = number(words),
            "freed" => report.permits_returned = number(words),
            "oldest" => report.oldest_slot = number(words),
            "refund" => {
                let parts: Vec<u64> = words.next().unwrap().split(':').map(|part| part.parse().unwrap()).collect();
                let units = std::array::from_fn(|kind| parts.get(kind + 1).copied().unwrap_or(0));
                report.refunds.push(Refund { slot: parts[0], units });
            }
            other => panic!("no counter {other}"),
        }
    }
    report
}

fn limits(words: &mut Words<'_>) -> (TenantLimits, u64) {
    let mut limits = TenantLimits::unlimited(scope("key:"), 0);
    let mut request_us_max = 60_000_000;
    while let Some(word) = words.next() {
        match word {
            "tokens" => limits.tokens = Some(bucket_limit(words)),
            "requests" => limits.requests = Some(bucket_limit(words)),
            "input" => limits.input_tokens = Some(bucket_limit(words)),
            "output" => limits.output_tokens = Some(bucket_limit(words)),
            "concurrent" => limits.concurrent = Some(number(words)),
            "soft" => {
                let kind = quota_kind(words.next().unwrap()).unwrap();
                let soft = limits.quotas.get(kind).map(|limit| QuotaLimit { soft: true, ..limit });
                limits.quotas = limits.quotas.with(kind, soft);
            }
            "ahead" => {
                let (ahead, since) = words.next().unwrap().split_once('@').unwrap();
                limits.clock = Some(LocalClock { ahead: ahead.parse().unwrap(), since: since.parse().unwrap() });
            }
            "max" => request_us_max = us(words.next().unwrap()),
            other => {
                let kind = quota_kind(other).unwrap_or_else(|| panic!("no limit {other}"));
                limits.quotas = limits.quotas.with(kind, Some(QuotaLimit::hard(number(words))));
            }
        }
    }
    (limits, request_us_max)
}

fn bucket_limit(words: &mut Words<'_>) -> BucketLimit {
    let (units, per) = words.next().unwrap().split_once('/').unwrap();
    let units = units.parse().unwrap();
    let rate = if per == "min" { Rate::per_min(units) } else { Rate::per_sec(units) };
    BucketLimit { rate, burst: after(words, "burst").unwrap().parse().unwrap() }
}

fn show_end(end: &str) -> ReservationEnd {
    let mut parts = end.split(':');
    let seq = parts.next().unwrap().parse().unwrap();
    let tokens = parts.next().unwrap();
    let mut next = || parts.next().map_or(0, |part| part.parse().unwrap());
    let cost_nano_usd = next();
    let requests = next();
    let used = || Spend { cost_nano_usd, ..Spend::tokens(tokens.parse().unwrap()) };
    ReservationEnd { seq, used: (tokens != "void").then(used), requests, forfeited_tokens: 0 }
}

/// Parses a slice's new maximum size and its overrun.
fn lowered_amounts(amounts: &str) -> (CallerAmounts, u64) {
    if let Some(permits) = amounts.strip_prefix("permits:") {
        return (CallerAmounts { permits: permits.parse().unwrap(), ..CallerAmounts::default() }, 0);
    }
    let mut parts = amounts.split(':').map(|part| part.parse().unwrap());
    let mut next = || parts.next().unwrap_or(0);
    let tokens = next();
    let cost_nano_usd = next();
    let requests = next();
    let overrun = next();
    let spend = Spend { cost_nano_usd, ..Spend::tokens(tokens) };
    (CallerAmounts { spend, requests, permits: 0 }, overrun)
}

/// Parses a scope, or a hex byte that stands for a hash with that first byte and zeros after it.
fn credential(name: &str) -> Credential {
    if name.contains(':') {
        return Credential::Scope(scope(name));
    }
    let mut hash = [0; 32];
    hash[0] = u8::from_str_radix(name, 16).unwrap();
    Credential::Hash(hash)
}

fn sixteen(name: &str) -> [u8; 16] {
    let mut id = [0; 16];
    id[..name.len()].copy_from_slice(name.as_bytes());
    id
}

fn scope(name: &str) -> Scope {
    let (kind, name) = name.split_once(':').unwrap();
    if let ("session", Some((key, name))) = (kind, name.split_once(':')) {
        return Scope::session(KeyId(sixteen(key)), *sixteen(name).first_chunk().unwrap());
    }
    let kind = match kind {
        "key" => ScopeKind::Key,
        "user" => ScopeKind::User,
        "team" => ScopeKind::Team,
        other => panic!("no kind {other}"),
    };
    Scope { kind, id: sixteen(name) }
}

/// Parses a token count and its optional cost, extra tokens and output tokens.
fn spend(words: &mut Words<'_>) -> Spend {
    let tokens = number(words);
    let mut named = |name| after(words, name).map_or(0, |number| number.parse().unwrap());
    Spend { tokens, extra_tokens: named("extra"), cost_nano_usd: named("cost"), output_tokens: named("out") }
}

fn quota_name(kind: QuotaKind) -> String {
    let unit = match kind.unit() {
        QuotaUnit::Tokens => "",
        QuotaUnit::Money => "-cost",
        QuotaUnit::Requests => "-requests",
    };
    format!("{:?}{unit}", kind.window()).to_lowercase()
}

fn quota_kind(name: &str) -> Option<QuotaKind> {
    QuotaKind::ALL.into_iter().find(|&kind| quota_name(kind) == name)
}

fn after<'a>(words: &mut Words<'a>, name: &str) -> Option<&'a str> {
    words.next_if(|word| *word == name)?;
    words.next()
}

fn number(words: &mut Words<'_>) -> u64 {
    words.next().unwrap().parse().unwrap()
}

fn seq(words: &mut Words<'_>) -> u64 {
    words.next().unwrap().strip_prefix('#').unwrap().parse().unwrap()
}

fn us(time: &str) -> u64 {
    let unit = time.find(|c: char| !c.is_ascii_digit()).unwrap();
    let number: u64 = time[..unit].parse().unwrap();
    number
        * match &time[unit..] {
            "us" => 1,
            "ms" => 1_000,
            "s" => 1_000_000,
            other => panic!("no unit of time {other}"),
        }
}
