//! A request's cost: the estimate that admission reserves, and the bill for what the provider used.

pub(crate) mod billing;
pub(crate) mod estimate;
pub(crate) mod markers;
pub(crate) mod prompt_tokens;
pub(crate) mod quota_shortfall;
pub(crate) mod rate_limit_tokens;
pub(crate) mod referenced_files;
pub(crate) mod target_prices;
pub(crate) mod tool_costs;
pub(crate) mod usage_learner;
