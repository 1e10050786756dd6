//! `[budgets]`: the reservations for provider-run tools and other costs that a request's size does not show.

use serde::{Deserialize, Serialize};

/// The `[budgets]` section. It applies to requests under a budget.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Budgets {
    /// The limit on billed tool calls that the gateway adds to a request that sets none.
    pub max_tool_calls: u32,
    /// The amount that is reserved for a request with tools or files whose cost cannot be capped, in nano-USD.
    pub tool_reserve_nano_usd: u64,
}

impl Default for Budgets {
    fn default() -> Self {
        Self { max_tool_calls: 20, tool_reserve_nano_usd: 100_000_000 }
    }
}
