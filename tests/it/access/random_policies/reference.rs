//! The reference model, which predicts where a request goes. It shares no code with the gateway.

use super::scenario::{Channel, Creator, Key, Mode, Name, Owner, Request, SERVERS, Scenario, Target};
use std::collections::{BTreeMap, BTreeSet};

/// The predicted result of a request.
#[derive(Debug, Default)]
pub(super) struct Prediction {
    /// The failing targets that must receive the request.
    pub(super) failing: BTreeSet<String>,
    /// The targets or MCP servers of which exactly one must serve the request. Empty if the request must fail.
    pub(super) serving: BTreeSet<String>,
    /// All targets and MCP servers that may receive the request, and whether they get the email address redacted.
    pub(super) is_redacted_at: BTreeMap<String, bool>,
    /// The cases that the request covers.
    pub(super) classes: Vec<&'static str>,
}

/// The rules of one request.
struct Policy<'a> {
    scenario: &'a Scenario,
    request: &'a Request,
    key: &'a Key,
    /// The team that pays, followed by its ancestors.
    teams: Vec<Name>,
}

pub(super) fn expect(scenario: &Scenario, request: &Request) -> Prediction {
    let mut expected = Prediction::default();
    let result = Policy::new(scenario, request).and_then(|policy| match request.channel {
        Channel::Mcp(server) => policy.call_tool(server, &mut expected),
        Channel::Search => policy.call_tool(scenario.search_server, &mut expected),
        Channel::Chat | Channel::Socket | Channel::Batch => policy.call_model(&mut expected),
    });
    expected.classes.extend(result.err().flatten());
    expected
}

/// Returns the models and aliases that can receive the caller's data, or `None` if the caller is denied.
pub(super) fn usable_models(scenario: &Scenario, caller: &Request) -> Option<BTreeSet<Name>> {
    let policy = Policy::new(scenario, caller).ok()?;
    let names = scenario.models.keys().chain(scenario.aliases.keys()).copied();
    Some(names.filter(|name| policy.can_use(policy.resolve(name))).collect())
}

/// The class of a rejection, if the test counts it.
type Rejection = Option<&'static str>;

impl<'a> Policy<'a> {
    fn new(scenario: &'a Scenario, request: &'a Request) -> Result<Self, Rejection> {
        let key = &scenario.keys[&request.key];
        let path = |team| std::iter::successors(Some(team), |team| scenario.teams[team].parent);
        let own_teams = match key.owner {
            Owner::Team(team) => vec![team],
            Owner::User(user) => {
                // A team's ancestor is no membership. The oldest team pays by default, and red and blue exist first.
                let groups = &scenario.users[user];
                let is_above = |team: &Name| groups.iter().any(|group| path(*group).skip(1).any(|it| it == *team));
                let mut teams: Vec<Name> = groups.iter().copied().filter(|team| !is_above(team)).collect();
                teams.sort_by_key(|team| (*team != "red", *team != "blue", *team));
                teams
            }
        };
        let payer = request.team.unwrap_or(own_teams[0]);
        if !own_teams.contains(&payer) {
            return Err(Some("denied by membership"));
        }
        // A key is authenticated in its default team, before the header can choose another team.
        let lists = path(payer).chain(path(own_teams[0])).map(|team| &scenario.teams[team].addresses);
        if !lists.chain([&key.addresses]).all(|list| list.is_empty() || list.contains(&request.address)) {
            return Err(Some("denied by address"));
        }
        Ok(Self { scenario, request, key, teams: path(payer).collect() })
    }

    fn resolve(&self, name: Name) -> Name {
        self.scenario.aliases.get(name).copied().unwrap_or(name)
    }

    /// Checks that the lists of the key, the team and every ancestor allow the model.
    fn check_lists(&self, model: Name) -> Result<(), Rejection> {
        let matches = |entry: &Name| match entry.split_once('*') {
            Some((start, end)) => model.starts_with(start) && model.ends_with(end),
            None => self.resolve(entry) == model,
        };
        let by_team = match self.key.creator == Creator::Admin && !self.key.models.is_empty() {
            true => "denied by team despite an admin's list",
            false => "denied by team",
        };
        let lists =
            [&self.key.models].into_iter().chain(self.teams.iter().map(|team| &self.scenario.teams[team].models));
        let levels = lists.zip(["denied by key", by_team, "denied by parent", "denied by grandparent"]);
        let denials = levels.filter(|(list, _)| !list.is_empty() && !list.iter().any(matches));
        // A denial shows that a level is checked only if all other levels allow the model.
        match Vec::from_iter(denials)[..] {
            [] => Ok(()),
            [(_, class)] => Err(Some(class)),
            _ => Err(None),
        }
    }

    fn allows_region(&self, region: Option<Name>) -> bool {
        let mut lists = self.teams.iter().map(|team| &self.scenario.teams[team].regions);
        lists.all(|list| list.is_empty() || region.is_some_and(|region| list.contains(&region)))
    }

    fn targets(&self, model: Name) -> impl Iterator<Item = &Target> {
        self.scenario.models[model].targets.iter().filter(|target| self.allows_region(target.region))
    }

    fn can_use(&self, model: Name) -> bool {
        self.check_lists(model).is_ok() && self.targets(model).next().is_some()
    }

    /// Returns the strictest mode. `disabled` is an exception from the wider scopes, but not from an ancestor's mode.
    fn mode(&self, model: Option<Name>) -> Mode {
        let mode = |scope: String| self.scenario.modes.get(&scope).copied();
        let narrowest_first = [
            mode(format!("key:{}", self.request.key)),
            mode(format!("team:{}", self.teams[0])),
            model.and_then(|model| mode(format!("model:{model}"))),
            mode("cluster".to_owned()),
        ];
        let own = narrowest_first.into_iter().flatten().take_while(|mode| *mode != Mode::Disabled);
        let inherited = self.teams[1..].iter().filter_map(|team| mode(format!("team:{team}")));
        own.chain(inherited).max().unwrap_or(Mode::Disabled)
    }

    /// Returns whether the email address is redacted for `model`. The requested model's mode always applies too.
    fn screen(&self, model: Option<Name>) -> Result<bool, Rejection> {
        let requested = model.map(|_| self.resolve(self.request.model));
        match self.mode(model).max(self.mode(requested)) {
            Mode::Enforce if self.request.has_email => Err(Some("email blocked")),
            mode => Ok(mode == Mode::Redact),
        }
    }

    fn count_email(&self, is_redacted: bool, expected: &mut Prediction) {
        let class = if is_redacted { "email redacted" } else { "email passed" };
        expected.classes.extend(self.request.has_email.then_some(class));
    }

    fn call_tool(&self, server: usize, expected: &mut Prediction) -> Result<(), Rejection> {
        let (name, region) = SERVERS[server];
        let model = (self.request.channel == Channel::Search).then(|| self.resolve(self.request.model));
        model.map_or(Ok(()), |model| self.check_lists(model))?;
        if !self.allows_region(region) {
            return Err(Some(if model.is_some() { "search denied" } else { "MCP denied" }));
        }
        let is_redacted = self.screen(model)?;
        self.count_email(is_redacted, expected);
        expected.is_redacted_at.insert(name.to_owned(), is_redacted);
        expected.serving.insert(name.to_owned());
        expected.classes.push(match model {
            Some(_) => "search allowed",
            None if self.allows_region(None) => "MCP allowed",
            None => "MCP allowed in a region",
        });
        Ok(())
    }

    fn call_model(&self, expected: &mut Prediction) -> Result<(), Rejection> {
        let requested = self.resolve(self.request.model);
        self.check_lists(requested)?;
        let ruled = self.follow_rules(requested, &[], expected)?;
        let first = self.fit_prompt(ruled, expected)?;
        let class = match first {
            _ if first != ruled => "served by larger model",
            _ if first != requested => "served by rule",
            _ if first != self.request.model => "served by alias",
            _ => "served directly",
        };
        if self.attempt(first, class, expected)? {
            return Ok(());
        }
        let mut failed = vec![first];
        for fallback in self.scenario.models[ruled].fallbacks.iter().map(|name| self.resolve(name)) {
            if !self.can_use(fallback) {
                expected.classes.push("skipped fallback");
                continue;
            }
            let ruled = self.follow_rules(fallback, &failed, expected);
            let Ok(model) = ruled.and_then(|model| self.fit_prompt(model, expected)) else { continue };
            if self.attempt(model, "served by fallback", expected)? {
                return Ok(());
            }
            failed.push(model);
        }
        Err(Some(if expected.failing.is_empty() { "denied by region" } else { "all targets failed" }))
    }

    /// Returns the model that the routing rules lead to. A rule never returns to a model that has failed.
    fn follow_rules(&self, model: Name, failed: &[Name], expected: &mut Prediction) -> Result<Name, Rejection> {
        self.screen(Some(model))?;
        match self.scenario.models[model].rule.filter(|next| !failed.contains(next)) {
            Some(next) if self.can_use(next) => return self.follow_rules(next, failed, expected),
            Some(_) => expected.classes.push("skipped rule"),
            None => {}
        }
        Ok(model)
    }

    /// Returns the model whose context window fits the prompt.
    fn fit_prompt(&self, model: Name, expected: &mut Prediction) -> Result<Name, Rejection> {
        let settings = &self.scenario.models[model];
        if !(self.request.is_long && settings.is_small) {
            return Ok(model);
        }
        let larger = settings.larger.ok_or(None)?;
        if !self.can_use(larger) {
            expected.classes.push("skipped larger model");
            return Err(None);
        }
        self.screen(Some(larger)).map(|_| larger)
    }

    /// Sends the request to the model's allowed targets, in any order. Returns whether a target serves the request.
    fn attempt(&self, model: Name, class: &'static str, expected: &mut Prediction) -> Result<bool, Rejection> {
        let is_redacted = self.screen(Some(model))?;
        expected.is_redacted_at.extend(self.targets(model).map(|target| (target.name.clone(), is_redacted)));
        expected.serving.extend(self.targets(model).filter(|target| !target.is_down).map(|target| target.name.clone()));
        if expected.serving.is_empty() {
            expected.failing.extend(self.targets(model).map(|target| target.name.clone()));
            return Ok(false);
        }
        self.count_email(is_redacted, expected);
        expected.classes.push(class);
        expected.classes.extend(self.request.team.map(|_| "served for the team in the header"));
        expected.classes.extend((self.request.channel == Channel::Socket).then_some("served on a socket"));
        expected.classes.extend((self.request.channel == Channel::Batch).then_some("served in a batch"));
        Ok(true)
    }
}
