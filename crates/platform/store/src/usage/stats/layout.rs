//! The combinations of labels for which statistics are stored.
//!
//! Every request is counted once in each layout. A query reads the smallest layout that has the labels it needs. Pages
//! are split into shards, so that a query for one team, tag, user or key reads only a fraction of a layout.

use super::page::{Labels, NO_ROUTE, Source};
use crate::usage::request_log::CallerIds;

const SHARDS: u32 = 32;

/// A combination of labels. The numbers are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Layout {
    /// The route.
    Routes = 0,
    /// The team and the route, sharded by team.
    Teams = 1,
    /// The tag, the team and the route, sharded by tag.
    Tags = 2,
    /// The key, the user and the team, sharded by [`caller_shard`].
    Callers = 3,
    /// All labels, sharded by [`caller_shard`].
    Full = 4,
}

impl Layout {
    pub(super) const ALL: [Self; 5] = [Self::Routes, Self::Teams, Self::Tags, Self::Callers, Self::Full];

    /// Returns the shard of a cell in this layout, and the labels that the layout keeps.
    pub(super) fn project(self, labels: Labels<'_>) -> (u64, Labels<'_>) {
        let Source { caller, tag } = labels.source;
        let team = CallerIds { team: caller.team, ..CallerIds::default() };
        let (shard, source) = match self {
            Self::Routes => (0, Source::default()),
            Self::Teams => (id_shard(caller.team.map(|id| id.0)), Source { caller: team, tag: 0 }),
            Self::Tags => (tag_shard(tag), Source { caller: team, tag }),
            Self::Callers => (caller_shard(caller), Source { caller, tag: 0 }),
            Self::Full => (caller_shard(caller), labels.source),
        };
        (shard, Labels { minute: 0, source, route: if self == Self::Callers { NO_ROUTE } else { labels.route } })
    }
}

/// Returns the shard of the caller's user, or of the key if there is no user. All keys of a user are in one shard.
pub(super) fn caller_shard(caller: CallerIds) -> u64 {
    let [key, user, _] = caller.to_bytes();
    id_shard(user.or(key))
}

pub(super) fn id_shard(id: Option<[u8; 16]>) -> u64 {
    id.map_or(0, |id| u64::from(crc32fast::hash(&id) % SHARDS))
}

pub(super) fn tag_shard(tag: u64) -> u64 {
    tag % u64::from(SHARDS)
}
