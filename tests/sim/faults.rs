//! Selects the faults that a simulation run injects.

/// The types of fault that are enabled in a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Faults {
    /// Messages are dropped, duplicated, and reordered by delays.
    pub(super) network: bool,
    /// Processes are killed and restarted, with or without a machine reboot.
    pub(super) crashes: bool,
    /// Processes pause for a while and then resume.
    pub(super) pauses: bool,
    /// Nodes are partitioned from the cluster in one or both directions.
    pub(super) partitions: bool,
    /// Leadership moves to another node.
    pub(super) elections: bool,
    /// Processes repeatedly stall for 100 to 300 ms, as on an overloaded machine.
    pub(super) stalls: bool,
}

impl Faults {
    pub(super) fn all() -> Self {
        Self { network: true, crashes: true, pauses: true, partitions: true, elections: true, stalls: false }
    }

    pub(super) fn stalls() -> Self {
        Self { stalls: true, ..Self::default() }
    }
}
