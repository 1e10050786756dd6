//! Limits and defaults for usage tags.
//!
//! Clients choose tags and each tag gets its own totals, so the number of distinct tags per key and day is limited. An
//! attempt without a tag gets its key's tag.

use super::record::{Intent, SettledAttempt};
use super::request_log::LogEntry;
use crate::db::DbTransaction;
use crate::db::sql::{Query, positional_sql};
use base::clock::DAY_US;
use ledger::model::KeyId;
use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::{Arc, OnceLock};

/// The placeholder that replaces a request's reporting tag once the daily limit on distinct tags has been reached.
pub(super) const OTHER: &str = "other";
const TAGS_PER_KEY_MAX: usize = 100;
/// The maximum number of distinct reporting tags per day across all API keys, which bounds memory use to a few
/// megabytes.
const TAGS_MAX: usize = 50_000;
/// The maximum number of API keys whose default tags one query looks up. It must be a power of two.
const KEYS_MAX: usize = 1_024;

/// Tracks the distinct reporting tags that each API key has used today in this process, in order to limit their number.
#[derive(Debug, Default)]
pub(super) struct TagLimit {
    day: u64,
    count: usize,
    seen: HashMap<KeyId, HashSet<Arc<str>>>,
    /// The separate limit for the tags of requests that were never sent.
    unsent: Option<Box<TagLimit>>,
}

impl TagLimit {
    /// Replaces the attempt's reporting tag with [`OTHER`] if the tag is new, and its API key or all keys together have
    /// already used the maximum number of distinct tags today.
    pub(super) fn enforce(&mut self, intent: &mut Intent) {
        if let Some(tag) = &mut intent.tag {
            self.limit(tag, intent.key_id, intent.started_wall_us);
        }
    }

    /// Applies the limit to a request log entry. A request that was never sent does not use up the limit, so that it
    /// cannot change the tags of usage records.
    pub(super) fn enforce_for_request(&mut self, entry: &mut LogEntry, was_sent: bool) {
        let arrival_us = entry.arrival_us();
        match (&mut entry.tag, entry.caller.key) {
            (Some(tag), Some(key)) if was_sent || self.seen.get(&key).is_some_and(|tags| tags.contains(tag)) => {
                self.limit(tag, key, arrival_us);
            }
            (Some(tag), Some(key)) => self.unsent.get_or_insert_default().limit(tag, key, arrival_us),
            (tag, _) => *tag = None,
        }
    }

    fn limit(&mut self, tag: &mut Arc<str>, key: KeyId, wall_us: u64) {
        let day = wall_us / DAY_US;
        if day > self.day {
            *self = Self { day, ..Self::default() };
        }
        let key_tags = self.seen.entry(key).or_default();
        if key_tags.contains(tag) {
            return;
        }
        if key_tags.len() >= TAGS_PER_KEY_MAX || self.count >= TAGS_MAX {
            *tag = OTHER.into();
            return;
        }
        key_tags.insert(tag.clone());
        self.count += 1;
    }
}

/// Sets the reporting tag of each usage record and request log entry that has none to the default tag of its API key.
/// Each key is looked up only once, because many records and entries share a key.
pub(super) async fn apply_key_tags(
    tx: &mut DbTransaction,
    rows: &mut [(Intent, SettledAttempt)],
    entries: &mut [LogEntry],
) -> Result<(), sqlx::Error> {
    let of_rows = rows.iter_mut().map(|(intent, _)| (intent.key_id, &mut intent.tag));
    let of_entries = entries.iter_mut().filter_map(|entry| Some((entry.caller.key?, &mut entry.tag)));
    let untagged: Vec<_> = of_rows.chain(of_entries).filter(|(_, tag)| tag.is_none()).collect();
    // Numbers sort several times faster than arrays.
    let mut keys: Vec<u128> = untagged.iter().map(|(key, _)| u128::from_be_bytes(key.0)).collect();
    keys.sort_unstable();
    keys.dedup();
    let defaults = load_key_tags(tx, keys.into_iter().map(|key| KeyId(key.to_be_bytes())).collect()).await?;
    for (key, tag) in untagged {
        *tag = defaults.get(&key).cloned();
    }
    Ok(())
}

/// Returns the default reporting tag of each of `keys`: the key's own tag, or else the tag of its user or team. Keys
/// without a default tag are omitted.
pub(super) async fn load_key_tags(
    tx: &mut DbTransaction,
    keys: BTreeSet<KeyId>,
) -> Result<HashMap<KeyId, Arc<str>>, sqlx::Error> {
    let keys: Vec<KeyId> = keys.into_iter().collect();
    let mut tags = HashMap::<KeyId, Arc<str>>::new();
    for keys in keys.chunks(KEYS_MAX) {
        // Pad to a power of two by repeating the last key, which keeps the number of prepared statements small.
        let count = keys.len().next_power_of_two();
        let query = key_tags_statement(count);
        for row in tx.fetch_all((0..count).fold(query, |query, at| query.bind(keys[at.min(keys.len() - 1)]))).await? {
            tags.insert(row.id("id")?, row.text("tag")?.into());
        }
    }
    Ok(tags)
}

/// Returns the statement that looks up `count` keys, which must be a power of two. The texts are built once and cached.
fn key_tags_statement(count: usize) -> Query {
    const STATEMENTS: usize = KEYS_MAX.ilog2() as usize + 1;
    static TEXTS: [OnceLock<[String; 2]>; STATEMENTS] = [const { OnceLock::new() }; STATEMENTS];
    let text = |placeholders: String| {
        // A key without a tag inherits the tag of its user or its team.
        format!(
            "SELECT k.id, coalesce(k.tag, u.tag, t.tag) AS tag FROM api_keys AS k \
             LEFT JOIN users AS u ON u.id = k.user_id LEFT JOIN teams AS t ON t.id = coalesce(k.team_id, u.team_id) \
             WHERE k.id IN ({placeholders}) AND coalesce(k.tag, u.tag, t.tag) IS NOT NULL"
        )
    };
    let [numbered, unnumbered] = TEXTS[count.ilog2() as usize].get_or_init(|| {
        let numbered: Vec<String> = (1..=count).map(|index| format!("${index}")).collect();
        [numbered.join(", "), vec!["?"; count].join(", ")].map(text)
    });
    positional_sql(numbered, unnumbered)
}

#[cfg(test)]
mod tests {
    use super::super::tests::intent;
    use super::*;

    #[test]
    fn distinct_tags_beyond_a_keys_daily_limit_count_as_other() {
        let mut limit = TagLimit::default();
        let mut tagged = |number: usize, key: u8, day: u64| {
            let mut call = intent(1);
            (call.tag, call.key_id, call.started_wall_us) =
                (Some(number.to_string().into()), KeyId([key; 16]), day * DAY_US);
            limit.enforce(&mut call);
            call.tag.unwrap().to_string()
        };
        for number in 0..TAGS_PER_KEY_MAX {
            assert_eq!(tagged(number, 1, 5), number.to_string());
        }
        assert_eq!(tagged(TAGS_PER_KEY_MAX, 1, 5), OTHER);
        assert_eq!(tagged(7, 1, 5), "7");
        assert_eq!(tagged(TAGS_PER_KEY_MAX, 2, 5), "100");
        assert_eq!(tagged(TAGS_PER_KEY_MAX, 1, 6), "100");
    }
}
