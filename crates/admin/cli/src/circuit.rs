//! `gateway model circuit` and `gateway model explain`: circuit breakers and routing decisions.

use super::Context;
use super::failure::Failure;
use super::output::table;
use admin_api::models::circuits::{self, CircuitBreaker, SetCircuitRequest};
use admin_api::models::routes::{self, ExplainRouteQuery, RouteExplanation};
use base::format::duration;
use clap::{Args, Subcommand};

#[derive(Debug, Subcommand)]
pub(super) enum CircuitCommand {
    /// List the circuit breaker state of every target (provider endpoint).
    List,
    /// Show the circuit breaker state of a target (provider endpoint).
    Show {
        /// Target name, as shown by `gateway model target list`.
        target: String,
    },
    /// Stop sending requests to a target (provider endpoint) by opening its circuit breaker. The circuit breaker stays
    /// open until you close it.
    #[command(after_help = "Examples:\n  gateway model circuit open gpu-2")]
    Open {
        /// Target name, as shown by `gateway model target list`.
        target: String,
    },
    /// Immediately resume sending requests to a target (provider endpoint) by closing its circuit breaker.
    #[command(after_help = "Examples:\n  gateway model circuit close gpu-2")]
    Close {
        /// Target name, as shown by `gateway model target list`.
        target: String,
    },
}

#[derive(Debug, Args)]
pub(super) struct ExplainArgs {
    /// Model name or alias, as a client would request it.
    model: String,
    /// Name or ID of the request's API key. The key also determines the user and the team.
    #[arg(long, value_name = "KEY")]
    key: Option<String>,
    /// Name of the request's team.
    #[arg(long, value_name = "TEAM")]
    team: Option<String>,
    /// Tag of the request.
    #[arg(long, value_name = "TAG")]
    tag: Option<String>,
    /// Endpoint type of the request, e.g. embeddings. Defaults to chat.
    #[arg(long, value_name = "TYPE")]
    endpoint_type: Option<String>,
    /// Size of the prompt in tokens, e.g. 50k. Defaults to 1,000.
    #[arg(long, value_name = "N", value_parser = super::limits::count)]
    input_tokens: Option<u64>,
}

impl CircuitCommand {
    pub(super) async fn run(self, context: &Context) -> Result<(), Failure> {
        let set = |state: &str| circuits::SET.with_body(&SetCircuitRequest { state: Some(state.to_owned()) });
        let request = match self {
            CircuitCommand::List => {
                let list = context.client.call(circuits::LIST.request()).await?;
                return context.output.show(&list, |list| render_circuits(&list.circuits));
            }
            CircuitCommand::Show { target } => circuits::GET.request().at(target),
            CircuitCommand::Open { target } => set("open").at(target),
            CircuitCommand::Close { target } => set("closed").at(target),
        };
        let circuit = context.client.call(request).await?;
        context.output.show(&circuit, |circuit| render_circuits(std::slice::from_ref(circuit)))
    }
}

impl ExplainArgs {
    /// Shows how the request would be routed.
    pub(super) async fn run(self, context: &Context) -> Result<(), Failure> {
        let Self { model, key, team, tag, endpoint_type: endpoint, input_tokens } = self;
        let query = ExplainRouteQuery { key, team, tag, endpoint, input_tokens };
        let route = context.client.call(routes::EXPLAIN.with_query(&query).at(model)).await?;
        context.output.show(&route, |route| render_route(route))
    }
}

/// Returns the circuit breaker of every target.
pub(super) async fn fetch_all(context: &Context) -> Result<Vec<CircuitBreaker>, Failure> {
    Ok(context.client.call(circuits::LIST.request()).await?.into_inner().circuits)
}

/// Formats the state of a circuit breaker.
pub(super) fn format_state(circuit: &CircuitBreaker) -> String {
    if circuit.by_hand { format!("{} (manual)", circuit.state) } else { circuit.state.clone() }
}

fn render_circuits(circuits: &[CircuitBreaker]) -> String {
    let rows = circuits.iter().map(|circuit| {
        let seconds = |ms: Option<u64>| ms.map_or_else(|| "-".to_owned(), |ms| duration(ms.saturating_mul(1_000)));
        let probe = match circuit.probe_node {
            Some(node) => format!("running on node {node}"),
            None => circuit.probe_in_ms.map_or_else(|| "-".to_owned(), |ms| format!("in {}", seconds(Some(ms)))),
        };
        [circuit.target.clone(), format_state(circuit), circuit.failures.to_string(), seconds(circuit.open_ms), probe]
    });
    table(&["TARGET", "STATE", "FAILURES", "OPEN FOR", "NEXT PROBE"], rows)
}

fn render_route(route: &RouteExplanation) -> String {
    let mut lines: Vec<String> = route.steps.iter().map(|step| format!("- {step}")).collect();
    let rows = route.targets.iter().map(|target| {
        let percent = format!("{:.0}%", target.share_percent);
        let reason = target.why.clone().unwrap_or_else(|| "-".to_owned());
        let regions = if target.computes_in.is_empty() { "any".to_owned() } else { target.computes_in.join(", ") };
        let target = target.clone();
        [target.pool, target.name, target.dialect, percent, target.upstream_model, regions, reason]
    });
    lines
        .push(table(&["MODEL", "TARGET", "API FORMAT", "SHARE", "UPSTREAM MODEL", "REGIONS", "SKIPPED BECAUSE"], rows));
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_circuit_is_formatted_as_one_line() {
        let open = CircuitBreaker {
            target: "east".into(),
            state: "open".into(),
            failures: 3,
            open_ms: Some(1_250),
            probe_in_ms: Some(28_750),
            ..CircuitBreaker::default()
        };
        let text = render_circuits(&[open]);
        let cells: Vec<_> = text.lines().nth(1).unwrap().split_whitespace().collect();
        assert_eq!(cells, ["east", "open", "3", "1.3", "s", "in", "28.8", "s"]);
    }
}
