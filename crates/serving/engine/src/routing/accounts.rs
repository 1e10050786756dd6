//! At which account of which vendor a conversation was last served, over all pools of this node. Its thoughts are sealed for that account:
//! targets of the same one are preferred when its own cannot serve, and for any other the seals are taken off.
//!
//! Only targets with an `account` take part.

use dialects::conversation::Conversation;
use lru::LruCache;
use std::num::NonZeroUsize;
use std::sync::{Arc, Mutex, PoisonError};
use store::config::Dialect;

/// Conversations that are remembered.
const MOST: NonZeroUsize = NonZeroUsize::new(65_536).unwrap();

/// An account at a vendor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Account {
    pub(crate) dialect: Dialect,
    pub(crate) name: Arc<str>,
}

/// Whose seals a conversation bears.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Seals {
    /// The last one's.
    pub(crate) of: Account,
    /// There are others', too: each account would refuse some.
    is_mixed: bool,
}

impl Seals {
    /// Whether an account refuses them.
    pub(crate) fn are_foreign_to(&self, account: &Account) -> bool {
        self.is_mixed || self.of.dialect == account.dialect && self.of != *account
    }
}

/// The seals of conversations.
#[derive(Debug)]
pub struct Accounts(Mutex<LruCache<u64, Seals>>);

impl Default for Accounts {
    fn default() -> Self {
        // Room is made as it is needed.
        Self(Mutex::new(LruCache::unbounded()))
    }
}

impl Accounts {
    /// Whose seals a conversation bears; nothing as long as no model has answered in it.
    pub(crate) fn of(&self, conversation: Conversation) -> Option<Seals> {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let answered = conversation.answered?;
        known.get(&answered).cloned().or_else(|| known.get(&conversation.begun).cloned())
    }

    /// An account answers in a conversation. Of several that begin alike, it is unknown which one goes on: then their seals are mixed.
    pub(crate) fn note(&self, conversation: Conversation, account: &Account) {
        let before = match conversation.answered {
            Some(_) => self.of(conversation),
            None => self.0.lock().unwrap_or_else(PoisonError::into_inner).get(&conversation.begun).cloned(),
        };
        let is_mixed = before.is_some_and(|before| before.is_mixed || before.of != *account);
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        known.put(conversation.answered.unwrap_or(conversation.begun), Seals { of: account.clone(), is_mixed });
        if known.len() > MOST.get() {
            known.pop_lru();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seals_are_foreign_to_other_accounts_and_to_all_once_there_are_several() {
        let account = |dialect, name: &str| Account { dialect, name: name.into() };
        let (one, other) = (account(Dialect::Anthropic, "one"), account(Dialect::Anthropic, "other"));
        let gemini = account(Dialect::Gemini, "one");
        let accounts = Accounts::default();
        let turn = |begun, answered| Conversation { begun, answered };
        assert_eq!(accounts.of(turn(7, Some(71))), None);
        accounts.note(turn(7, None), &one);
        assert_eq!(accounts.of(turn(7, None)), None, "nobody has sealed anything yet");
        let seals = accounts.of(turn(7, Some(71))).unwrap();
        assert_eq!(seals.of, one);
        assert!(!seals.are_foreign_to(&one) && seals.are_foreign_to(&other));
        assert!(!seals.are_foreign_to(&gemini), "those of other vendors say whose they are");
        accounts.note(turn(7, Some(71)), &one);
        accounts.note(turn(7, Some(71)), &other);
        let seals = accounts.of(turn(7, Some(71))).unwrap();
        assert!(seals.are_foreign_to(&one) && seals.are_foreign_to(&other));

        accounts.note(turn(8, None), &one);
        accounts.note(turn(8, None), &other);
        assert!(accounts.of(turn(8, Some(81))).unwrap().are_foreign_to(&other), "it may be the first one's");
    }
}
