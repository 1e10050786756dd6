//! Generates a company, its routes and its requests as plain data.

use std::collections::BTreeMap;
use std::fmt;

pub(super) type Name = &'static str;

/// Rules and larger models lead only to later models, so they form no cycles.
const MODELS: [Name; 7] = ["a-1", "b-1", "a-2", "b-2", "a-3", "b-3", "c-3"];
/// The models from this index on accept long prompts, and have no rules.
const FIRST_LARGE: usize = 4;
const ALIASES: [Name; 2] = ["best", "cheap"];
const PATTERNS: [Name; 5] = ["a-*", "b-*", "*-1", "*-2", "*-3"];
const REGIONS: [Option<Name>; 5] = [Some("eu"), Some("eu"), Some("us"), Some("us"), None];
/// The MCP servers and their regions.
pub(super) const SERVERS: [(Name, Option<Name>); 3] = [("paris", Some("eu")), ("ohio", Some("us")), ("unknown", None)];
/// Every team is one of these teams or below one.
pub(super) const UPPER_TEAMS: [Name; 3] = ["acme", "eng", "ops"];
const TEAMS: [Name; 6] = ["acme", "eng", "ops", "red", "blue", "green"];
pub(super) const OFFICE: Name = "127.0.0.1";
const HOME: Name = "192.0.2.7";

/// A `SplitMix64` generator.
pub(super) struct Random(pub(super) u64);

impl Random {
    fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((mixed ^ (mixed >> 31)) % bound as u64) as usize
    }

    fn chance(&mut self, percent: usize) -> bool {
        self.below(100) < percent
    }

    fn pick<T: Copy>(&mut self, items: &[T]) -> T {
        items[self.below(items.len())]
    }

    /// Returns up to `count` different items with a chance of `percent`, and otherwise no items.
    fn list(&mut self, percent: usize, count: usize, items: &[Name]) -> Vec<Name> {
        let mut items = items.to_vec();
        let count = if self.chance(percent) { count } else { 0 };
        (0..count).map(|_| items.swap_remove(self.below(items.len()))).collect()
    }

    /// Returns a team, with a preference for the teams that have the most ancestors.
    fn team(&mut self) -> Name {
        self.pick(&[&TEAMS[..], &TEAMS[UPPER_TEAMS.len()..]].concat())
    }

    fn model_list(&mut self, percent: usize) -> Vec<Name> {
        self.list(percent, 5, &[&MODELS[..], &ALIASES, &PATTERNS].concat())
    }
}

/// A guardrail mode. The strictest mode comes last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Mode {
    Disabled,
    Monitor,
    Redact,
    Enforce,
}

/// In all types, an empty list restricts nothing.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Team {
    pub(super) parent: Option<Name>,
    pub(super) models: Vec<Name>,
    pub(super) regions: Vec<Name>,
    pub(super) addresses: Vec<Name>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Creator {
    Admin,
    Lead,
    Member,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Owner {
    Team(Name),
    User(Name),
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Key {
    pub(super) creator: Creator,
    pub(super) owner: Owner,
    pub(super) models: Vec<Name>,
    pub(super) addresses: Vec<Name>,
}

#[derive(Clone, Debug)]
pub(super) struct Target {
    pub(super) name: String,
    pub(super) region: Option<Name>,
    pub(super) is_down: bool,
}

#[derive(Clone, Debug)]
pub(super) struct Model {
    pub(super) targets: Vec<Target>,
    pub(super) is_small: bool,
    pub(super) larger: Option<Name>,
    pub(super) fallbacks: Vec<Name>,
    /// The model that a routing rule sends all requests to.
    pub(super) rule: Option<Name>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Channel {
    Chat,
    Socket,
    Batch,
    Search,
    /// A tool call to the server with this index in [`SERVERS`].
    Mcp(usize),
}

#[derive(Clone, Debug)]
pub(super) struct Request {
    /// A text that only this request contains.
    pub(super) marker: String,
    pub(super) key: String,
    /// The value of `X-Tokligence-Team`.
    pub(super) team: Option<Name>,
    pub(super) address: Name,
    pub(super) channel: Channel,
    pub(super) model: Name,
    pub(super) is_long: bool,
    pub(super) has_email: bool,
}

#[derive(Clone, Default)]
pub(super) struct Scenario {
    pub(super) teams: BTreeMap<Name, Team>,
    /// Each user's groups.
    pub(super) users: BTreeMap<Name, Vec<Name>>,
    pub(super) keys: BTreeMap<String, Key>,
    pub(super) models: BTreeMap<Name, Model>,
    pub(super) aliases: BTreeMap<Name, Name>,
    /// The modes of the email guardrail by scope, e.g. `team:red`.
    pub(super) modes: BTreeMap<String, Mode>,
    /// The index in [`SERVERS`] of the server that runs web searches.
    pub(super) search_server: usize,
}

impl Scenario {
    pub(super) fn generate(random: &mut Random) -> Self {
        let mut scenario = Self {
            teams: TEAMS.map(|name| (name, team(random, name))).into(),
            users: ["ann", "bob"].map(|name| (name, random.list(100, 2, &TEAMS))).into(),
            models: (0..MODELS.len()).map(|index| (MODELS[index], model(random, index))).collect(),
            aliases: ALIASES.map(|alias| (alias, random.pick(&MODELS))).into(),
            search_server: random.below(SERVERS.len()),
            ..Self::default()
        };
        for index in 0..12 {
            let creator = [Creator::Admin, Creator::Admin, Creator::Lead, Creator::Member][index % 4];
            let has_user = creator == Creator::Member || creator == Creator::Admin && random.chance(30);
            let owner = match has_user {
                true => Owner::User(random.pick(&["ann", "bob"])),
                false => Owner::Team(random.team()),
            };
            let addresses = random.list(if creator == Creator::Member { 0 } else { 10 }, 1, &[OFFICE, HOME]);
            scenario.keys.insert(format!("k{index}"), Key { creator, owner, models: random.model_list(50), addresses });
        }
        let mut scopes = vec!["cluster".to_owned()];
        scopes.extend(MODELS.map(|model| format!("model:{model}")));
        scopes.extend(TEAMS.map(|team| format!("team:{team}")));
        scopes.extend(scenario.keys.keys().map(|key| format!("key:{key}")));
        for scope in scopes {
            let mode =
                random.pick(&[Mode::Disabled, Mode::Monitor, Mode::Monitor, Mode::Redact, Mode::Redact, Mode::Enforce]);
            scenario.modes.extend(random.chance(25).then_some((scope, mode)));
        }
        scenario
    }

    /// Changes and moves some teams, users and keys, and chooses the targets that fail.
    pub(super) fn change(&mut self, random: &mut Random) {
        for name in random.list(100, 3, &TEAMS) {
            self.teams.insert(name, team(random, name));
        }
        for teams in self.users.values_mut() {
            if random.chance(30) {
                *teams = random.list(100, 2, &TEAMS);
            }
        }
        for key in self.keys.values_mut().filter(|key| key.creator == Creator::Admin) {
            if matches!(key.owner, Owner::Team(_)) && random.chance(30) {
                key.owner = Owner::Team(random.team());
            }
        }
        for target in self.models.values_mut().flat_map(|model| &mut model.targets) {
            target.is_down = random.chance(30);
        }
    }

    pub(super) fn request(&self, random: &mut Random) -> Request {
        let (name, key) = self.keys.iter().nth(random.below(self.keys.len())).unwrap();
        let team = match key.owner {
            Owner::User(_) if random.chance(10) => Some(random.pick(&TEAMS)),
            Owner::User(user) if random.chance(50) => Some(self.users[user][1]),
            _ => None,
        };
        let address = if random.chance(15) { HOME } else { OFFICE };
        // The test's socket and batch clients send no extra headers.
        let is_plain = team.is_none() && address == OFFICE;
        let channel = match random.below(20) {
            0..3 => Channel::Mcp(random.below(SERVERS.len())),
            3 | 4 => Channel::Search,
            5 | 6 if is_plain => Channel::Socket,
            7 if is_plain => Channel::Batch,
            _ => Channel::Chat,
        };
        Request {
            marker: format!("marker{}x", String::from_iter((0..12).map(|_| random.pick(&['g', 'h', 'j', 'k', 'q'])))),
            key: name.clone(),
            team,
            address,
            channel,
            model: random.pick(&[&MODELS[..], &ALIASES].concat()),
            is_long: random.chance(40) && channel != Channel::Search,
            has_email: random.chance(50),
        }
    }
}

fn team(random: &mut Random, name: Name) -> Team {
    let parent = match name {
        "acme" => None,
        "eng" | "ops" => random.chance(80).then_some("acme"),
        _ => Some(random.pick(&["eng", "ops", "eng", "ops", "acme"])),
    };
    let region_count = random.pick(&[1, 2, 2]);
    let regions = random.list(24, region_count, &["eu", "us", "uk"]);
    Team {
        parent,
        regions,
        models: random.model_list(if name == "acme" { 50 } else { 30 }),
        addresses: random.list(5, 1, &[OFFICE, OFFICE, HOME]),
    }
}

fn model(random: &mut Random, index: usize) -> Model {
    let name = MODELS[index];
    let count = random.pick(&[1, 1, 2]);
    let target = |number| Target { name: format!("{name}-t{number}"), region: random.pick(&REGIONS), is_down: false };
    let targets = (0..count).map(target).collect();
    let is_small = index < FIRST_LARGE;
    let others: Vec<Name> = MODELS.into_iter().chain(ALIASES).filter(|other| *other != name).collect();
    Model {
        targets,
        is_small,
        larger: (is_small && random.chance(75)).then(|| random.pick(&MODELS[FIRST_LARGE..])),
        fallbacks: random.list(70, 2, &others),
        rule: (is_small && random.chance(30)).then(|| random.pick(&MODELS[index + 1..])),
    }
}

impl fmt::Display for Scenario {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.teams.iter().try_for_each(|(name, team)| writeln!(f, "{name}: {team:?}"))?;
        self.keys.iter().try_for_each(|(name, key)| writeln!(f, "{name}: {key:?}"))?;
        self.models.iter().try_for_each(|(name, model)| writeln!(f, "{name}: {model:?}"))?;
        writeln!(f, "users: {:?}\naliases: {:?}\nmodes: {:?}", self.users, self.aliases, self.modes)?;
        write!(f, "search server: {:?}", SERVERS[self.search_server])
    }
}
