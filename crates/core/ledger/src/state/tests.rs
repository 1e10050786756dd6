//! Tests of the state machine, using golden scripts and random histories that are compared with reference models.

mod bucket;
mod circuits;
mod claims;
mod database;
mod golden;
mod histories;
mod levels;
mod nodes;
mod script;
mod shares;
mod slices;
mod tenants;
mod time_rules;
