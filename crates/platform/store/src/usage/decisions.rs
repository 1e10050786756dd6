//! What was decided of each request, served or refused: written to the journal beside its usage, and kept in the database in pages
//! (decision 0041). It answers why, and a preview decides again over it. Never read for admission, and never a reason to refuse.

mod limit;
mod packer;
mod page;
mod record;
mod repairs;
mod table;
mod upkeep;

pub use limit::{LimitMet, LimitOf, dimension_number, dimension_of};
pub use page::{Entry, SLOT_US, Slot, slot_of};
pub use record::{Amounts, Called, Decision, End, Facts, Head, LAST, Refusal, Refused, Size, Terms, Wait, Waited, Who};
pub use repairs::{Repair, claim_repair, forget_repair, repairs};
pub use table::{SlotSize, slot_sizes, slots};
pub use upkeep::{KeptDecisions, keep_decisions};

pub(super) use packer::Packer;
pub(super) use page::FORM;
pub(super) use table::add_decisions;
pub(super) use upkeep::LooseSlots;

#[cfg(test)]
pub(super) mod tests;
