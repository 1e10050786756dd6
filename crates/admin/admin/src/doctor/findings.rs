//! What is wrong with this node and what it stands on, by what it sees of its own work.

mod overload;

use crate::capacity::{DRAINED, LEFT, REMOVED};
use crate::{databases, file_differences, pace};
use engine::App;
use engine::board::{Health, Queue};
use engine::doubles::Doubles;
use engine::known_findings::Finding;
use engine::refused_requests::RefusedRequest;
use ledger::model::{Scope, ScopeKind};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::time::Duration;
use store::written::{self, word};

/// Refusals of so long count as those of now.
const LATELY_US: u64 = 60_000_000;
/// As often as that a key is refused within that time, its client goes round in circles.
const LOOPS_FROM: u64 = 20;
/// What happened to a node is shown for so long.
const TOLD_FOR: Duration = Duration::from_secs(600);
/// A limit of which so many thousandths are used is what requests wait for.
const FULL_FROM: u64 = 500;
/// Where no limit is, something else keeps them for so long.
const NOT_FULL_AFTER: Duration = Duration::from_secs(5);
/// With less than this part of its disk left, a node will stop soon.
const DISK_LEFT_PERCENT: u64 = 5;

/// The longest round trip between nodes that the longest election timeouts support.
const ROUND_TRIP_MS_MAX: u128 = 350;

/// Something that is wrong, and what it is about.
pub(crate) type Found = (String, Finding);

pub(super) fn found(kind: &str, about: &str, is_critical: bool, texts: [String; 3]) -> Found {
    let [what, hits, next] = texts;
    let severity = if is_critical { "critical" } else { "warning" }.to_owned();
    (
        about.to_owned(),
        Finding { kind: kind.to_owned(), severity, what, hits, next, about: about.to_owned(), ..Finding::default() },
    )
}

/// As what nodes ask each other for what is wrong.
pub(crate) const FINDINGS: &str = "doctor/findings";

/// A scope by its name, as commands take it, where that is known.
pub(crate) fn named(scope: Scope, name: Option<&String>) -> String {
    name.map_or_else(|| written::scope(scope), |name| format!("{}:{name}", written::kind(scope.kind)))
}

/// What this node finds, and beside it what only others do. Who has called a provider knows why it failed.
pub(crate) fn merged(own: Vec<Found>, others: Vec<Found>) -> Vec<Finding> {
    let place = |(about, finding): &Found| {
        let about = if about.is_empty() { &finding.what } else { about };
        (finding.kind.clone(), about.clone())
    };
    let mut all: BTreeMap<(String, String), Finding> = BTreeMap::new();
    for found in own.into_iter().chain(others) {
        match all.entry(place(&found)) {
            Entry::Vacant(free) => drop(free.insert(found.1)),
            Entry::Occupied(mut known) if known.get().is_hearsay && !found.1.is_hearsay => {
                let since = known.get().since.clone().min(found.1.since.clone());
                known.insert(Finding { since, ..found.1 });
            }
            Entry::Occupied(_) => {}
        }
    }
    all.into_values().collect()
}

/// What is wrong with this node, its stores and those who call it.
pub(crate) fn of_itself(app: &App) -> Vec<Found> {
    let mut all = of_node(app);
    all.extend(of_distances(app));
    all.extend(of_doubles(app));
    all.extend(of_notices(app));
    all.extend(of_the_past(app));
    all.extend(of_stores(app));
    all.extend(overload::of_overload(app));
    all.extend(of_requests(app));
    all
}

/// Several nodes may have the same trouble, each for itself.
fn name(app: &App) -> String {
    format!("node {}", app.node.to_str().unwrap_or_default())
}

fn of_node(app: &App) -> Vec<Found> {
    let (mut all, node) = (Vec::new(), name(app));
    let text = |texts: [&str; 3]| texts.map(str::to_owned);
    if app.journal.has_failed() {
        let what = format!("{node} cannot write its usage journal: its disk is full or broken");
        let texts = [
            &*what,
            "all requests at this node are refused",
            "make room where data_dir is (`df -h`); the node goes on by itself, or is started again by its supervisor",
        ];
        all.push(found("disk_full", &node, true, text(texts)));
    } else if let Some((free, size)) = app.journal.disk()
        && free < size / 100 * DISK_LEFT_PERCENT
    {
        let what = format!("the disk of data_dir of {node} has {} MiB left", free >> 20);
        let texts = [&what, "a node without room refuses all requests", "make room (`df -h`)"];
        all.push(found("disk_nearly_full", &node, false, text(texts)));
    }
    let next = "`gateway cluster status` lists the unreachable nodes. Start any that are stopped. If they are running, restore the network";
    match app.board.health() {
        // A drained node still serves the requests that reach it.
        Health::NotReady(DRAINED) => {
            let what = format!("{node} is not ready: {DRAINED}");
            let id = app.node.to_str().unwrap_or_default();
            let next = format!("stop it, or return it to service with `gateway cluster drain {id} --undo`");
            let hits = "no requests: load balancers send them to the other nodes";
            all.push(found("not_ready", &node, false, text([&what, hits, &next])));
        }
        Health::NotReady(reason) => {
            let what = format!("{node} is not ready: {reason}");
            let next = match reason {
                REMOVED => {
                    "stop it; to bring it back, empty its data directory and take it in with a new id (`gateway init --join`)"
                }
                LEFT => "its log says why: see to that, and start it again",
                _ => next,
            };
            all.push(found(
                "not_ready",
                &node,
                true,
                text([&what, &format!("requests at {node} wait or are rejected"), next]),
            ));
        }
        Health::Degraded(mode) => {
            let what = format!("{node} has no contact with a majority of the cluster, and runs in the mode {mode}");
            let hits = format!("requests at {node}, according to each model's `degraded_mode`");
            all.push(found("no_majority", &node, true, text([&what, &hits, next])));
        }
        Health::Ready => {}
    }
    all
}

/// Reports nodes that are too far away for reliable elections. Both nodes of a pair report the same finding.
fn of_distances(app: &App) -> Vec<Found> {
    let own: u64 = app.node.to_str().ok().and_then(|id| id.parse().ok()).unwrap_or_default();
    let finding = |(other, round_trip): (u64, Duration)| {
        let pair = format!("nodes {} and {}", own.min(other), own.max(other));
        let round_trip_ms = round_trip.as_millis();
        let what = format!(
            "the round trip between {pair} takes {round_trip_ms} ms, more than half of `cluster.election_ms_min`"
        );
        let hits = "all requests if the leader fails: the election may take long or not complete".to_owned();
        let next = if round_trip_ms <= ROUND_TRIP_MS_MAX {
            "set `cluster.election_ms_min = 750` and `cluster.election_ms_max = 949` on every node, and restart the nodes one at a time".to_owned()
        } else {
            format!(
                "move the nodes closer together: no value of `cluster.election_ms_min` supports more than {ROUND_TRIP_MS_MAX} ms"
            )
        };
        found("nodes_far_apart", &pair, false, [what, hits, next])
    };
    app.board.nodes_too_far().into_iter().map(finding).collect()
}

/// What is there twice, and admits the whole of every limit twice.
fn of_doubles(app: &App) -> Vec<Found> {
    let is_told = |kind: &str| kind != Doubles::COPIED_DATA || app.began.elapsed() < TOLD_FOR;
    let doubles = app.doubles.all().into_iter().filter(|(kind, _)| is_told(kind));
    let next = |kind: &str| match kind {
        Doubles::TWO_CLUSTERS => "stop one of the two, or give it a database of its own: `identity.database_url`",
        Doubles::NODE_TWICE => {
            "stop the copy, and clear its data directory before you take it in with an id of its own"
        }
        _ => {
            "nothing, if the process that used it before is gone for good; else stop this one: a copy of a node is none of its own"
        }
    };
    let finding = |(kind, what): (&'static str, String)| {
        let hits = "every limit, quota and budget: each of the two admits the whole of it".to_owned();
        found(kind, "", kind != Doubles::COPIED_DATA, [what, hits, next(kind).to_owned()])
    };
    doubles.map(finding).collect()
}

/// The kind of finding that says that a monthly report has not arrived.
pub(crate) const REPORT_UNSENT: &str = "report_unsent";

/// What is no fault of a part, and wants somebody to look.
fn of_notices(app: &App) -> Vec<Found> {
    let finding = |(kind, what): (&'static str, String)| {
        let (hits, next) = match kind {
            file_differences::FINDING => (
                "requests for these: some nodes serve them, or serve them otherwise",
                "make the files alike: each node takes its own up by itself; `gateway model add` needs none",
            ),
            databases::DIFFERENT => (
                "keys and people: some nodes know those that others do not",
                "`identity.database_url` has to be the same for all; `gateway database move --to URL` brings what is there along",
            ),
            databases::STRANGERS => (
                "their keys: each request gets 401",
                "`gateway database move --to URL`, on the machine that has the database of before, brings them along",
            ),
            REPORT_UNSENT => (
                "whoever waits for it",
                "see to `monthly_report.folder` or `monthly_report.url`; it is tried again within ten minutes",
            ),
            pace::FINDING => (
                "nobody yet: its requests are refused from then on",
                "`gateway quota extra` gives more for a while, `gateway usage export --by day,key --team NAME` says who uses it",
            ),
            _ => (
                "nobody yet: the prices of before count",
                "`gateway price update --accept` takes what the catalogue says, `gateway price set` sets your own",
            ),
        };
        let about = what.clone();
        found(kind, &about, kind == databases::STRANGERS, [what, hits.to_owned(), next.to_owned()])
    };
    let all = app.notices().into_iter();
    all.flat_map(|(kind, sentences)| sentences.into_iter().map(move |what| (kind, what))).map(finding).collect()
}

/// What is over, and explains what clients saw.
fn of_the_past(app: &App) -> Vec<Found> {
    let mut all = Vec::new();
    let node = name(app);
    if let Some((length, _)) = app.board.last_stall().filter(|(_, ago)| *ago < TOLD_FOR) {
        let what = format!("{node} stood still for {:.0} s, and goes on", length.as_secs_f64());
        let texts = [
            &*what,
            "requests that ran there in that time",
            "nothing, if it was stopped on purpose; else look at its machine's load and memory (`uptime`, `dmesg`)",
        ];
        all.push(found("stood_still", &node, false, texts.map(str::to_owned)));
    }
    let tokens = app.journal.written_off();
    if tokens > 0 && app.began.elapsed() < TOLD_FOR {
        let what =
            format!("{node} lost the end of its usage journal; {tokens} tokens are charged that no call tells of");
        let texts = [
            &*what,
            "reports: these tokens have a row with status `lost`, without a key",
            "check the disk of data_dir if the machine did not restart",
        ];
        all.push(found("journal_lost", &node, false, texts.map(str::to_owned)));
    }
    if app.board.ledgers_differ() {
        let texts = [
            "the ledgers of the nodes differ, and no majority says whose is right",
            "limits may be counted differently at each node",
            "start the nodes that are down; if none is, restore a backup: `gateway cluster verify` names who differs",
        ];
        all.push(found("ledgers_differ", "", true, texts.map(str::to_owned)));
    }
    all
}

fn of_stores(app: &App) -> Vec<Found> {
    let mut all = Vec::new();
    if app.identity.database_is_down() {
        let texts = [
            "the database does not answer",
            "keys that no node knows yet, changes by admins, reports; usage rows wait in the journal, and none is lost",
            "start it, or mend identity.database_url; the node's log says what it answered",
        ];
        all.push(found("database_down", "", true, texts.map(str::to_owned)));
    }
    if let Some(why) = app.identity.redis_trouble() {
        let what = format!("Redis does not take keys: {why}");
        let next = match why.contains("refuses") {
            true => "`redis-cli info memory`: raise maxmemory, or let it evict (maxmemory-policy allkeys-lru)",
            false => "start it, or mend identity.redis_url; `redis-cli ping` says whether it answers",
        };
        let texts = [&*what, "keys are looked up in the database instead, somewhat slower", next];
        all.push(found("redis_down", "", false, texts.map(str::to_owned)));
    }
    all
}

fn of_requests(app: &App) -> Vec<Found> {
    let mut all = Vec::new();
    // Without a majority, requests wait for the cluster and not for a model's capacity. `of_node` reports that.
    if app.board.is_confirmed() {
        all.extend(app.board.queues().iter().find_map(|queue| of_queue(app, queue)));
    }
    let refused = app.refused.since(base::clock::wall_us().saturating_sub(LATELY_US));
    let mut by_limit: BTreeMap<Scope, u64> = BTreeMap::new();
    for (count, refused) in &refused {
        if let Some(scope) = refused.limit_of {
            *by_limit.entry(scope).or_default() += count;
        }
    }
    for (count, refused) in refused {
        let count = refused.limit_of.map_or(count, |scope| by_limit[&scope]);
        all.extend(of_refusals(count, &refused));
    }
    all
}

/// A model that is full: which of its limits, and who holds most of it.
fn of_queue(app: &App, queue: &Queue) -> Option<Found> {
    let Queue { pool: model, requests: waiting, longest } = queue;
    let pool = app.board.pools().into_iter().find(|pool| *pool.pool == **model).unwrap_or_default();
    let [tokens, requests, input_tokens, output_tokens] =
        pool.limits.rates().map(|limit| limit.map(|limit| limit.burst));
    let limits = [
        (pool.limits.concurrent, pool.in_flight, "requests in flight", "--concurrent N"),
        (requests, pool.used[1], "requests over time", "--rps N"),
        (tokens, pool.used[0], "tokens over time", "--tokens-per-sec N"),
        (input_tokens, pool.used[2], "tokens of prompts", "--input-tokens-per-min N"),
        (output_tokens, pool.used[3], "tokens of answers", "--output-tokens-per-min N"),
    ];
    let part = |limit: u64, used: u64| used.saturating_mul(1_000) / limit.max(1);
    let fullest = limits.into_iter().filter_map(|(limit, used, name, flag)| Some((part(limit?, used), name, flag)));
    let fullest = fullest.max_by_key(|(part, ..)| *part);
    let has_replicas =
        app.replicas.with_state(|state| state.replicas_of(model).is_some_and(|set| set.wanted > 0)) == Some(true);
    let (which, next) = match fullest {
        _ if has_replicas && fullest.is_none_or(|(part, ..)| part < FULL_FROM) => (
            "no replica has room".to_owned(),
            format!("`gateway replica list {}` says how many are wanted", word(model)),
        ),
        // Between two leaders requests wait for a moment.
        Some((part, ..)) if part < FULL_FROM && *longest < NOT_FULL_AFTER => return None,
        Some((part, ..)) if part < FULL_FROM => (
            "none of its limits is reached".to_owned(),
            "`gateway cluster status` says whether a node leads, `gateway route explain` what its targets allow"
                .to_owned(),
        ),
        Some((_, name, flag)) => (
            format!("its limit on {name} is reached"),
            format!("`gateway pool set {} {flag}` raises that limit", word(model)),
        ),
        None => (
            "the limits of its provider are reached".to_owned(),
            format!("`gateway route explain {}` says what its targets allow", word(model)),
        ),
    };
    let what = format!("{waiting} requests wait for {model}: {which}");
    let holder = app.running.busiest().into_iter().find(|(of, ..)| of == model);
    let of = holder.as_ref().map(|(_, id, _)| Scope { kind: ScopeKind::Key, id: *id });
    let hits = match &holder {
        Some((.., calls)) => format!("requests for {model}; {{}} holds {calls} calls of it now"),
        None => format!("requests for {model}: each waits, and is refused when its time is over"),
    };
    let next = format!("{next}; `gateway top` shows who holds it");
    let (about, finding) = found("capacity_full", model, false, [what, hits, next]);
    Some((about, Finding { of, ..finding }))
}

/// A tenant at its limit, or a client that goes round in circles.
fn of_refusals(count: u64, refused: &RefusedRequest) -> Option<Found> {
    let RefusedRequest { reason, status, message, key, limit_of, client, .. } = refused;
    if let Some(scope) = limit_of {
        let what = format!("{{}} is at its limit: {message}");
        let hits = format!("{count} of its requests in the last minute");
        let next = "`gateway quota show {}`; `gateway refusals` names its keys".to_owned();
        let (about, finding) = found("limit_reached", &written::scope(*scope), false, [what, hits, next]);
        return Some((about, Finding { of: Some(*scope), ..finding }));
    }
    // Who is told that a model is full did nothing wrong.
    if count < LOOPS_FROM || !(400..500).contains(status) || *status == 429 {
        return None;
    }
    let next = "`gateway refusals` shows its requests and what it was told; whoever runs that client has to mend it";
    let (about, who) = match (key, client) {
        (Some((id, _)), _) => (written::scope(Scope { kind: ScopeKind::Key, id: *id }), "{}".to_owned()),
        (None, Some(client)) => (client.to_string(), format!("a client at {client}")),
        (None, None) => return None,
    };
    let what = format!("{who} sends requests that cannot succeed, again and again: {reason}");
    let hits = format!("{count} requests in the last minute");
    let (about, finding) = found("client_loops", &about, false, [what, hits, next.to_owned()]);
    let of = key.as_ref().map(|(id, _)| Scope { kind: ScopeKind::Key, id: *id });
    Some((about, Finding { of, ..finding }))
}
