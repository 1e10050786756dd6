//! Tests the labels of the model and team metrics, and the bound on their number.

use super::*;
use gateway_config::Secret;
use store::usage::request_log::ShortText;

const USAGE: LogUsage = LogUsage { input_tokens: 10, output_tokens: 5, cached_tokens: 4, cost_nano_usd: 250_000_000 };

fn metrics(max_models: usize, max_team_models: usize, max_budgets: usize) -> ModelMetrics {
    let token = Secret::new("0123456789abcdef");
    ModelMetrics::new(&gateway_config::Metrics { token, max_models, max_team_models, max_budgets })
}

fn request(pool: Option<&str>, outcome: Outcome, status: u16) -> LogRecord {
    let endpoint = ShortText::new("chat");
    let head = LogHead { outcome, status, endpoint, pool: pool.map(Arc::from), ..LogHead::default() };
    LogRecord { head, ..LogRecord::default() }
}

fn names(teams: &[(u8, &str)], read_at_us: u64) -> Arc<TeamNames> {
    Arc::new(TeamNames { by_id: teams.iter().map(|&(id, name)| (TeamId([id; 16]), name.into())).collect(), read_at_us })
}

/// Returns the sample lines that start with `tokligence_` and `prefix`, without those two parts.
fn samples(metrics: &ModelMetrics, prefix: &str) -> Vec<String> {
    let mut out = Vec::new();
    metrics.write(&mut out, ScrapeAccess::Teams);
    let text = String::from_utf8(out).unwrap();
    text.lines().filter_map(|line| Some(line.strip_prefix("tokligence_")?.strip_prefix(prefix)?.to_owned())).collect()
}

#[test]
fn each_way_in_which_a_request_ends_has_its_status() {
    for (outcome, status, expected) in [
        (Outcome::Success, 200, "2xx"),
        (Outcome::Rejected, 404, "4xx"),
        (Outcome::Rejected, 429, "429"),
        (Outcome::UpstreamError, 429, "429"),
        (Outcome::UpstreamError, 502, "5xx"),
        (Outcome::Interrupted, 200, "interrupted"),
        (Outcome::Rejected, 200, "interrupted"),
        (Outcome::Canceled, 200, "canceled"),
        (Outcome::Canceled, 499, "canceled"),
    ] {
        assert_eq!(STATUSES[status_index(&request(None, outcome, status).head)], expected, "{outcome:?} {status}");
    }
}

#[test]
fn only_successful_requests_count_toward_the_duration() {
    let metrics = metrics(5, 5, 5);
    for (outcome, latency_us) in [(Outcome::Success, 100_000), (Outcome::Success, 100_001), (Outcome::Rejected, 7)] {
        let mut record = request(Some("m"), outcome, 200);
        record.details.latency_us = latency_us;
        metrics.record_request(&record);
    }
    let lines = samples(&metrics, "model_request_duration_seconds_");
    let buckets = [("0.05", 0), ("0.1", 1), ("0.25", 2)].map(|(le, n)| format!(r#"bucket{{model="m",le="{le}"}} {n}"#));
    assert_eq!(lines[..3], buckets);
    assert_eq!(
        lines[15..],
        [r#"bucket{model="m",le="+Inf"} 2"#, r#"sum{model="m"} 0.200001"#, r#"count{model="m"} 2"#]
    );
}

/// The formula is the one in docs/observability/metrics.md.
#[test]
fn the_number_of_series_stays_within_the_documented_bound_and_no_usage_is_lost() {
    let metrics = metrics(3, 7, 2);
    metrics.record_request(&request(None, Outcome::Rejected, 404));
    for team in 0..20 {
        for model in 0..50 {
            let model = format!("m{model}");
            metrics.record_request(&request(Some(&model), Outcome::Success, 200));
            metrics.record_usage(&model, Some(TeamId([team; 16])), USAGE);
        }
    }
    let budget = |id: u8| TeamBudget {
        team: format!("t{id}").into(),
        window: "month",
        models: "".into(),
        limit_nano_usd: 20_000_000_000,
        remaining_nano_usd: u64::from(20 - id) * 1_000_000_000,
    };
    let by_id = (0..20).map(|id| (TeamId([id; 16]), budget(id).team)).collect();
    metrics.set_teams(Arc::new(TeamNames { by_id, read_at_us: 0 }), (0..20).map(budget).collect());

    assert_eq!(samples(&metrics, "").len(), 45 * (3 + 2) + 3 + 4 * (7 + 3 + 1) + 2 * 2);
    let sum = |prefix| -> f64 {
        samples(&metrics, prefix).iter().map(|line| line.rsplit_once(' ').unwrap().1.parse::<f64>().unwrap()).sum()
    };
    assert_eq!([sum("model_requests_total"), sum("team_cost_usd_total")], [1_001.0, 250.0]);
    assert_eq!([sum("model_tokens_total"), sum("team_tokens_total")], [15_000.0; 2]);
    assert_eq!(sum(r#"team_cost_usd_total{model="m2""#), 5.0, "teams beyond the limit keep their model");
    assert_eq!(sum("series_limit_reached"), 3.0);
    assert_eq!(
        samples(&metrics, "team_budget_remaining_usd"),
        [r#"{models="",team="t19",window="month"} 1"#, r#"{models="",team="t18",window="month"} 2"#]
    );
}

#[test]
fn deleted_teams_and_models_release_their_series() {
    let metrics = metrics(1, 1, 1);
    metrics.record_usage("old", Some(TeamId([1; 16])), USAGE);
    metrics.set_teams(names(&[], 0), Vec::new());
    assert!(samples(&metrics, "team_cost_usd_total").is_empty(), "the name is not known yet");
    metrics.set_teams(names(&[(1, "ads")], u64::MAX), Vec::new());
    assert_eq!(samples(&metrics, "team_cost_usd_total"), [r#"{model="old",team="ads"} 0.25"#]);

    metrics.set_teams(names(&[(2, "search")], u64::MAX), Vec::new());
    metrics.record_usage("old", Some(TeamId([2; 16])), USAGE);
    assert_eq!(samples(&metrics, "team_cost_usd_total"), [r#"{model="old",team="search"} 0.25"#]);

    metrics.remove_deleted_models(|model| model == "new");
    metrics.record_usage("new", None, USAGE);
    assert_eq!(samples(&metrics, "team_cost_usd_total"), [r#"{model="new",team="_none"} 0.25"#]);
}

#[test]
fn a_team_with_the_name_of_a_placeholder_causes_no_duplicate_series() {
    let metrics = metrics(1, 1, 1);
    metrics.record_usage("m", Some(TeamId([1; 16])), USAGE);
    metrics.record_usage("m", Some(TeamId([2; 16])), USAGE);
    metrics.set_teams(names(&[(1, OTHER), (2, "search")], 0), Vec::new());
    assert_eq!(samples(&metrics, "team_cost_usd_total"), [r#"{model="m",team="_other"} 0.5"#]);
}
