//! The code that the CLI shares with the admin routes and the console. It is a separate crate so that the CLI compiles
//! without the server.

pub mod audit_format;
pub mod dollars;
pub mod issues;
pub mod prices;
pub mod roles;
pub mod route_rules;
pub mod validation;
pub mod value_format;
pub mod workbook;
