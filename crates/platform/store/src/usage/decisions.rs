//! Records of the decision on each request, whether served or rejected (decision 0041).
//!
//! Decisions are written to the journal with the usage and stored in the database in pages. They explain what happened
//! to a request, and previews replay them. They are never read for admission and never cause a rejection.

mod limit;
mod maintenance;
mod packer;
mod page;
mod record;
mod repairs;
mod table;

pub use limit::{LimitMet, LimitOf, dimension_number, dimension_of};
pub use maintenance::{KeptDecisions, keep_decisions};
pub use page::{Entry, SLOT_US, Slot, slot_of};
pub use record::{Amounts, Called, Decision, End, Facts, Head, LAST, Refusal, Refused, Size, Terms, Wait, Waited, Who};
pub use repairs::{Repair, claim_repair, forget_repair, repairs};
pub use table::{SlotSize, slot_sizes, slots};

pub(super) use maintenance::LooseSlots;
pub(super) use packer::Packer;
pub(super) use page::FORM;
pub(super) use table::add_decisions;

#[cfg(test)]
pub(super) mod tests;
