//! Builds the router from the route table, which gives each endpoint its handler and its audit rule.

pub(crate) mod all_routes;
pub(crate) mod audit;
mod body_limit;
mod ledger_checks;
pub(crate) mod openapi;
pub(crate) mod route;
pub(crate) mod route_table;
#[cfg(test)]
pub(crate) mod tests;
