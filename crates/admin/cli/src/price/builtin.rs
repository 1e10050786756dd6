//! `gateway model price builtin`: the list prices that ship with the gateway.

use super::display::render_list;
use crate::Context;
use crate::client::Call;
use crate::failure::Failure;
use crate::output::cell;
use clap::ValueEnum;
use serde_json::{Value, json};

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Action {
    /// Use list prices for models that have no other price, starting now.
    Enable,
    /// Use only prices that you set or import.
    Disable,
}

pub(super) async fn run(context: &Context, action: Option<Action>) -> Result<(), Failure> {
    let path = ["builtin-prices"];
    let call = match action {
        Some(action) => Call::put(&path, &json!({ "enabled": action == Action::Enable })),
        None => Call::get(&path),
    };
    let status: Value = context.client.json(call).await?;
    context.output.show(&status, summary)
}

fn summary(status: &Value) -> String {
    let state = match status["enabled"] == true {
        true => "enabled",
        false => "disabled. Enable them with `gateway model price builtin enable`",
    };
    let mut lines = vec![format!(
        "Built-in prices are {state}.\nDate: {}. Source: {}.",
        cell(&status["as_of"]),
        cell(&status["source"])
    )];
    let prices = status["prices"].as_array().map_or(&[][..], Vec::as_slice);
    let models = status["models"].as_array().into_iter().flatten().map(cell);
    let patterns: Vec<_> = models.filter(|model| model.contains('*')).collect();
    if !prices.is_empty() {
        lines.push(render_list(prices));
    }
    if !patterns.is_empty() {
        lines.push(format!("Models that match these patterns use their own list price: {}", patterns.join(", ")));
    }
    if lines.len() == 1 {
        lines.push(
            "None of your models uses a built-in price. Each has its own price or is not in the built-in list."
                .to_owned(),
        );
    }
    lines.join("\n\n")
}
