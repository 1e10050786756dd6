//! Endpoints for usage reports and prices.
