//! The marketplace settings that operators have agreed to: whether this gateway buys and sells, which callers can use
//! suppliers, and which models are for sale.
//!
//! The settings are a single database document that all nodes read.

use gateway_config::Publication;
use ledger::model::{KeyId, TeamId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use store::db::sql::{decode_error, sql};
use store::identity::Identity;

/// The current version of the marketplace terms of use. An operator who accepted a different version must accept the
/// terms again.
pub const TERMS_VERSION: &str = "1";

/// The terms that a buyer accepts.
pub const BUYER_TERMS: &str = "Buying: the marketplace receives the model that you are looking for, your region and your maximum price, \
    and later the token counts of each response. It never receives requests or responses. The supplier that \
    serves a request receives the full request, like any other provider. Only the API keys and teams that you \
    allow can use suppliers.";

/// The terms that a seller accepts.
pub const SELLER_TERMS: &str = "Selling: the marketplace receives the name, price, region and address of each model that you publish. \
    Buyers' requests then run on your machines, at a lower priority than all of your own requests and within \
    the share of capacity that you set. This gateway can see the content of those requests.";

/// The maximum number of attempts for an update that conflicts with concurrent updates.
const ATTEMPTS_MAX: usize = 10;

/// The marketplace settings that operators have agreed to: whether this gateway buys and sells, which callers can use
/// suppliers, and which models are for sale. They are stored as one database document that all nodes read.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Agreement {
    /// The document version, which increases with each change.
    pub version: u64,
    /// The operator's acceptance or rejection of the marketplace terms for buying, if any.
    pub buying: Option<TermsReply>,
    /// The operator's acceptance or rejection of the marketplace terms for selling, if any.
    pub selling: Option<TermsReply>,
    /// The suppliers that each team or API key can use. The map's keys are `team:ID` or `key:ID`. Its values are
    /// supplier IDs, or `*` for all suppliers.
    pub allowed: BTreeMap<String, BTreeSet<String>>,
    /// The models that operators put up for sale with a gateway command, keyed by pool name. They are offered in
    /// addition to the models in the configuration file. A `None` value withdraws a model that the configuration offers
    /// for sale.
    pub sold: BTreeMap<String, Option<Publication>>,
    /// The offers that the marketplace currently lists, by pool.
    pub listed: BTreeMap<String, ListedOffer>,
    /// The marketplace's public key, used to verify the passes (signed access tokens) that buyers present.
    pub signing_key: Option<String>,
}

/// An operator's acceptance or rejection of the marketplace terms.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TermsReply {
    /// Whether the operator accepted the terms.
    pub agrees: bool,
    /// The version of the terms.
    pub terms: String,
    /// The operator who accepted or rejected the terms.
    pub by: String,
    /// The wall-clock time at which the terms were accepted or rejected, in microseconds since the Unix epoch.
    pub at_us: u64,
}

/// A model that this gateway offers for sale, as currently listed on the marketplace.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ListedOffer {
    /// The offer's ID at the marketplace.
    pub id: String,
    /// The settings with which the offer was published.
    pub publication: Publication,
    /// The endpoint that was published for buyers.
    pub endpoint: String,
}

impl Agreement {
    /// Returns whether the API key `key` or its `team` is allowed to use the supplier with the ID `supplier`. If
    /// `supplier` is `None`, returns whether at least one supplier is allowed.
    pub(crate) fn allows(&self, key: KeyId, team: Option<TeamId>, supplier: Option<&str>) -> bool {
        let names = [Some(format!("key:{}", hex::encode(key))), team.map(|team| format!("team:{}", hex::encode(team)))];
        let allowed = names.into_iter().flatten().filter_map(|name| self.allowed.get(&name));
        allowed.flatten().any(|one| one == "*" || supplier.is_none_or(|supplier| supplier == one))
    }
}

/// Reads the cluster's marketplace settings from the database. Returns the default settings if none are stored.
pub(super) async fn read(identity: &Identity) -> Result<Agreement, sqlx::Error> {
    let row = sql("SELECT version, document FROM marketplace_agreement WHERE id = 1");
    let Some(row) = identity.run_while_up(identity.database().fetch_optional(row)).await? else {
        return Ok(Agreement::default());
    };
    let document = serde_json::from_str(&row.text("document")?);
    let document: Agreement = document.map_err(|_| decode_error("document", "was written by a different version"))?;
    Ok(Agreement { version: row.unsigned("version")?, ..document })
}

/// Applies `edit` to the marketplace settings in the database and returns the updated settings. Retries if a concurrent
/// update conflicts.
pub(super) async fn update(identity: &Identity, edit: impl Fn(&mut Agreement)) -> Result<Agreement, sqlx::Error> {
    for _ in 0..ATTEMPTS_MAX {
        let before = read(identity).await?;
        let mut after = before.clone();
        edit(&mut after);
        if after == before {
            return Ok(before);
        }
        after.version = before.version + 1;
        let text = serde_json::to_string(&after).map_err(|_| decode_error("document", "cannot be serialized"))?;
        let query = match before.version {
            0 => sql(
                "INSERT INTO marketplace_agreement (id, version, document) VALUES (1, $1, $2) ON CONFLICT (id) DO NOTHING",
            ),
            _ => sql("UPDATE marketplace_agreement SET version = $1, document = $2 WHERE id = 1 AND version = $3"),
        };
        let query = query.bind(after.version).bind(&*text);
        let query = if before.version == 0 { query } else { query.bind(before.version) };
        if identity.run_while_up(identity.database().run(query)).await? == 1 {
            return Ok(after);
        }
    }
    Err(sqlx::Error::PoolTimedOut)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn two_concurrent_changes_are_both_kept() {
        let dir = tempfile::tempdir().unwrap();
        let identity = Identity::open(&format!("sqlite:{}", dir.path().join("i.db").display())).await.unwrap();
        assert_eq!(read(&identity).await.unwrap(), Agreement::default());
        let name = |name: &str| BTreeSet::from([name.to_owned()]);
        let set = |who: &'static str| {
            let identity = identity.clone();
            async move { update(&identity, |it| drop(it.allowed.insert(who.to_owned(), name("*")))).await.unwrap() }
        };
        let (one, other) = tokio::join!(set("key:01"), set("team:02"));
        assert_eq!(one.version.max(other.version), 2);
        let known = read(&identity).await.unwrap();
        assert_eq!(known.allowed.keys().collect::<Vec<_>>(), ["key:01", "team:02"]);
        assert_eq!(update(&identity, |_| ()).await.unwrap(), known);
    }

    #[test]
    fn only_listed_callers_reach_a_supplier_and_only_that_supplier() {
        let mut agreement = Agreement::default();
        assert!(!agreement.allows(KeyId([1; 16]), None, None));
        agreement.allowed.insert(format!("team:{}", hex::encode([2; 16])), ["s1".to_owned()].into());
        let allows = |team, supplier| agreement.allows(KeyId([1; 16]), team, supplier);
        assert!(allows(Some(TeamId([2; 16])), None) && allows(Some(TeamId([2; 16])), Some("s1")));
        assert!(
            !allows(Some(TeamId([2; 16])), Some("s2"))
                && !allows(None, Some("s1"))
                && !allows(Some(TeamId([3; 16])), None)
        );
    }
}
