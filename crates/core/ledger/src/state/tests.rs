//! Tests of the state machine: golden scripts, and random histories against naive models.

mod bucket;
mod circuits;
mod claims;
mod golden;
mod histories;
mod levels;
mod nodes;
mod script;
mod shares;
mod slices;
mod tenants;
mod time_rules;
