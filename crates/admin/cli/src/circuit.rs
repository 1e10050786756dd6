//! `gateway model circuit` and `gateway model explain`: circuit breakers and routing decisions.

use super::Context;
use super::client::Call;
use super::failure::Failure;
use super::output::table;
use admin::{CircuitView, RouteView};
use base::format::duration;
use clap::Subcommand;
use serde_json::{Value, json};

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

#[derive(Debug, Subcommand)]
pub(super) enum RouteCommand {
    /// Explain how a request for a model would be routed right now.
    Explain {
        /// Model name or alias, as a client would request it.
        model: String,
    },
}

impl CircuitCommand {
    pub(super) async fn run(self, context: &Context) -> Result<(), Failure> {
        let set = async |target: &str, state: &str| -> Result<CircuitView, Failure> {
            context.client.json(Call::put(&["circuits", target], &json!({ "state": state }))).await
        };
        let view = match self {
            CircuitCommand::List => {
                let all: Value = context.client.json(Call::get(&["circuits"])).await?;
                let rows: Vec<CircuitView> = serde_json::from_value(all["circuits"].clone())
                    .map_err(|error| Failure::unexpected_response(&error))?;
                return context.output.show(&all, |_| circuits(&rows));
            }
            CircuitCommand::Show { target } => context.client.json(Call::get(&["circuits", &target])).await?,
            CircuitCommand::Open { target } => set(&target, "open").await?,
            CircuitCommand::Close { target } => set(&target, "closed").await?,
        };
        context.output.show(&view, |view: &CircuitView| circuits(std::slice::from_ref(view)))
    }
}

impl RouteCommand {
    pub(super) async fn run(self, context: &Context) -> Result<(), Failure> {
        let RouteCommand::Explain { model } = self;
        explain(context, &model).await
    }
}

/// Shows how a request for a model would be routed.
pub(super) async fn explain(context: &Context, model: &str) -> Result<(), Failure> {
    let route: RouteView = context.client.json(Call::get(&["routes", model])).await?;
    context.output.show(&route, render_route)
}

/// Returns the circuit breaker of every target.
pub(super) async fn fetch_all(context: &Context) -> Result<Vec<CircuitView>, Failure> {
    let mut listed: Value = context.client.json(Call::get(&["circuits"])).await?;
    let circuits = listed.get_mut("circuits").map(Value::take).unwrap_or_default();
    serde_json::from_value(circuits).map_err(|error| Failure::unexpected_response(&error))
}

/// Formats the state of a circuit breaker.
pub(super) fn state(circuit: &CircuitView) -> String {
    if circuit.by_hand { format!("{} (manual)", circuit.state) } else { circuit.state.clone() }
}

fn circuits(circuits: &[CircuitView]) -> String {
    let rows = circuits.iter().map(|circuit| {
        let seconds = |ms: Option<u64>| ms.map_or_else(|| "-".to_owned(), |ms| duration(ms.saturating_mul(1_000)));
        let probe = match circuit.probe_node {
            Some(node) => format!("running on node {node}"),
            None => circuit.probe_in_ms.map_or_else(|| "-".to_owned(), |ms| format!("in {}", seconds(Some(ms)))),
        };
        [circuit.target.clone(), state(circuit), circuit.failures.to_string(), seconds(circuit.open_ms), probe]
    });
    table(&["TARGET", "STATE", "FAILURES", "OPEN FOR", "NEXT PROBE"], rows)
}

fn render_route(route: &RouteView) -> String {
    let mut lines: Vec<String> = route.steps.iter().map(|step| format!("- {step}")).collect();
    let rows = route.targets.iter().map(|target| {
        let percent = format!("{:.0}%", target.share_percent);
        let why = target.why.clone().unwrap_or_else(|| "-".to_owned());
        let place = if target.computes_in.is_empty() { "any".to_owned() } else { target.computes_in.join(", ") };
        let target = target.clone();
        [target.pool, target.name, target.dialect, percent, target.upstream_model, place, why]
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
        let open = CircuitView {
            target: "east".into(),
            state: "open".into(),
            failures: 3,
            open_ms: Some(1_250),
            probe_in_ms: Some(28_750),
            ..CircuitView::default()
        };
        let shown = circuits(&[open]);
        let cells: Vec<_> = shown.lines().nth(1).unwrap().split_whitespace().collect();
        assert_eq!(cells, ["east", "open", "3", "1.3", "s", "in", "28.8", "s"]);
    }
}
