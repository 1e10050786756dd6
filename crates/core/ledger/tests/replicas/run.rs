//! One simulation run, with users, four engines and a routing strategy, and the metrics that it produces.

use crate::chance::Chance;
use crate::engine::{Engine, Event, Size};
use crate::group::{Group, NODES};
use crate::trace::{Turn, conversation};
use ledger::entry::{Guarantee, ReplicaChange, ReplicaCheck, ReplicaId, ReplicaNeed};
use ledger::holder::Ticket;
use ledger::model::{Scope, ScopeKind, Spend};
use ledger::time::Stamp;

pub(crate) const REPLICAS: usize = 4;
pub(crate) const SECOND_US: u64 = 1_000_000;
pub(crate) const TEAM: Scope = Scope { kind: ScopeKind::Team, id: [1; 16] };

/// The warm-up period, during which only preemptions are counted.
const WARM_US: u64 = 30 * SECOND_US;

/// The interval between replica checks, which matches the real leader's interval.
const CHECK_EVERY_US: u64 = 250_000;
const CHECK_TAKES_US: u64 = 10_000;

/// The strategy for choosing a replica. All strategies except the ledger send requests immediately to the engines' own
/// queues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Router {
    RoundRobin,
    Hash,
    /// Each of three routers picks the replica with the fewest of that router's own requests in flight.
    LeastBusy,
    /// The target is chosen by hash, and each target has a priority queue.
    TargetFirst,
    Ledger,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Setup {
    pub(crate) seed: u64,
    pub(crate) size: Size,
    pub(crate) users: usize,
    /// The length of responses, as a multiple of the length of chat responses.
    pub(crate) output_times: u64,
    pub(crate) lasts_us: u64,
    /// The time at which the leader is permanently killed.
    pub(crate) kill_us: Option<u64>,
    pub(crate) loss_per_mille: u64,
    /// The number of users in a team that is guaranteed half of the capacity, and the time at which they start sending
    /// requests with the lowest priority.
    pub(crate) team: Option<(usize, u64)>,
}

#[derive(Debug, Default)]
pub(crate) struct Figures {
    /// The sorted times to first token of all requests. `urgent_us` has the sorted times of urgent requests, and
    /// `team_us` has the team's times in chronological order.
    pub(crate) first_us: Vec<u64>,
    pub(crate) urgent_us: Vec<u64>,
    pub(crate) team_us: Vec<u64>,
    pub(crate) hits: f64,
    /// The hit rate with caches that never evict.
    ///
    /// `best_choice_hits` is the hit rate with the real caches if each request had gone to the replica that had most of
    /// its prompt cached at the time, even if that replica was full.
    pub(crate) best_hits: f64,
    pub(crate) best_choice_hits: f64,
    pub(crate) tokens_per_sec: f64,
    /// The largest relative deviation of any replica's output tokens from the mean.
    pub(crate) uneven: f64,
    /// The average KV memory utilization over time. `own_queue` is the average queue length of an engine, and
    /// `team_part` is the team's average share of the requests on the engines.
    pub(crate) kv_used: f64,
    pub(crate) own_queue: f64,
    pub(crate) team_part: f64,
    /// The maximum number of concurrent requests on one engine.
    pub(crate) most_at_once: u64,
    pub(crate) requests: u64,
    pub(crate) preempted: u64,
}

#[derive(Default)]
struct User {
    turns: Vec<Turn>,
    /// The time of the user's next request, or `None` while the user is waiting for a response.
    asks_us: Option<u64>,
    asked_us: u64,
    node: usize,
    at: Option<(usize, Option<Ticket>)>,
}

struct World {
    setup: Setup,
    router: Router,
    group: Group,
    engines: Vec<Engine>,
    users: Vec<User>,
    conversations: u64,
    sent: usize,
    /// A node's moving average of the response length, multiplied by 32.
    usual_output: u64,
    checks: Vec<ReplicaCheck>,
    figures: Figures,
    /// The prompt tokens as `[cached, previously seen, total]`.
    prompts: [u64; 3],
    /// The prompt tokens of the sent requests as `[cached on the best engine, total]`.
    sent_prompts: [u64; 2],
}

pub(crate) fn run(setup: Setup, router: Router) -> Figures {
    let mut world = World::new(setup, router);
    let mut before = Vec::new();
    let mut samples = 0.0;
    let mut team_samples = 0.0;
    while world.group.now_us < setup.lasts_us {
        world.tick(true);
        let now_us = world.group.now_us;
        if now_us == WARM_US {
            before = world.engines.iter().map(|engine| engine.written).collect();
        }
        if now_us > WARM_US && now_us.is_multiple_of(100_000) {
            samples += REPLICAS as f64;
            for engine in &world.engines {
                world.figures.kv_used += engine.kv_used() as f64 / f64::from(setup.size.kv_tokens);
                world.figures.own_queue += engine.requests().1 as f64;
            }
            if let Some((users, _)) = setup.team.filter(|&(_, wakes_us)| now_us > wakes_us + 10 * SECOND_US) {
                let running = |users: &[User]| users.iter().filter(|user| user.at.is_some()).count() as f64;
                world.figures.team_part += running(&world.users[..users]) / running(&world.users);
                team_samples += 1.0;
            }
        }
    }
    let written: Vec<f64> =
        world.engines.iter().zip(before).map(|(engine, before)| (engine.written - before) as f64).collect();
    let all = written.iter().sum::<f64>();
    let [cached, known, prompts] = world.prompts;
    let best_choice_hits = world.sent_prompts[0] as f64 / world.sent_prompts[1] as f64;
    let mut figures = std::mem::take(&mut world.figures);
    world.drain();
    figures.first_us.sort_unstable();
    figures.urgent_us.sort_unstable();
    Figures {
        hits: cached as f64 / prompts as f64,
        best_hits: known as f64 / prompts as f64,
        best_choice_hits,
        tokens_per_sec: all * 1e6 / (setup.lasts_us - WARM_US) as f64,
        uneven: written.iter().map(|one| (one * REPLICAS as f64 / all - 1.0).abs()).fold(0.0, f64::max),
        kv_used: figures.kv_used / samples,
        own_queue: figures.own_queue / samples,
        team_part: figures.team_part / f64::max(team_samples, 1.0),
        preempted: world.engines.iter().map(|engine| engine.preempted).sum(),
        ..figures
    }
}

impl World {
    fn new(setup: Setup, router: Router) -> Self {
        let mut group = Group::new(setup.seed);
        group.loss_per_mille = setup.loss_per_mille;
        group.find(REPLICAS);
        if setup.team.is_some() {
            group.change(ReplicaChange::Guarantee(Guarantee {
                team: TEAM,
                percent: 50,
                from_quarter: 0,
                until_quarter: u64::MAX,
            }));
        }
        let mut world = Self {
            setup,
            router,
            group,
            engines: (0..REPLICAS).map(|_| Engine::new(setup.size)).collect(),
            users: (0..setup.users).map(|_| User::default()).collect(),
            conversations: 0,
            sent: 0,
            usual_output: 1_024 * 32,
            checks: Vec::new(),
            figures: Figures::default(),
            prompts: [0; 3],
            sent_prompts: [0; 2],
        };
        (0..setup.users).for_each(|user| world.think(user));
        world
    }

    fn wakes_us(&self, user: usize) -> Option<u64> {
        self.setup.team.filter(|&(users, _)| user < users).map(|(_, wakes_us)| wakes_us)
    }

    fn think(&mut self, user: usize) {
        if self.users[user].turns.is_empty() {
            self.conversations += 1;
            self.users[user].turns = conversation(self.setup.seed, self.conversations, self.setup.output_times);
        }
        let asks_us = self.group.now_us.max(self.wakes_us(user).unwrap_or(0)) + self.turn(user).think_us;
        (self.users[user].asks_us, self.users[user].asked_us) = (Some(asks_us), asks_us);
    }

    fn turn(&self, user: usize) -> Turn {
        *self.users[user].turns.last().unwrap()
    }

    fn tick(&mut self, users_ask: bool) {
        for (user, ticket) in self.group.tick() {
            self.send(user, ticket.replica().unwrap().0 as usize - 1, Some(ticket));
        }
        let now_us = self.group.now_us;
        if self.setup.kill_us == Some(now_us) {
            self.kill();
        }
        for user in 0..self.users.len() {
            if users_ask && self.users[user].asks_us.is_some_and(|at| at <= now_us) {
                self.ask(user);
            }
        }
        let mut events = Vec::new();
        self.engines.iter_mut().for_each(|engine| engine.advance(now_us, &mut events));
        events.into_iter().for_each(|event| self.hear(&event));
        if self.router == Router::Ledger && self.group.has_leader() {
            self.check(now_us);
        }
    }

    fn check(&mut self, now_us: u64) {
        if now_us.is_multiple_of(CHECK_EVERY_US) {
            let check = |(engine, (&replica, row)): (&Engine, (&ReplicaId, &ledger::state::ReplicaRow))| ReplicaCheck {
                replica,
                found: Ok(engine.reading()),
                began: Stamp(now_us),
                ended: row.ended,
            };
            self.checks = self.engines.iter().zip(&self.group.set().rows).map(check).collect();
        } else if now_us % CHECK_EVERY_US == CHECK_TAKES_US {
            for check in std::mem::take(&mut self.checks) {
                self.group.change(ReplicaChange::Checked(check));
            }
        }
    }

    fn ask(&mut self, user: usize) {
        let turn = self.turn(user);
        self.sent += 1;
        let node = (self.sent..).map(|node| node % NODES).find(|&node| self.group.is_up(node)).unwrap();
        (self.users[user].asks_us, self.users[user].node) = (None, node);
        let replica = match self.router {
            Router::RoundRobin => self.sent % REPLICAS,
            Router::Hash | Router::TargetFirst => Chance::new(turn.conversation).next() as usize % REPLICAS,
            Router::LeastBusy => {
                let is_at =
                    |user: &User, replica| user.node == node && user.at.as_ref().is_some_and(|at| at.0 == replica);
                let in_turn = (0..REPLICAS).map(|replica| (replica + self.sent) % REPLICAS);
                in_turn.min_by_key(|&replica| self.users.iter().filter(|user| is_at(user, replica)).count()).unwrap()
            }
            Router::Ledger => {
                let team = self.wakes_us(user).map(|_| TEAM);
                let need = ReplicaNeed {
                    prompt_tokens: turn.prompt_tokens,
                    output_tokens: self.usual_output / 32,
                    prefixes: turn.prefixes(),
                    continues: turn.prompt_before > 0,
                    team,
                    avoided: Vec::new(),
                };
                return self.group.ask(node, user, team.map_or(turn.priority, |_| 9), need);
            }
        };
        self.send(user, replica, None);
    }

    fn send(&mut self, user: usize, replica: usize, ticket: Option<Ticket>) {
        let turn = self.turn(user);
        if self.group.now_us > WARM_US {
            self.sent_prompts[0] += self.engines.iter().map(|engine| engine.knows(&turn)).max().unwrap();
            self.sent_prompts[1] += turn.prompt_tokens;
        }
        self.engines[replica].send(user, turn, self.router == Router::TargetFirst);
        self.users[user].at = Some((replica, ticket));
        self.figures.most_at_once = self.figures.most_at_once.max(self.engines[replica].requests().0);
    }

    fn hear(&mut self, event: &Event) {
        match *event {
            Event::First { user, cached } if self.group.now_us > WARM_US => {
                let turn = self.turn(user);
                let took_us = self.group.now_us - self.users[user].asked_us;
                self.figures.first_us.push(took_us);
                match self.wakes_us(user) {
                    Some(_) => self.figures.team_us.push(took_us),
                    None => self.figures.urgent_us.extend((turn.priority == 0).then_some(took_us)),
                }
                let tokens = [cached, turn.known_tokens, turn.prompt_tokens];
                self.prompts.iter_mut().zip(tokens).for_each(|(sum, more)| *sum += more);
            }
            Event::First { .. } => {}
            Event::Last { user } => {
                let Turn { prompt_tokens, output_tokens, .. } = self.users[user].turns.pop().unwrap();
                if let Some((_, Some(ticket))) = self.users[user].at.take() {
                    let used = Spend { output_tokens, ..Spend::tokens(prompt_tokens + output_tokens) };
                    self.group.settle(self.users[user].node, ticket, used);
                }
                self.usual_output = self.usual_output - self.usual_output / 32 + output_tokens;
                self.figures.requests += 1;
                self.think(user);
            }
        }
    }

    /// Kills the leader. Its connections close, and its clients retry on another node.
    fn kill(&mut self) {
        self.group.kill_leader(0);
        self.checks.clear();
        for (number, user) in
            self.users.iter_mut().enumerate().filter(|(_, user)| user.node == 0 && user.asks_us.is_none())
        {
            user.at.take().into_iter().for_each(|(replica, _)| self.engines[replica].abort(number));
            user.asks_us = Some(self.group.now_us);
        }
    }

    /// Stops new requests, and asserts that all remaining requests complete and that no capacity stays reserved.
    fn drain(&mut self) {
        let until_us = self.group.now_us + 120 * SECOND_US * self.setup.output_times;
        while self.users.iter().any(|user| user.asks_us.is_none()) || self.group.state.total_outstanding() > 0 {
            assert!(self.group.now_us < until_us, "something waits or is held forever: {:?}", self.group.set());
            self.tick(false);
        }
        assert!(
            self.group.set().rows.values().all(|row| row.placement_count() == 0)
                && self.group.state.matches_cached_hashes()
        );
    }
}
