//! The `[metrics]` section: access to the metrics that name teams or spend, and the limits on time series.

use super::Secret;
use base::Problem;
use serde::{Deserialize, Serialize};

/// The minimum length of the metrics token, in bytes.
const TOKEN_LEN_MIN: usize = 16;

/// The `[metrics]` section, which configures the Prometheus metrics for models and teams.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Metrics {
    /// The bearer token with which a scrape also receives the team metrics. An empty value disables the team metrics.
    pub token: Secret,
    /// The maximum number of models that have their own time series.
    pub max_models: usize,
    /// The maximum number of combinations of a team and a model that have their own time series.
    pub max_team_models: usize,
    /// The maximum number of team budgets that are exported.
    pub max_budgets: usize,
}

impl Default for Metrics {
    fn default() -> Self {
        Self { token: Secret::default(), max_models: 200, max_team_models: 2_000, max_budgets: 1_000 }
    }
}

impl Metrics {
    pub(super) fn check(&self, found: &mut Vec<Problem>) {
        match self.token.reveal_direct() {
            Ok(token) if token.is_empty() => {}
            Ok(token) if token.len() >= TOKEN_LEN_MIN && token.bytes().all(|byte| byte.is_ascii_graphic()) => {}
            Ok(_) => found.push(Problem::new(
                "metrics.token",
                format!(
                    "must have at least {TOKEN_LEN_MIN} ASCII characters and no spaces; generate a token with \
                     `openssl rand -hex 32`"
                ),
            )),
            Err(message) => found.push(Problem::new("metrics.token", message)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_must_be_long_and_fit_into_a_header() {
        for (token, problems) in [
            ("", 0),
            ("0123456789abcdef", 0),
            ("0123456789abcde", 1),
            ("Bearer 0123456789abcdef", 1),
            ("secret:prometheus-token", 1),
            ("env:NO_SUCH_METRICS_TOKEN", 1),
        ] {
            let mut found = Vec::new();
            Metrics { token: Secret::new(token), ..Metrics::default() }.check(&mut found);
            assert_eq!(found.len(), problems, "{token}");
        }
    }
}
