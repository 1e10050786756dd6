//! The limits and the price of an MCP server or one of its tools.

use crate::error::StoreError;
use crate::identity::{LIMIT_MAX, Limits};
pub use crate::mcp_names::{MCP_ENDPOINT, MCP_PREFIX, call_name, is_mcp_name, pool_name};
use ledger::model::{QuotaWindow, Scope, TenantLimits};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

/// The limits of an MCP server or tool, which all callers share. A limit of 0 means unlimited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ToolLimits {
    /// The maximum calls per second. It cannot be combined with `rpm`.
    #[serde(skip_serializing_if = "is_zero")]
    pub rps: u64,
    /// The maximum calls per minute.
    #[serde(skip_serializing_if = "is_zero")]
    pub rpm: u64,
    /// The burst capacity of the rate limit. 0 selects the same default as for an API key.
    #[serde(skip_serializing_if = "is_zero")]
    pub burst_requests: u64,
    /// The maximum number of concurrent calls.
    #[serde(skip_serializing_if = "is_zero")]
    pub concurrency: u64,
    /// The hourly quota of calls.
    #[serde(skip_serializing_if = "is_zero")]
    pub requests_per_hour: u64,
    /// The daily quota of calls.
    #[serde(skip_serializing_if = "is_zero")]
    pub requests_per_day: u64,
    /// The monthly quota of calls.
    #[serde(skip_serializing_if = "is_zero")]
    pub requests_per_month: u64,
    /// The daily budget, in nano-USD.
    #[serde(skip_serializing_if = "is_zero")]
    pub budget_day_nano_usd: u64,
    /// The monthly budget, in nano-USD.
    #[serde(skip_serializing_if = "is_zero")]
    pub budget_nano_usd: u64,
    /// The price of one call, in nano-USD. A tool without a price has its server's price.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub price_nano_usd: Option<u64>,
}

fn is_zero<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

impl ToolLimits {
    /// Returns whether neither a limit nor a price is set.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Validates the limits and the price.
    pub fn check(&self) -> Result<(), StoreError> {
        if self.price_nano_usd.is_some_and(|price| price > LIMIT_MAX) {
            let problem = format!("The price `price_nano_usd` must be at most {LIMIT_MAX}.");
            return Err(StoreError::Invalid { field: "price_nano_usd", problem });
        }
        Ok(self.to_limits().check()?)
    }

    /// Converts the limits to the form that the ledger enforces for `scope`.
    pub fn to_tenant_limits(&self, scope: Scope, version: u64) -> TenantLimits {
        self.to_limits().to_tenant_limits(scope, version, base::clock::wall_us())
    }

    fn to_limits(self) -> Limits {
        let Self { rps, rpm, burst_requests, concurrency, .. } = self;
        Limits { rps, rpm, burst_requests, concurrency, ..Limits::default() }
            .with_quota(QuotaWindow::Hour.requests(), self.requests_per_hour)
            .with_quota(QuotaWindow::Day.requests(), self.requests_per_day)
            .with_quota(QuotaWindow::Month.requests(), self.requests_per_month)
            .with_quota(QuotaWindow::Day.budget(), self.budget_day_nano_usd)
            .with_quota(QuotaWindow::Month.budget(), self.budget_nano_usd)
    }
}

/// Returns the scope that tracks the quotas of the server with the ID `server`.
pub fn server_scope(server: [u8; 16]) -> Scope {
    Scope::mcp_server(digest(server, ""))
}

/// Returns the scope that tracks the limits of one tool of the server with the ID `server`.
pub fn tool_scope(server: [u8; 16], tool: &str) -> Scope {
    Scope::mcp_tool(digest(server, tool))
}

fn digest(server: [u8; 16], tool: &str) -> [u8; 10] {
    let hash = Sha256::new().chain_update(server).chain_update(tool).finalize();
    std::array::from_fn(|index| hash[index])
}
