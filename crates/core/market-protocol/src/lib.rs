//! Logic that buyers, suppliers and the marketplace share: prices, offer ranking, passes and signatures. The crate
//! reads no clock and opens no connections.

pub mod money;
pub mod pass;
pub mod ranking;
pub mod settlement;
mod signing;
pub mod vendors;

pub use signing::{BadSignature, PublicKey, SigningKey};
