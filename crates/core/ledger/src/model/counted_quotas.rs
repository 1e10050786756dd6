//! Describes which quotas a reservation counts toward, so that usage records can be compared with the ledger.

use super::{QuotaKind, ScopeKind, TeamId, Windows};

/// The maximum number of teams above a team.
pub const ANCESTORS_MAX: usize = 2;

/// The quotas and quota windows that a reservation counts toward.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CountedQuotas {
    /// The day, month and quarter hour in which the reservation is counted.
    pub windows: Windows,
    /// A bit set of the quotas that the reservation counts toward, with the layout defined by [`CountedQuotas::bit`].
    pub quotas: u64,
    /// The quotas of each team, because all teams share their bits in `quotas`. There is room for the caller's team,
    /// its ancestors and the marketplace's free tier. Unused entries come last.
    pub teams: [TeamQuotas; ANCESTORS_MAX + 2],
}

/// The quotas of one team that a reservation counts toward.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TeamQuotas {
    /// The team.
    pub team: TeamId,
    /// A bit set with the layout defined by [`TeamQuotas::bit`]. It is 0 in an unused entry.
    pub kinds: u16,
}

impl TeamQuotas {
    /// Returns the bit mask that represents the quota `kind` in [`TeamQuotas::kinds`]. Usage records store these bits.
    pub fn bit(kind: QuotaKind) -> u16 {
        1 << kind.number()
    }
}

impl CountedQuotas {
    /// Returns the bit mask that represents the quota `kind` of a key, user or team in [`CountedQuotas::quotas`].
    ///
    /// Usage records store these bits, so the layout must never change. It has space for four scope types with 15 quota
    /// types each.
    pub fn bit(scope: ScopeKind, kind: QuotaKind) -> u64 {
        let scope = scope as u32;
        let kind = u32::from(kind.number());
        1 << (kind / 4 * 16 + scope * 4 + kind % 4)
    }

    /// Returns the entries of [`Self::teams`] that are in use.
    pub fn listed_teams(&self) -> impl Iterator<Item = TeamQuotas> + Clone + '_ {
        self.teams.iter().copied().filter(|team| team.kinds != 0)
    }

    /// Appends an entry to [`Self::teams`].
    pub fn list_team(&mut self, team: TeamQuotas) {
        if let Some(unused) = self.teams.iter_mut().find(|entry| entry.kinds == 0).filter(|_| team.kinds != 0) {
            *unused = team;
        }
    }

    /// Returns the form that usage records store: the team bits of `quotas` describe only the caller's `own` team, and
    /// `teams` lists only its `ancestors`.
    #[must_use]
    pub fn for_record(self, own: Option<TeamId>, ancestors: [Option<TeamId>; ANCESTORS_MAX]) -> Self {
        let mut record = Self { windows: self.windows, quotas: self.quotas, ..Self::default() };
        // A leader of an earlier release lists no teams.
        if own.is_none() || self.teams[0].kinds == 0 {
            return record;
        }
        let own_kinds = self.listed_teams().find(|entry| Some(entry.team) == own).map_or(0, |entry| entry.kinds);
        for kind in QuotaKind::ALL.into_iter().filter(|kind| own_kinds & TeamQuotas::bit(*kind) == 0) {
            record.quotas &= !Self::bit(ScopeKind::Team, kind);
        }
        self.listed_teams().filter(|entry| ancestors.contains(&Some(entry.team))).for_each(|it| record.list_team(it));
        record
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_separates_the_quotas_of_a_team_from_those_of_its_parent() {
        let [day, month] = [QuotaKind::ALL[2], QuotaKind::ALL[3]];
        let [child, parent, other] = [1, 2, 3].map(|id| TeamId([id; 16]));
        let key_bit = CountedQuotas::bit(ScopeKind::Key, month);
        let mut counted = CountedQuotas { quotas: key_bit, ..CountedQuotas::default() };
        for (team, kind) in [(parent, month), (other, month), (child, day)] {
            counted.quotas |= CountedQuotas::bit(ScopeKind::Team, kind);
            counted.list_team(TeamQuotas { team, kinds: TeamQuotas::bit(kind) });
        }
        let record = counted.for_record(Some(child), [Some(parent), None]);
        assert_eq!(record.quotas, key_bit | CountedQuotas::bit(ScopeKind::Team, day));
        assert_eq!(Vec::from_iter(record.listed_teams()), [TeamQuotas { team: parent, kinds: 1 << 3 }]);
    }
}
