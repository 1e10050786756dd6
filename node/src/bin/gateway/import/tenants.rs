//! Teams, people and keys of a LiteLLM proxy, as `PUT /people` takes them, and what they have spent of their budgets.

use super::models::{Models, texts};
use super::source::Source;
use super::verdicts::Verdicts;
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// Rows that are nobody's: the budget of the whole proxy, and the master key.
const NOBODY: [&str; 2] = ["litellm-proxy-budget", "default_user_id"];
/// The team of the sessions of the proxy's own pages.
const PAGES: &str = "litellm-dashboard";
const NAME_CHARS_MAX: usize = 64;

/// Who may use the proxy.
#[derive(Debug, Default)]
pub(super) struct People {
    pub(super) teams: Vec<Value>,
    pub(super) users: Vec<Value>,
    pub(super) keys: Vec<Value>,
    /// Shared limits, by their names.
    pub(super) profiles: BTreeMap<String, Map<String, Value>>,
    /// What was spent of each budget: `scope`, `quota`, `period` and `nano_usd`.
    pub(super) spent: Vec<Value>,
}

/// Budgets by the window in which they begin anew, with what is said of them.
fn window(duration: Option<&str>) -> (&'static str, Option<&'static str>) {
    let Some(duration) = duration.filter(|text| !text.is_empty()) else { return ("budget_total_nano_usd", None) };
    let (number, unit) = duration.split_at(duration.find(|c: char| c.is_ascii_alphabetic()).unwrap_or(duration.len()));
    match (number.parse::<u32>().unwrap_or(0), unit) {
        (1, "h") | (60, "m") => ("budget_hour_nano_usd", None),
        (1, "d") | (24, "h") => ("budget_day_nano_usd", None),
        (7, "d") | (1, "w") => ("budget_week_nano_usd", None),
        (28..=31, "d") | (1, "mo") => ("budget_nano_usd", None),
        (days, "d") if days < 28 => ("budget_nano_usd", Some("it holds for each month here, which is less")),
        _ => ("budget_total_nano_usd", Some("it does not begin anew here: raise it when its time comes")),
    }
}

fn nano(usd: f64) -> u64 {
    // 0 is no budget here, and nothing at all there.
    ((usd * 1e9).round() as u64).max(1)
}

impl People {
    pub(super) fn read(source: &Source, models: &mut Models, said: &mut Verdicts) -> Self {
        let mut people = Self::default();
        let budgets: BTreeMap<&str, &Value> = source
            .rows("LiteLLM_BudgetTable")
            .iter()
            .filter_map(|row| Some((row["budget_id"].as_str()?, row)))
            .collect();
        let teams = people.read_teams(source, models, said);
        people.read_users(source, &budgets, said);
        people.read_keys(source, (&teams, &budgets), models, said);
        for (table, what, here) in [
            ("LiteLLM_EndUserTable", "end users", "people behind one key have no budgets of their own yet"),
            ("LiteLLM_TagTable", "tags", "tags are for reports: a key of its own has a budget"),
        ] {
            let with_budget = source.rows(table).iter().filter(|row| !row["budget_id"].is_null()).count();
            if with_budget > 0 {
                said.by_hand(&format!("{with_budget} {what}"), "budget_id", here);
            }
        }
        people
    }

    /// Gives what keys need to know of their teams: the models that they may use, and their other names.
    fn read_teams<'a>(
        &mut self,
        source: &'a Source,
        models: &mut Models,
        said: &mut Verdicts,
    ) -> BTreeMap<&'a str, Vec<String>> {
        let aliases: BTreeMap<i64, &Value> = source
            .rows("LiteLLM_ModelTable")
            .iter()
            .filter_map(|row| Some((row["id"].as_i64()?, &row["aliases"])))
            .collect();
        let (mut names, mut teams) = (Names::default(), BTreeMap::new());
        for row in source.rows("LiteLLM_TeamTable") {
            let Some(id) = row["team_id"].as_str() else { continue };
            let name = names.of(row["team_alias"].as_str().unwrap_or(id), id);
            let of = format!("team {name}");
            let mut allowed = models.allowed(&texts(&row["models"]));
            let own = row["model_id"].as_i64().and_then(|id| aliases.get(&id)).and_then(|aliases| aliases.as_object());
            for (alias, model) in own.into_iter().flatten() {
                if models.alias(&of, alias, model.as_str().unwrap_or_default(), said) && !allowed.is_empty() {
                    allowed.push(alias.clone());
                }
            }
            if !allowed.is_empty() {
                said.near(&of, "models", "each of its keys has them");
            }
            teams.insert(id, allowed);
            let mut team = Map::from_iter([("id".to_owned(), id.into()), ("name".to_owned(), name.as_str().into())]);
            limits(row, &mut team, &of, said);
            self.spend(row, &format!("team:{name}"), &team);
            if row["blocked"] == true {
                said.exact(&of, "blocked", "suspended: `gateway team resume` lets its keys in again");
                team.insert("suspended".to_owned(), true.into());
            }
            if row["metadata"]["cost_centre"].is_string() {
                said.left_out(&of, "metadata", "teams have no fields of your own");
            }
            self.teams.push(team.into());
        }
        teams
    }

    fn read_users(&mut self, source: &Source, budgets: &BTreeMap<&str, &Value>, said: &mut Verdicts) {
        let mut memberships: BTreeMap<&str, Vec<&Value>> = BTreeMap::new();
        for row in source.rows("LiteLLM_TeamMembership") {
            memberships.entry(row["user_id"].as_str().unwrap_or_default()).or_default().push(row);
        }
        let mut names = Names::default();
        for row in source.rows("LiteLLM_UserTable") {
            let Some(id) = row["user_id"].as_str().filter(|id| !NOBODY.contains(id)) else { continue };
            let email = row["user_email"].as_str().unwrap_or_default();
            let name = names.of(
                row["user_alias"].as_str().filter(|name| !name.is_empty()).unwrap_or(if email.is_empty() {
                    id
                } else {
                    email
                }),
                id,
            );
            let of = format!("user {name}");
            let mut user = Map::from_iter([("id".to_owned(), id.into()), ("name".to_owned(), name.as_str().into())]);
            if !email.is_empty() {
                user.insert("email".to_owned(), email.into());
            }
            let teams = texts(&row["teams"]);
            // Keys without a team are bound by no team there; here they would be by that of their person.
            let keys = source.rows("LiteLLM_VerificationToken").iter();
            let has_own =
                !teams.is_empty() && keys.filter(|key| key["user_id"] == id).any(|key| key["team_id"].is_null());
            if has_own {
                said.near(&of, "teams", "keys with a team keep it; keys of its own stand outside, as there");
            } else if let Some(first) = teams.first() {
                user.insert("team".to_owned(), first.as_str().into());
                match teams.len() {
                    1 => said.exact(&of, "teams", "its team"),
                    _ => said.near(&of, "teams", "the first is its team; keys keep theirs"),
                }
            }
            limits(row, &mut user, &of, said);
            if !row["max_budget"].is_null() {
                said.near(&of, "max_budget", "it holds for all of its keys, those of teams among them");
            }
            // What somebody may spend as a member of a team.
            let member = memberships.get(id).into_iter().flatten().find(|row| row["budget_id"].is_string());
            if let Some(member) = member
                && let Some(budget) = member["budget_id"].as_str().and_then(|id| budgets.get(id))
            {
                if row["max_budget"].is_null() && teams.len() == 1 {
                    limits(budget, &mut user, &of, said);
                    said.near(&of, "budget as a member", "it is its own");
                } else {
                    said.by_hand(
                        &of,
                        "budget as a member",
                        "a person has one budget for all teams: `gateway quota show` says which",
                    );
                }
            }
            self.spend(row, &format!("user:{name}"), &user);
            if row["user_role"] == "proxy_admin_viewer" {
                said.left_out(&of, "user_role", "there is no role yet that sees everything and changes nothing");
            } else if row["user_role"] == "proxy_admin" {
                said.by_hand(
                    &of,
                    "user_role",
                    format!(
                        "`gateway user update {} --role gateway_admin` makes an admin",
                        store::written::word(&name)
                    ),
                );
            }
            if !texts(&row["models"]).is_empty() {
                said.near(&of, "models", "each of its keys that names none has them");
            }
            self.users.push(user.into());
        }
    }

    fn read_keys(
        &mut self,
        source: &Source,
        (teams, budgets): (&BTreeMap<&str, Vec<String>>, &BTreeMap<&str, &Value>),
        models: &mut Models,
        said: &mut Verdicts,
    ) {
        let people: BTreeMap<&str, Vec<String>> = source
            .rows("LiteLLM_UserTable")
            .iter()
            .filter_map(|row| Some((row["user_id"].as_str()?, texts(&row["models"]))))
            .collect();
        let mut earlier: BTreeMap<&str, Vec<Value>> = BTreeMap::new();
        for row in source.rows("LiteLLM_DeprecatedVerificationToken") {
            let until = moment(&row["revoke_at"]);
            let old = json!({ "sha256": row["token"], "until": until });
            earlier.entry(row["active_token_id"].as_str().unwrap_or_default()).or_default().push(old);
        }
        let mut names = Names::default();
        for row in source.rows("LiteLLM_VerificationToken") {
            let Some(hash) = row["token"].as_str().filter(|_| row["team_id"] != PAGES) else { continue };
            let shown = row["key_name"].as_str().unwrap_or("sk-...");
            let name = names.of(
                row["key_alias"]
                    .as_str()
                    .filter(|name| !name.is_empty())
                    .unwrap_or(&format!("litellm {}", &hash[..8.min(hash.len())])),
                hash,
            );
            let of = format!("key {name}");
            let mut key = Map::from_iter([
                ("id".to_owned(), hash.into()),
                ("sha256".to_owned(), hash.into()),
                ("shown".to_owned(), shown.into()),
                ("name".to_owned(), name.as_str().into()),
            ]);
            said.exact(&of, "token", "it goes on working");
            let user = row["user_id"].as_str().filter(|id| !NOBODY.contains(id) && people.contains_key(id));
            let team = row["team_id"].as_str().filter(|id| teams.contains_key(id));
            key.extend(user.map(|user| ("user".to_owned(), user.into())));
            key.extend(team.map(|team| ("team".to_owned(), team.into())));
            let allowed = self.allowed(
                row,
                (team.and_then(|team| teams.get(team)), user.and_then(|user| people.get(user))),
                (&of, models),
                said,
            );
            if !allowed.is_empty() {
                key.insert("models".to_owned(), json!(allowed));
            }
            self.limits_of_key(row, &mut key, (&of, budgets), said);
            self.spend(row, &format!("key:{name}"), &key);
            self.windows(source, row, (&name, hash), &mut key, said);
            if let Some(old) = earlier.remove(hash) {
                said.exact(&of, "rotated", "the secret before is good as long as there");
                key.insert("earlier".to_owned(), old.into());
            }
            if row["blocked"] == true {
                said.exact(&of, "blocked", "suspended: `gateway key resume` lets it in again");
                key.insert("suspended".to_owned(), true.into());
            }
            if !row["expires"].is_null() {
                said.exact(&of, "expires", "it ends then");
                key.insert("expires_at".to_owned(), moment(&row["expires"]).into());
            }
            let tags = texts(&row["metadata"]["tags"]);
            if let Some(first) = tags.first() {
                key.insert("tag".to_owned(), first.as_str().into());
                match tags.len() {
                    1 => said.exact(&of, "tags", "its tag"),
                    _ => said.near(&of, "tags", "a call has one tag here: the first"),
                }
            }
            let routes = texts(&row["allowed_routes"]);
            if !routes.is_empty() && !routes.iter().any(|route| route.contains("llm_api") || route.contains("chat")) {
                said.near(&of, "allowed_routes", "it may list models, and nothing else");
                key.insert("scopes".to_owned(), json!(["models"]));
            }
            self.keys.push(key.into());
        }
    }

    /// The models of a key: its own, else those of its team, else those of its person.
    fn allowed(
        &self,
        row: &Value,
        (of_team, of_person): (Option<&Vec<String>>, Option<&Vec<String>>),
        (of, models): (&str, &mut Models),
        said: &mut Verdicts,
    ) -> Vec<String> {
        let none = Vec::new();
        let own = texts(&row["models"]);
        let own: Vec<String> = own.into_iter().filter(|name| name != "all-proxy-models").collect();
        let of_team = of_team.unwrap_or(&none);
        let mut allowed = match (own.is_empty() || own.iter().any(|name| name == "all-team-models"), of_team.is_empty())
        {
            (true, false) => of_team.clone(),
            (true, true) => models.allowed(of_person.unwrap_or(&none)),
            (false, _) => models.allowed(&own),
        };
        for (alias, model) in row["aliases"].as_object().into_iter().flatten() {
            if models.alias(of, alias, model.as_str().unwrap_or_default(), said) && !allowed.is_empty() {
                allowed.push(alias.clone());
            }
        }
        if !allowed.is_empty() {
            said.exact(of, "models", "the models that it may use");
        }
        allowed
    }

    fn limits_of_key(
        &mut self,
        row: &Value,
        key: &mut Map<String, Value>,
        (of, budgets): (&str, &BTreeMap<&str, &Value>),
        said: &mut Verdicts,
    ) {
        limits(row, key, of, said);
        if let Some((id, budget)) = row["budget_id"].as_str().and_then(|id| Some((id, budgets.get(id)?))) {
            let mut shared = Map::new();
            limits(budget, &mut shared, of, said);
            // One that somebody has named is shared by several.
            if id.len() < 36 && !shared.is_empty() {
                said.exact(of, "budget_id", "profile");
                self.profiles.insert(id.to_owned(), shared);
                key.insert("profile".to_owned(), id.into());
            } else {
                shared.into_iter().for_each(|(field, value)| _ = key.entry(field).or_insert(value));
            }
            if let (Some(soft), true) = (budget["soft_budget"].as_f64(), budget["max_budget"].is_null()) {
                said.exact(of, "soft_budget", "a budget that only warns");
                key.insert("budget_total_nano_usd".to_owned(), nano(soft).into());
                key.insert("soft_quotas".to_owned(), json!(["budget_total_nano_usd"]));
            }
        }
        for field in ["model_rpm_limit", "model_tpm_limit"] {
            if row["metadata"][field].is_object() {
                said.by_hand(of, field, "a key has no limits for one model; the model itself has (`gateway pool set`)");
            }
        }
        if row["model_max_budget"].as_object().is_some_and(|models| !models.is_empty()) {
            said.by_hand(
                of,
                "model_max_budget",
                "set it with `gateway quota set key:NAME --models MODEL --budget-usd X`",
            );
        }
    }

    /// Budgets of several windows at once.
    fn windows(
        &mut self,
        source: &Source,
        row: &Value,
        (name, hash): (&str, &str),
        key: &mut Map<String, Value>,
        said: &mut Verdicts,
    ) {
        for budget in row["budget_limits"].as_array().into_iter().flatten() {
            let duration = budget["budget_duration"].as_str();
            let (field, note) = window(duration);
            let Some(most) = budget["max_budget"].as_f64() else { continue };
            key.insert(field.to_owned(), nano(most).into());
            match note {
                None => said.exact(&format!("key {name}"), "budget_limits", field),
                Some(note) => said.near(&format!("key {name}"), "budget_limits", note),
            }
            let windows = source.rows("LiteLLM_BudgetWindowSpend").iter();
            let mut same =
                windows.filter(|row| row["entity_id"] == hash && row["window_duration"].as_str() == duration);
            if let Some(spent) = same.find_map(|row| row["spend"].as_f64()).filter(|spent| *spent > 0.0) {
                self.spent.push(json!({ "scope": format!("key:{name}"), "quota": field, "period": budget["reset_at"], "nano_usd": nano(spent) }));
            }
        }
    }

    /// What was spent of the budget that a row has.
    fn spend(&mut self, row: &Value, scope: &str, limits: &Map<String, Value>) {
        let (field, _) = window(row["budget_duration"].as_str());
        let spent = row["spend"].as_f64().filter(|spent| *spent > 0.0 && !row["max_budget"].is_null());
        if let Some(spent) = spent.filter(|_| limits.contains_key(field)) {
            let period = row["budget_reset_at"].as_str().unwrap_or_default();
            self.spent.push(json!({ "scope": scope, "quota": field, "period": period, "nano_usd": nano(spent) }));
        }
    }
}

/// Limits as all of LiteLLM's tables name them.
fn limits(row: &Value, to: &mut Map<String, Value>, of: &str, said: &mut Verdicts) {
    for (there, here) in [
        ("rpm_limit", "rpm"),
        ("tpm_limit", "tpm"),
        ("tpd_limit", "tokens_per_day"),
        ("max_parallel_requests", "concurrency"),
    ] {
        if let Some(most) = row[there].as_u64().filter(|most| *most > 0) {
            said.exact(of, there, here);
            to.insert(here.to_owned(), most.into());
            // There, a minute's requests may come at once.
            if here == "rpm" {
                to.insert("burst_requests".to_owned(), most.into());
            }
        }
    }
    if let Some(most) = row["max_budget"].as_f64() {
        let (field, note) = window(row["budget_duration"].as_str());
        to.insert(field.to_owned(), nano(most).into());
        match note {
            None => said.exact(of, "max_budget", field),
            Some(note) => said.near(of, "budget_duration", note),
        }
    }
}

/// A time of LiteLLM's database, which is in UTC and does not say so.
fn moment(value: &Value) -> String {
    let text = value.as_str().unwrap_or_default();
    if text.is_empty() || text.ends_with('Z') || text.contains('+') { text.to_owned() } else { format!("{text}Z") }
}

/// Names as they may be here, each once.
#[derive(Debug, Default)]
struct Names(BTreeSet<String>);

impl Names {
    fn of(&mut self, name: &str, id: &str) -> String {
        let may = |c: char| c.is_alphanumeric() || "-_.@: ',&()+#!".contains(c);
        let name: String =
            name.trim().chars().map(|c| if may(c) { c } else { '-' }).take(NAME_CHARS_MAX - 10).collect();
        let mut name = name.trim().to_owned();
        let looks_like_an_id = name.is_empty()
            || name.starts_with("tok_")
            || name.len() == 32 && name.bytes().all(|byte| byte.is_ascii_hexdigit());
        let short: String = id.chars().take(8).collect();
        if looks_like_an_id {
            name = format!("litellm {short}");
        }
        if !self.0.insert(name.clone()) {
            name = format!("{name} {short}");
            self.0.insert(name.clone());
        }
        name
    }
}
