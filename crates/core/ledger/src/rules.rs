//! The rules that make leases, shares and circuits exact, as switches. What each is for stands on the [crate's page](crate#rules).
//!
//! In the shipped build every rule is on. Tests switch one off and show by a directed schedule that a limit then breaks, so that no rule
//! is there in vain.

/// Which of the rules are in force.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rules {
    /// Rule (a).
    pub(crate) leased_units_occupy: bool,
    /// Rule (b).
    pub(crate) holder_checks_expiry: bool,
    /// Rule (c).
    pub(crate) lease_runs_from_sending: bool,
    /// Rule (d).
    pub(crate) expired_units_burn: bool,
    /// Rule (e).
    pub(crate) refill_uses_ledger_time: bool,
    /// Rule (f).
    pub(crate) refund_within_headroom: bool,
    /// Rule (g).
    pub(crate) send_checked_again: bool,
    /// Rule (h).
    pub(crate) shares_are_taken_off: bool,
    /// Rule (i).
    pub(crate) owners_acknowledge: bool,
    /// Rule (j).
    pub(crate) shares_begin_empty: bool,
    /// Rule (k).
    pub(crate) one_probe: bool,
    /// Rule (l).
    pub(crate) fences_wait: bool,
    /// Rule (m).
    pub(crate) holds_count: bool,
    /// Rule (n).
    pub(crate) lost_calls_are_charged: bool,
    /// Rule (o).
    pub(crate) sessions_are_kept: bool,
    /// Rule (p).
    pub(crate) clocks_agree: bool,
    /// Rule (q).
    pub(crate) provider_limits_hold: bool,
    /// Rule (r).
    pub(crate) providers_rest: bool,
    /// Rule (s).
    pub(crate) stamps_go_on: bool,
    /// Rule (t).
    pub(crate) large_requests_go: bool,
    /// Rule (u).
    pub(crate) request_size_is_capped: bool,
}

impl Rules {
    /// Every rule in force.
    pub const ALL: Self = Self {
        leased_units_occupy: true,
        holder_checks_expiry: true,
        lease_runs_from_sending: true,
        expired_units_burn: true,
        refill_uses_ledger_time: true,
        refund_within_headroom: true,
        send_checked_again: true,
        shares_are_taken_off: true,
        owners_acknowledge: true,
        shares_begin_empty: true,
        one_probe: true,
        fences_wait: true,
        holds_count: true,
        lost_calls_are_charged: true,
        sessions_are_kept: true,
        clocks_agree: true,
        provider_limits_hold: true,
        providers_rest: true,
        stamps_go_on: true,
        large_requests_go: true,
        request_size_is_capped: true,
    };

    /// Every rule but one, named by its letter.
    ///
    /// # Panics
    /// When the letter names no rule.
    #[cfg(any(test, feature = "sabotage"))]
    pub fn without(letter: char) -> Self {
        let mut rules = Self::ALL;
        let rule = match letter {
            'a' => &mut rules.leased_units_occupy,
            'b' => &mut rules.holder_checks_expiry,
            'c' => &mut rules.lease_runs_from_sending,
            'd' => &mut rules.expired_units_burn,
            'e' => &mut rules.refill_uses_ledger_time,
            'f' => &mut rules.refund_within_headroom,
            'g' => &mut rules.send_checked_again,
            'h' => &mut rules.shares_are_taken_off,
            'i' => &mut rules.owners_acknowledge,
            'j' => &mut rules.shares_begin_empty,
            'k' => &mut rules.one_probe,
            'l' => &mut rules.fences_wait,
            'm' => &mut rules.holds_count,
            'n' => &mut rules.lost_calls_are_charged,
            'o' => &mut rules.sessions_are_kept,
            'p' => &mut rules.clocks_agree,
            'q' => &mut rules.provider_limits_hold,
            'r' => &mut rules.providers_rest,
            's' => &mut rules.stamps_go_on,
            't' => &mut rules.large_requests_go,
            'u' => &mut rules.request_size_is_capped,
            other => panic!("no rule ({other})"),
        };
        *rule = false;
        rules
    }
}

impl Default for Rules {
    fn default() -> Self {
        Self::ALL
    }
}
