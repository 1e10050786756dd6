//! The `anthropic-beta` values that each cloud platform accepts.
//!
//! Vertex and Bedrock reject the entire request if it contains an unknown value, and agents send about a dozen values
//! (anthropics/claude-code#12429).
//!
//! Sources: AWS, "Anthropic Claude Messages API: Request and Response"; LiteLLM 1.114,
//! `anthropic_beta_headers_config.json`.

use super::Cloud;

const COMMON_BETAS: &str = "compact-2026-01-12 computer-use-2025-01-24 computer-use-2025-11-24 context-1m-2025-08-07 \
    context-management-2025-06-27 dangerous-tool-use-2026-09-03 effort-2025-11-24 fine-grained-tool-streaming-2025-05-14 \
    interleaved-thinking-2025-05-14 output-128k-2025-02-19 server-side-fallback-2026-06-01 thinking-binding-controls-2026-08-01 \
    thinking-display-updates-2026-08-18 token-efficient-tools-2025-02-19 tool-examples-2025-10-29 tool-search-tool-2025-10-19";

const VERTEX_BETAS: &str = "afk-mode-2026-01-31 claude-code-20250219 fallback-credit-2026-06-01 fallback-credit-2026-07-01 \
    inline-tools-2026-09-15 mid-conversation-output-config-2026-07-01 mid-conversation-system-clear-at-2026-08-21 \
    mid-conversation-tool-changes-2026-07-01 model-context-window-exceeded-2025-08-26 per-turn-control-2026-07-01 \
    structured-outputs-2025-11-13 structured-outputs-2025-12-15 task-budgets-2026-03-13 thinking-token-count-2026-05-13 \
    web-search-2025-03-05";

const BEDROCK_BETAS: &str = "compact-2026-09-04 inline-tools-2026-09-15 mid-conversation-output-config-2026-07-01 \
    mid-conversation-tool-changes-2026-07-01";

const MANTLE_BETAS: &str = "claude-code-20250219 per-turn-control-2026-07-01 structured-outputs-2025-11-13";

impl Cloud {
    /// Returns this platform's name for a beta feature, or `None` if the platform does not support the feature.
    pub fn beta_name(self, beta: &str) -> Option<&str> {
        let platform_betas = match self {
            Self::Azure => return Some(beta),
            Self::Vertex => VERTEX_BETAS,
            Self::Bedrock => BEDROCK_BETAS,
            Self::BedrockMantle => MANTLE_BETAS,
        };
        // Rename these betas instead of dropping them, because their requests contain fields that are rejected without
        // the beta.
        let name = match beta {
            "advanced-tool-use-2025-11-20" => "tool-search-tool-2025-10-19",
            "per-turn-control-2026-07-01" if self == Self::Bedrock => "mid-conversation-output-config-2026-07-01",
            same => same,
        };
        COMMON_BETAS.split(' ').chain(platform_betas.split(' ')).find(|known| *known == name)
    }
}
