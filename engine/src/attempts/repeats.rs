//! Why a request goes to the same target once more, and how often it may.

/// Why it does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Repeat {
    /// It came to the wire too late for its admission, or when the circuit of its target had opened.
    NewAdmission,
    /// Its target had just closed the connection.
    OtherConnection,
    /// The pass for its supplier pays for no more.
    NewPass,
}

impl Repeat {
    const fn most(self) -> u8 {
        match self {
            // A machine on which it comes too late more often stands still.
            Self::NewAdmission => 7,
            Self::OtherConnection => 3,
            Self::NewPass => 1,
        }
    }
}

/// How often one request was repeated.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Repeats([u8; 3]);

impl Repeats {
    pub fn allow(self, why: Repeat) -> bool {
        self.0[why as usize] < why.most()
    }

    /// Whether it was repeated for this cause.
    pub fn has(self, why: Repeat) -> bool {
        self.0[why as usize] > 0
    }

    pub fn note(&mut self, why: Repeat) {
        self.0[why as usize] += 1;
    }
}
