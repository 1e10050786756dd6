//! The marketplace: where gateways offer spare capacity of their own models, find that of others, and settle what was used. It never sees
//! what requests say.

mod accounts;
mod app;
mod books;
mod circles;
pub mod config;
mod discovery;
pub mod gateways;
mod health;
mod models;
mod offers;
mod openapi;
mod passes;
mod refusal;
mod routes;
mod schema;
mod signups;
mod statement;
mod sweep;
mod telemetry;
#[cfg(test)]
mod tests;
mod trials;
mod usage;

pub use app::Market;
pub use routes::router;
pub use statement::of as statement_of;
