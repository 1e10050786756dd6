//! What buyers, suppliers and the marketplace have in common: prices, the choice among offers, passes, and signatures. Pure: it reads no
//! clock and opens no connection.

pub mod choice;
pub mod money;
pub mod pass;
pub mod settlement;
mod signed;
pub mod vendors;

pub use signed::{BadSignature, PublicKey, SigningKey};
