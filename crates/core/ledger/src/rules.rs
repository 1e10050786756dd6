//! Switches for the rules that keep leases, shares and circuits exact. The [crate documentation](crate#rules) explains
//! each rule.
//!
//! Every rule is enabled in the shipped build. To prove that each rule is needed, a test disables it and runs a
//! scripted scenario in which a limit is then violated.

/// The set of rules that are enabled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rules {
    /// Rule (a): leased units still occupy the bucket.
    pub(crate) leased_units_occupy: bool,
    /// Rule (b): the lease holder checks the lease's expiration at every admission.
    pub(crate) holder_checks_expiry: bool,
    /// Rule (c): a lease is measured from the send time of its renewal.
    pub(crate) lease_starts_at_send_time: bool,
    /// Rule (d): the rate units of an expired lease are burned.
    pub(crate) expired_units_burn: bool,
    /// Rule (e): refill is based on ledger time.
    pub(crate) refill_uses_ledger_time: bool,
    /// Rule (f): a refund is capped at the smallest headroom since its reservation.
    pub(crate) refund_within_headroom: bool,
    /// Rule (g): the clock is checked again just before a request is sent.
    pub(crate) send_checked_again: bool,
    /// Rule (h): shares are subtracted from the common part of a pool.
    pub(crate) shares_are_subtracted: bool,
    /// Rule (i): a share shrinks only after its owner acknowledges the change.
    pub(crate) owners_acknowledge: bool,
    /// Rule (j): a process starts with empty shares.
    pub(crate) shares_start_empty: bool,
    /// Rule (k): a circuit has at most one outstanding probe.
    pub(crate) one_probe: bool,
    /// Rule (l): a node is fenced only after its lease has expired.
    pub(crate) fence_waits_for_expiry: bool,
    /// Rule (m): the maximum usage of running requests counts as used.
    pub(crate) holds_count_as_used: bool,
    /// Rule (n): a lost process's reservations are charged in full.
    pub(crate) lost_reservations_are_charged: bool,
    /// Rule (o): a session's usage is kept for 7 days after its last request.
    pub(crate) sessions_are_kept: bool,
    /// Rule (p): schedules take effect only when a majority of wall clocks agree.
    pub(crate) schedules_need_clock_majority: bool,
    /// Rule (q): a provider's limits also apply to the pool.
    pub(crate) provider_limits_apply: bool,
    /// Rule (r): no node calls a provider during a backoff.
    pub(crate) provider_backoff_applies: bool,
    /// Rule (s): a new leader's timestamps continue from the last timestamp in the log.
    pub(crate) stamps_continue_from_log: bool,
    /// Rule (t): a full bucket admits a request that is larger than the burst size.
    pub(crate) admits_above_burst: bool,
    /// Rule (u): a single request cannot exceed one minute of the rate.
    pub(crate) request_size_is_capped: bool,
}

impl Rules {
    /// The set with every rule enabled.
    pub const ALL: Self = Self {
        leased_units_occupy: true,
        holder_checks_expiry: true,
        lease_starts_at_send_time: true,
        expired_units_burn: true,
        refill_uses_ledger_time: true,
        refund_within_headroom: true,
        send_checked_again: true,
        shares_are_subtracted: true,
        owners_acknowledge: true,
        shares_start_empty: true,
        one_probe: true,
        fence_waits_for_expiry: true,
        holds_count_as_used: true,
        lost_reservations_are_charged: true,
        sessions_are_kept: true,
        schedules_need_clock_majority: true,
        provider_limits_apply: true,
        provider_backoff_applies: true,
        stamps_continue_from_log: true,
        admits_above_burst: true,
        request_size_is_capped: true,
    };

    /// Returns the set with every rule enabled except the rule identified by `letter`.
    ///
    /// # Panics
    /// Panics if `letter` does not identify a rule.
    #[cfg(any(test, feature = "sabotage"))]
    pub fn without(letter: char) -> Self {
        let mut rules = Self::ALL;
        let rule = match letter {
            'a' => &mut rules.leased_units_occupy,
            'b' => &mut rules.holder_checks_expiry,
            'c' => &mut rules.lease_starts_at_send_time,
            'd' => &mut rules.expired_units_burn,
            'e' => &mut rules.refill_uses_ledger_time,
            'f' => &mut rules.refund_within_headroom,
            'g' => &mut rules.send_checked_again,
            'h' => &mut rules.shares_are_subtracted,
            'i' => &mut rules.owners_acknowledge,
            'j' => &mut rules.shares_start_empty,
            'k' => &mut rules.one_probe,
            'l' => &mut rules.fence_waits_for_expiry,
            'm' => &mut rules.holds_count_as_used,
            'n' => &mut rules.lost_reservations_are_charged,
            'o' => &mut rules.sessions_are_kept,
            'p' => &mut rules.schedules_need_clock_majority,
            'q' => &mut rules.provider_limits_apply,
            'r' => &mut rules.provider_backoff_applies,
            's' => &mut rules.stamps_continue_from_log,
            't' => &mut rules.admits_above_burst,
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
