//! What operators have agreed to: whether this gateway buys and sells, who may reach suppliers, and what is on sale. One document in the
//! database, which all nodes read.

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use store::config::Publication;
use store::db::sql::{sql, unreadable};
use store::identity::Identity;

/// The version of the terms below. Who agreed to another one has not agreed to these.
pub const TERMS_VERSION: &str = "1";

/// What who buys agrees to.
pub const BUYING: &str = "Buying: the marketplace is told which model is looked for, in which region, and the highest price; and later how many \
                          tokens each answer had. It never gets a request or an answer. The supplier who answers gets the whole request, as any \
                          provider does. Only keys and teams that you name reach suppliers.";

/// What who sells agrees to.
pub const SELLING: &str = "Selling: the marketplace is told the name, price, region and address of each model that you publish. Requests of others \
                           then run on your machines, behind all of your own and within the share that you set, and this gateway sees what is \
                           in them.";

/// How often a change is tried again that crossed another one.
const TRIES: usize = 10;

/// The whole document.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Agreement {
    /// Grows with each change.
    pub version: u64,
    /// What was said to buying.
    pub buying: Option<Reply>,
    /// What was said to selling.
    pub selling: Option<Reply>,
    /// Who may reach suppliers, as `team:ID` or `key:ID`, and which: their ids, or `*` for all.
    pub allowed: BTreeMap<String, BTreeSet<String>>,
    /// What is sold beside the configuration's, by pool; none ends one of these.
    pub sold: BTreeMap<String, Option<Publication>>,
    /// What the marketplace has on its list, by pool.
    pub listed: BTreeMap<String, Listed>,
    /// With what the marketplace signs passes.
    pub signing_key: Option<String>,
}

/// What an operator said to the terms.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Reply {
    /// Whether it was yes.
    pub agrees: bool,
    /// The version of the terms.
    pub terms: String,
    /// Who said so.
    pub by: String,
    /// When, in microseconds of the wall clock.
    pub at_us: u64,
}

/// An offer on the marketplace's list.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Listed {
    /// Its id there.
    pub id: String,
    /// As what it was published.
    pub publication: Publication,
    /// Where buyers were sent.
    pub endpoint: String,
}

impl Agreement {
    /// Whether a caller may reach a supplier; with none named, whether it may reach any.
    pub(crate) fn allows(&self, key: [u8; 16], team: Option<[u8; 16]>, supplier: Option<&str>) -> bool {
        let names = [Some(format!("key:{}", hex::encode(key))), team.map(|team| format!("team:{}", hex::encode(team)))];
        let allowed = names.into_iter().flatten().filter_map(|name| self.allowed.get(&name));
        allowed.flatten().any(|one| one == "*" || supplier.is_none_or(|supplier| supplier == one))
    }
}

/// Reads the document.
pub(super) async fn read(identity: &Identity) -> Result<Agreement, sqlx::Error> {
    let row = sql("SELECT version, document FROM marketplace_agreement WHERE id = 1");
    let Some(row) = identity.while_up(identity.database().first(row)).await? else { return Ok(Agreement::default()) };
    let document = serde_json::from_str(&row.text("document")?);
    let document: Agreement = document.map_err(|_| unreadable("document", "is of another version"))?;
    Ok(Agreement { version: row.whole("version")?, ..document })
}

/// Changes the document, on top of whatever others have changed meanwhile.
pub(super) async fn change(identity: &Identity, edit: impl Fn(&mut Agreement)) -> Result<Agreement, sqlx::Error> {
    for _ in 0..TRIES {
        let before = read(identity).await?;
        let mut after = before.clone();
        edit(&mut after);
        if after == before {
            return Ok(before);
        }
        after.version = before.version + 1;
        let text = serde_json::to_string(&after).map_err(|_| unreadable("document", "cannot be written"))?;
        let query = match before.version {
            0 => sql(
                "INSERT INTO marketplace_agreement (id, version, document) VALUES (1, $1, $2) ON CONFLICT (id) DO NOTHING",
            ),
            _ => sql("UPDATE marketplace_agreement SET version = $1, document = $2 WHERE id = 1 AND version = $3"),
        };
        let query = query.bind(after.version).bind(&*text);
        let query = if before.version == 0 { query } else { query.bind(before.version) };
        if identity.while_up(identity.database().run(query)).await? == 1 {
            return Ok(after);
        }
    }
    Err(sqlx::Error::PoolTimedOut)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn of_two_changes_at_once_both_are_kept() {
        let dir = tempfile::tempdir().unwrap();
        let identity = Identity::open(&format!("sqlite:{}", dir.path().join("i.db").display())).await.unwrap();
        assert_eq!(read(&identity).await.unwrap(), Agreement::default());
        let name = |name: &str| BTreeSet::from([name.to_owned()]);
        let set = |who: &'static str| {
            let identity = identity.clone();
            async move { change(&identity, |it| drop(it.allowed.insert(who.to_owned(), name("*")))).await.unwrap() }
        };
        let (one, other) = tokio::join!(set("key:01"), set("team:02"));
        assert_eq!(one.version.max(other.version), 2);
        let known = read(&identity).await.unwrap();
        assert_eq!(known.allowed.keys().collect::<Vec<_>>(), ["key:01", "team:02"]);
        assert_eq!(change(&identity, |_| ()).await.unwrap(), known);
    }

    #[test]
    fn only_who_is_named_reaches_a_supplier_and_only_that_one() {
        let mut agreement = Agreement::default();
        assert!(!agreement.allows([1; 16], None, None));
        agreement.allowed.insert(format!("team:{}", hex::encode([2; 16])), ["s1".to_owned()].into());
        let allows = |team, supplier| agreement.allows([1; 16], team, supplier);
        assert!(allows(Some([2; 16]), None) && allows(Some([2; 16]), Some("s1")));
        assert!(!allows(Some([2; 16]), Some("s2")) && !allows(None, Some("s1")) && !allows(Some([3; 16]), None));
    }
}
