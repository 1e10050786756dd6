//! Endpoints that report active issues, explain requests and preview changes to limits.

pub mod alerts;
