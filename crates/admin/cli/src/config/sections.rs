//! The sections of an exported configuration other than models: profiles, limits of teams, users and keys, schedules,
//! and guardrail rules.
//!
//! Each section is read and changed through the same routes that other commands use.

use super::access;
use crate::client::{Call, Client};
use crate::failure::Failure;
use gateway_config::prices::OPTIONAL_PRICES;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use store::identity::LIMITS;

/// A section of the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ConfigSection {
    Profiles,
    Teams,
    Users,
    Keys,
    Prices,
    BuiltinPrices,
    TimeRules,
    Firewall,
}

/// The only entry of the section `builtin_prices`.
const BUILTIN_ENTRY: &str = "list";

/// The entries of a section, by name.
pub(super) type Entries = BTreeMap<String, Map<String, Value>>;

/// A change to one entry. A `before` or `after` value of `None` means that the entry does not exist.
#[derive(Clone, Debug)]
pub(super) struct Change {
    pub(super) part: ConfigSection,
    pub(super) name: String,
    pub(super) before: Option<Map<String, Value>>,
    pub(super) after: Option<Map<String, Value>>,
}

impl ConfigSection {
    /// All sections, in dependency order.
    pub(super) const ALL: [Self; 8] = [
        Self::Profiles,
        Self::Teams,
        Self::Users,
        Self::Keys,
        Self::Prices,
        Self::BuiltinPrices,
        Self::TimeRules,
        Self::Firewall,
    ];

    /// Returns the section's name in the file.
    pub(super) fn section(self) -> &'static str {
        match self {
            Self::Profiles => "profiles",
            Self::Teams => "teams",
            Self::Users => "users",
            Self::Keys => "keys",
            Self::Prices => "prices",
            Self::BuiltinPrices => "builtin_prices",
            Self::TimeRules => "time_rules",
            Self::Firewall => "firewall",
        }
    }

    /// Returns whether entries that the file omits are deleted.
    ///
    /// Omitted users, teams and keys are kept because they consist of more than limits. Omitted prices are kept because
    /// they have a history.
    fn prunes_omitted(self) -> bool {
        matches!(self, Self::Profiles | Self::TimeRules | Self::Firewall)
    }

    fn route(self) -> &'static str {
        if self == Self::TimeRules { "time-rules" } else { self.section() }
    }

    /// Fetches the section's current entries, omitting entries with no settings.
    pub(super) async fn fetch_current(self, client: &Client) -> Result<Entries, Failure> {
        let mut entries = Entries::new();
        if self == Self::BuiltinPrices {
            // A new installation has them enabled, so only other states need an entry.
            let setting = &client.json::<Value>(Call::get(&["prices"])).await?["builtin"];
            if setting["set_by_admin"] == true || setting["enabled"] == false {
                entries.insert(BUILTIN_ENTRY.to_owned(), self.table(setting));
            }
            return Ok(entries);
        }
        let has_people = matches!(self, Self::Teams | Self::Users | Self::Keys);
        let profiles = if has_people { Box::pin(Self::Profiles.fetch_current(client)).await? } else { Entries::new() };
        let extras: Value = if has_people { client.json(Call::get(&["extras"])).await? } else { Value::Null };
        let mut after: Option<String> = None;
        loop {
            let page: Value = client.json(Call::get(&[self.route()]).query("after", after.as_ref())).await?;
            let list = if self == Self::Firewall { "rules" } else { self.section() };
            for row in page[list].as_array().into_iter().flatten() {
                let name =
                    row[if self == Self::Prices { "model" } else { "name" }].as_str().unwrap_or_default().to_owned();
                // The latest price comes last. Prices from files and catalogs are not managed here.
                if self == Self::Prices && (row["source"] != "database" || row["imported"] == true) {
                    continue;
                }
                let row = &without_extras(row, &extras);
                let mut table = self.table(row);
                // List a profile's limits only in the profile, so that they are changed in one place.
                let profile = table.get("profile").and_then(Value::as_str).and_then(|name| profiles.get(name)).cloned();
                table.retain(|field, value| profile.as_ref().and_then(|profile| profile.get(field)) != Some(value));
                if !table.is_empty() {
                    entries.insert(name, table);
                }
            }
            after = page["next"].as_str().map(str::to_owned);
            if after.is_none() {
                return Ok(entries);
            }
        }
    }

    /// Returns the fields of a row that are set.
    fn table(self, row: &Value) -> Map<String, Value> {
        let said = |value: &Value| match value {
            Value::Null => false,
            Value::Number(number) => number.as_u64() != Some(0),
            Value::String(text) => !text.is_empty(),
            Value::Array(items) => !items.is_empty(),
            Value::Object(table) => !table.is_empty(),
            Value::Bool(_) => true,
        };
        let of = |names: &[&str]| {
            let fields = names.iter().map(|name| ((*name).to_owned(), row[*name].clone()));
            fields.filter(|(_, value)| said(value)).collect::<Map<_, _>>()
        };
        match self {
            Self::Profiles | Self::Teams | Self::Users | Self::Keys => {
                let names: Vec<&str> =
                    LIMITS.iter().map(|limit| limit.name).chain(["soft_quotas", "time_zone", "profile"]).collect();
                of(&names).into_iter().chain(access::from_row(self, row)).collect()
            }
            Self::BuiltinPrices => of(&["enabled"]),
            Self::Prices if row["free"] == true => Map::from_iter([("free".to_owned(), true.into())]),
            Self::Prices => {
                let more = [
                    "cached_input_nano_usd_per_1k",
                    "cache_write_nano_usd_per_1k",
                    "cache_write_1h_nano_usd_per_1k",
                    "rates",
                    "images",
                ];
                let needed = ["input_nano_usd_per_1k", "output_nano_usd_per_1k"];
                let needed = needed.map(|name| (name.to_owned(), row[name].clone()));
                // An optional price of 0 is a decision, unlike a missing one.
                let optional = OPTIONAL_PRICES
                    .iter()
                    .filter_map(|field| Some((field.name.to_owned(), row.get(field.name)?.clone())));
                needed.into_iter().chain(of(&more)).chain(optional).collect()
            }
            Self::TimeRules => of(&["days", "from", "to", "time_zone", "set"]),
            Self::Firewall => {
                let modes = row["modes"].as_array().into_iter().flatten();
                let modes = modes.filter(|mode| mode["mode"] != "disabled" || mode["for"] != "cluster");
                let modes: Map<String, Value> =
                    modes.filter_map(|mode| Some((mode["for"].as_str()?.to_owned(), mode["mode"].clone()))).collect();
                let mut table = of(&["near", "allow", "pattern"]);
                let allow_for = row["allow_for"].as_array().into_iter().flatten();
                let allow_for: Map<String, Value> =
                    allow_for.filter_map(|of| Some((of["for"].as_str()?.to_owned(), of["allow"].clone()))).collect();
                if !allow_for.is_empty() {
                    table.insert("allow_for".to_owned(), allow_for.into());
                }
                if row["looks_at"] != "both" {
                    table.insert("looks_at".to_owned(), row["looks_at"].clone());
                }
                // Like keys, word lists are not exported. They stay attached to their rule.
                let is_own = row["kind"] != "built_in";
                if !modes.is_empty() || is_own {
                    table.insert("modes".to_owned(), modes.into());
                }
                table
            }
        }
    }

    /// Returns the changes that applying a file would make. `wanted` is `None` if the file lacks this section.
    pub(super) fn changes(self, now: &Entries, wanted: Option<&Entries>) -> Vec<Change> {
        let Some(wanted) = wanted else { return Vec::new() };
        let change = |name: &String, before: Option<&Map<String, Value>>, after: Option<&Map<String, Value>>| Change {
            part: self,
            name: name.clone(),
            before: before.cloned(),
            after: after.cloned(),
        };
        let gone = now.iter().filter(|(name, _)| self.prunes_omitted() && !wanted.contains_key(*name));
        let gone = gone.map(|(name, before)| change(name, Some(before), None));
        let resolved = wanted.iter().map(|(name, after)| (name, access::resolve(self, after, now.get(name))));
        let set = resolved.filter(|(name, after)| {
            let without_words = |table: &Map<String, Value>| {
                let mut table = table.clone();
                table.remove("words");
                table
            };
            now.get(*name).cloned().unwrap_or_default() != without_words(after)
        });
        gone.chain(set.map(|(name, after)| change(name, now.get(name), Some(&after)))).collect()
    }
}

/// Returns a row without its temporary quota increases, which expire automatically.
fn without_extras(row: &Value, extras: &Value) -> Value {
    let mut row = row.clone();
    let of_row = |extra: &&Value| {
        let scope = extra["scope"].as_str().and_then(|scope| scope.split_once(':'));
        scope.is_some_and(|(_, id)| row["id"] == id)
    };
    let own: Vec<&Value> = extras["extras"].as_array().into_iter().flatten().filter(of_row).collect();
    for extra in own {
        let quota = extra["quota"].as_str().unwrap_or_default();
        // A limit that was set after the increase is left unchanged.
        if let (Some(limit), Some(amount), true) =
            (row[quota].as_u64(), extra["amount"].as_u64(), row[quota] == extra["limit"])
        {
            row[quota] = limit.saturating_sub(amount).into();
        }
    }
    row
}

impl Change {
    /// Returns whether this change deletes a profile. The profile must no longer be in use by then.
    pub(super) fn deletes_profile(&self) -> bool {
        self.part == ConfigSection::Profiles && self.after.is_none()
    }

    /// Returns the inverse of this change.
    pub(super) fn invert(self) -> Self {
        Self { before: self.after, after: self.before, ..self }
    }

    /// Applies this change.
    pub(super) async fn apply(&self, client: &Client) -> Result<(), Failure> {
        let route = self.part.route();
        let name = self.name.as_str();
        match self.part {
            ConfigSection::Profiles if self.after.is_none() => {
                _ = client.json::<Value>(Call::delete(&[route, name])).await?;
            }
            ConfigSection::Profiles | ConfigSection::Teams | ConfigSection::Users | ConfigSection::Keys => {
                let mut body = self.after.clone().unwrap_or_default();
                let given = match body.get("profile").and_then(Value::as_str) {
                    Some(profile) => {
                        ConfigSection::Profiles.fetch_current(client).await?.remove(profile).unwrap_or_default()
                    }
                    None => Map::new(),
                };
                for (field, value) in self
                    .before
                    .iter()
                    .flatten()
                    .filter(|(field, _)| !body.contains_key(*field) && !given.contains_key(*field))
                    .collect::<Vec<_>>()
                {
                    let nothing = match value {
                        Value::Number(_) if !access::is_cleared_with_null(field) => json!(0),
                        Value::Array(_) => json!([]),
                        _ => Value::Null,
                    };
                    body.insert(field.clone(), nothing);
                }
                let path = [route, name];
                let call = match self.part {
                    ConfigSection::Profiles => Call::put(&path, &body),
                    _ => Call::patch(&path, &body),
                };
                client.json::<Value>(call).await?;
            }
            ConfigSection::Prices | ConfigSection::TimeRules => match &self.after {
                Some(table) => _ = client.json::<Value>(Call::put(&[route, name], table)).await?,
                None => _ = client.json::<Value>(Call::delete(&[route, name])).await?,
            },
            ConfigSection::BuiltinPrices if name != BUILTIN_ENTRY => {
                return Err(Failure::Usage(format!(
                    "Unknown section `builtin_prices.{name}`. Rename it to `builtin_prices.{BUILTIN_ENTRY}`."
                )));
            }
            ConfigSection::BuiltinPrices => {
                let setting = self.after.clone().map_or_else(|| json!({ "enabled": true }), Value::Object);
                client.json::<Value>(Call::put(&["builtin-prices"], &setting)).await?;
            }
            ConfigSection::Firewall => self.apply_firewall_rule(client).await?,
        }
        Ok(())
    }

    async fn apply_firewall_rule(&self, client: &Client) -> Result<(), Failure> {
        let path = ["firewall", "rules", self.name.as_str()];
        let Some(table) = &self.after else {
            client.json::<Value>(Call::delete(&path)).await?;
            return Ok(());
        };
        let part = |table: Option<&Map<String, Value>>, name: &str| {
            table.and_then(|table| table.get(name)).and_then(Value::as_object).cloned().unwrap_or_default()
        };
        let both = |name: &str| (part(self.before.as_ref(), name), part(Some(table), name));
        let (before, after) = both("modes");
        let (allowed, allow) = both("allow_for");
        let mut body = table.clone();
        body.remove("modes");
        body.remove("allow_for");
        for field in self
            .before
            .iter()
            .flatten()
            .map(|(field, _)| field)
            .filter(|field| ["near", "allow"].contains(&field.as_str()))
        {
            body.entry(field.clone()).or_insert_with(|| json!([]));
        }
        body.entry("looks_at").or_insert_with(|| "both".into());
        body.insert("mode".to_owned(), after.get("cluster").cloned().unwrap_or_else(|| "disabled".into()));
        client.json::<Value>(Call::put(&path, &body)).await?;
        let others = before.keys().chain(after.keys()).filter(|scope| *scope != "cluster");
        for scope in others.collect::<std::collections::BTreeSet<_>>() {
            if before.get(scope) != after.get(scope) {
                let body = json!({ "for": scope, "mode": after.get(scope) });
                client.json::<Value>(Call::put(&path, &body)).await?;
            }
        }
        for scope in allowed.keys().chain(allow.keys()).collect::<std::collections::BTreeSet<_>>() {
            if allowed.get(scope) != allow.get(scope) {
                let body = json!({ "for": scope, "allow": allow.get(scope).cloned().unwrap_or_else(|| json!([])) });
                client.json::<Value>(Call::put(&path, &body)).await?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entries(all: Value) -> Entries {
        serde_json::from_value(all).unwrap()
    }

    #[test]
    fn unlisted_users_are_kept_and_unlisted_rules_are_removed() {
        let now = entries(json!({ "a": { "rps": 5 }, "b": { "rps": 6 } }));
        let wanted = entries(json!({ "a": { "rps": 7 }, "c": { "rps": 1 } }));
        let changed = |part: ConfigSection| {
            let changes = part.changes(&now, Some(&wanted));
            changes.into_iter().map(|change| (change.name, change.after.is_some())).collect::<Vec<_>>()
        };
        let named = |all: &[(&str, bool)]| all.iter().map(|(name, is)| ((*name).to_owned(), *is)).collect::<Vec<_>>();
        assert_eq!(changed(ConfigSection::Teams), named(&[("a", true), ("c", true)]));
        assert_eq!(changed(ConfigSection::TimeRules), named(&[("b", false), ("a", true), ("c", true)]));
        assert!(
            ConfigSection::TimeRules.changes(&now, None).is_empty(),
            "a file without the section says nothing of it"
        );
    }

    #[test]
    fn unset_values_are_not_exported() {
        let row = json!({ "name": "search", "rps": 5, "rpm": 0, "soft_quotas": [], "time_zone": null, "id": "1" });
        assert_eq!(Value::Object(ConfigSection::Teams.table(&row)), json!({ "rps": 5 }));
        let off = json!({ "name": "email", "kind": "built_in", "looks_at": "both", "near": [], "allow": [],
            "modes": [{ "for": "cluster", "mode": "disabled" }] });
        assert!(ConfigSection::Firewall.table(&off).is_empty());
        let on = json!({ "name": "email", "kind": "built_in", "looks_at": "requests", "near": [], "allow": ["a@b.de"],
            "modes": [{ "for": "cluster", "mode": "redact" }, { "for": "model:m", "mode": "disabled" }] });
        let expected = json!({ "modes": { "cluster": "redact", "model:m": "disabled" }, "looks_at": "requests", "allow": ["a@b.de"] });
        assert_eq!(Value::Object(ConfigSection::Firewall.table(&on)), expected);
    }
}
