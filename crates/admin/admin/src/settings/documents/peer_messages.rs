//! What nodes send each other of documents: each under a name with its hash.

use super::Kind;
use super::store::{Hash, Held, Written};
use raft::{KnownSetting, Setting, SettingsMessage, Version};

/// Whether a node goes by a document.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct NodeStanding {
    /// The node.
    pub id: u64,
    /// Whether it does.
    pub has_it: bool,
    /// Whether it answers.
    pub answers: bool,
    /// Why not.
    pub why: Option<String>,
}

/// What another node said, or why it said nothing.
pub(super) type Answer = (u64, Result<SettingsMessage, String>);

pub(super) fn name(prefix: &str, hash: &Hash) -> String {
    format!("{prefix}{}", hex::encode(hash))
}

/// Whether a message is about documents of a kind.
pub(crate) fn is_of<K: Kind>(message: &SettingsMessage) -> bool {
    let mut names = message.given.iter().map(|given| &given.name).chain(message.known.iter().map(|known| &known.name));
    names.any(|name| name.starts_with(K::PREFIX))
}

pub(super) fn setting(prefix: &str, hash: &Hash, written: &Written) -> Setting {
    Setting { name: name(prefix, hash), version: written.version, body: written.body.clone().into_bytes() }
}

/// Asks for a document that a node does not have.
pub(super) fn wanted(prefix: &str, hash: &Hash) -> KnownSetting {
    KnownSetting { name: name(prefix, hash), version: Version::default(), is_overruled: true }
}

/// All that a node has; what does not hold there counts as overruled.
pub(super) fn known(prefix: &str, held: &Held) -> Vec<KnownSetting> {
    let known = |(hash, written): (&Hash, &Written)| KnownSetting {
        name: name(prefix, hash),
        version: written.version,
        is_overruled: held.in_force != Some(*hash),
    };
    held.documents.iter().map(known).collect()
}

/// The documents that the other one asks for.
pub(super) fn given(prefix: &str, held: &Held, asked: &[KnownSetting]) -> Vec<Setting> {
    let all = held.documents.iter().map(|(hash, written)| setting(prefix, hash, written));
    let is_asked =
        |setting: &Setting| asked.iter().any(|asked| asked.name == setting.name && asked.version < setting.version);
    all.filter(is_asked).collect()
}

/// A document as another node gives it.
pub(super) fn read<K: Kind>(setting: Setting) -> Result<Written, String> {
    let damaged = || format!("{} arrived damaged", K::WHAT);
    let written = Written { version: setting.version, body: String::from_utf8(setting.body).map_err(|_| damaged())? };
    if name(K::PREFIX, &written.hash()) != setting.name {
        return Err(damaged());
    }
    let is_known = K::is_known(&written.body);
    is_known.then_some(written).ok_or_else(|| format!("it does not know all that {} use: upgrade this node", K::WHAT))
}

/// Whether a node has a document on its disk.
pub(super) fn has(prefix: &str, answer: &Result<SettingsMessage, String>, hash: &Hash) -> bool {
    let name = name(prefix, hash);
    answer.as_ref().is_ok_and(|answer| answer.known.iter().any(|known| known.name == name))
}

/// Whether a node goes by a document.
pub(super) fn standing(prefix: &str, (id, answer): &Answer, hash: &Hash) -> NodeStanding {
    let name = name(prefix, hash);
    let why = match answer {
        Err(why) => Some(why.clone()),
        Ok(answer) => match answer.known.iter().find(|known| known.name == name) {
            None => Some("it does not have them yet".to_owned()),
            Some(known) if known.is_overruled => Some("it does not go by them yet".to_owned()),
            Some(_) => None,
        },
    };
    NodeStanding { id: *id, has_it: why.is_none(), answers: answer.is_ok(), why }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rule_documents::Rules;

    const PREFIX: &str = Rules::PREFIX;

    #[test]
    fn a_node_gives_what_another_asks_for_and_damaged_rules_are_refused() {
        let body = crate::rule_documents::tests::document(3);
        let written = Written { version: Version { number: 3, node: 2 }, body };
        let hash = written.hash();
        let held = Held { in_force: Some(hash), documents: [(hash, written.clone())].into() };
        let asked = [wanted(PREFIX, &hash)];
        let message = SettingsMessage { given: given(PREFIX, &held, &asked), known: known(PREFIX, &held) };
        assert!(is_of::<Rules>(&message) && !is_of::<Rules>(&SettingsMessage::default()));
        assert_eq!(given(PREFIX, &held, &[wanted(PREFIX, &[0; 32])]), []);
        assert_eq!(given(PREFIX, &held, &known(PREFIX, &held)), []);
        assert_eq!(read::<Rules>(message.given[0].clone()), Ok(written));
        let damaged = Setting { body: b"{}".to_vec(), ..message.given[0].clone() };
        assert_eq!(read::<Rules>(damaged).unwrap_err(), "the rules of the firewall arrived damaged");
        assert!(standing(PREFIX, &(1, Ok(message.clone())), &hash).has_it && has(PREFIX, &Ok(message), &hash));
        let known = known(PREFIX, &Held { in_force: None, ..held });
        let waits = SettingsMessage { known, ..SettingsMessage::default() };
        let shown = standing(PREFIX, &(1, Ok(waits)), &hash);
        assert_eq!((shown.has_it, shown.why.as_deref()), (false, Some("it does not go by them yet")));
    }
}
