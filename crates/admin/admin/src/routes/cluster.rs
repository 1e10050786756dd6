//! The routes for cluster membership, the event log, the database and the marketplace.

pub(crate) mod database;
pub(crate) mod events;
pub(crate) mod instance;
pub(crate) mod marketplace;
pub(crate) mod members;
