//! Checks of the manual that need the programs: generated reference pages, and the commands in the guides.

mod first_use;
mod guides;
mod reference;
