//! The Models pages: the models with their targets and limits, and a form to add a model.

use crate::admin::{ConsoleError, url_segment};
use crate::formatting::{list_or_dash, quota_name, text};
use crate::layout::{Page, button, field, form, items, required_field, table};
use crate::view::View;
use admin_api::JsonObject;
use admin_api::models::circuits;
use admin_api::models::definitions::{self, ModelDetails, ModelListEntry};
use admin_api::spend::prices;
use maud::{Markup, html};
use serde_json::Value;

pub(crate) async fn page(view: &View) -> Page {
    let (models, circuits) = tokio::join!(
        view.admin.fetch_optional(definitions::LIST.request()),
        view.admin.fetch_optional(circuits::LIST.request())
    );
    let circuits = circuits.unwrap_or_default().circuits;
    let rows: Vec<Vec<Markup>> = items(models.as_ref(), |list| &list.models)
        .iter()
        .map(|ModelListEntry { summary: model, has_price }| {
            let targets = model.targets.iter().map(|target| {
                let circuit = circuits.iter().find(|circuit| circuit.target == target.name);
                let state = circuit.map_or("unknown", |circuit| &circuit.state);
                let url = if target.base_url.is_empty() { "built in" } else { &target.base_url };
                let regions = &target.computes_in;
                html! { div { (url) @if !regions.is_empty() { " " span.quiet { "in " (regions.join(", ")) } } @if state != "closed" { " " strong.bad { "circuit breaker " (state.replace('_', "-")) } } } }
            });
            vec![
                html! { a href=(format!("/console/models/{}", url_segment(&model.name))) { (model.name) } },
                html! { @for target in targets { (target) } },
                html! { (list_or_dash(&model.fallback)) },
                html! { @if *has_price { "set" } @else { strong.warn { "none" } } },
                html! { (origin_label(&model.from)) },
            ]
        })
        .collect();
    let live = html! {
        (table(&["Model", "Base URL", "Fallbacks", "Price", "Set in"], models.is_some(), &rows, &html! { "No models yet. Add one below." }))
        @for problem in items(models.as_ref(), |list| &list.problems) { p.trouble { "Not served by this node: " (problem) } }
    };
    let fields = html! {
        div.fields {
            (required_field("Name", "_of", "gpt-5"))
            label { "Base URL" input name="set.base_url" type="url" placeholder="https://api.openai.com/v1"; }
            label { "API format" select name="set.dialect" {
                @for (dialect, name) in [("openai", "OpenAI"), ("anthropic", "Anthropic"), ("gemini", "Gemini"), ("loopback", "Built-in echo (no provider)")] {
                    option value=(dialect) { (name) }
                }
            } }
            (field("Upstream model name", "set.upstream_model", "same as the name"))
            label { "Provider API key" input name="set.api_key" type="password" autocomplete="off"; }
            (cloud_fields("set"))
            (field("Requests per minute", "set.max_rpm:count", "no limit"))
            (field("Tokens per minute", "set.max_tokens_per_min:count", "no limit"))
        }
        input type="hidden" name="new:flag" value="yes";
        button.primary { "Test and add" }
        p.quiet { "The gateway sends three test requests first. If the model does not respond, it is not added." }
    };
    Page::new("Models", live)
        .with_static(html! { section { h2 { "Add a model" } (form(view, "put /models/*", &fields)) } })
}

/// Renders the form fields for a model or target that is hosted on Vertex AI, Azure or Bedrock, such as its cloud
/// identity and region. Each field name is prefixed with `table`, which is `set` in a model form and `target` in a
/// target form.
fn cloud_fields(table: &str) -> Markup {
    let choice = |label: &str, key: &str, options: [(&str, &str); 4]| {
        html! {
            label { (label) select name=(format!("{table}.{key}")) { @for (value, name) in options { option value=(value) { (name) } } } }
        }
    };
    html! {
        (choice("Cloud identity (instead of a key)", "auth", [("", "None"), ("google", "Vertex AI"), ("azure", "Azure"), ("aws", "Bedrock")]))
        (field("Region", &format!("{table}.region"), "eu"))
        (field("Google Cloud project", &format!("{table}.project"), "detected automatically"))
        (field("Azure resource", &format!("{table}.resource"), "resource name"))
        (choice("Azure deployment type", "deployment_type", [("", "Unknown"), ("global", "Global"), ("data_zone", "Data Zone"), ("regional", "Regional")]))
        (field("Role to assume", &format!("{table}.role"), "none"))
    }
}

fn origin_label(origin: &str) -> &'static str {
    match origin {
        "file" => "the configuration file",
        "cluster" => "the cluster",
        "cluster_over_file" => "the cluster (overrides the configuration file)",
        _ => "–",
    }
}

/// Returns the name and settings of each target of a model. The settings use the keys of the configuration file.
fn target_tables(model: &ModelDetails) -> impl Iterator<Item = (String, &JsonObject)> {
    let tables = model.set.get("targets").and_then(Value::as_array).into_iter().flatten();
    tables.filter_map(|table| Some((text(&table["name"]), table.as_object()?)))
}

pub(crate) async fn detail_page(view: &View, name: &str) -> Result<Page, ConsoleError> {
    let path = format!("/models/{}", url_segment(name));
    let model = view.admin.fetch(definitions::GET.request().at(name)).await?;
    let (now, prices) = tokio::join!(
        crate::model_status::section(view, name, &model.summary.targets),
        view.admin.fetch_optional(prices::LIST.request())
    );
    let (replicas, guarantees) = crate::replicas::sections(view, name, &model).await;
    let is_added = model.summary.from != "file";
    let settings = |table: &JsonObject| -> Markup {
        let all = table.iter().filter(|(key, _)| *key != "targets");
        html! { dl { @for (key, value) in all { dt { (quota_name(key)) } dd { (text(value)) } } } }
    };
    let live = html! {
        p.quiet { "Defined in " (origin_label(&model.summary.from)) "." }
        (now)
        (replicas)
        h2 { "Settings" } (settings(&model.set))
        @for (target, table) in target_tables(&model) { h3 { "Target " (target) } (settings(table)) }
        h2 { "Price" } (crate::model_price::current_price(prices.as_ref(), name))
    };
    let limits = [
        ("tokens_per_min", "Tokens per minute"),
        ("rpm", "Requests per minute"),
        ("concurrent", "Concurrent requests"),
    ];
    let static_part = html! {
        (guarantees)
        section { h2 { "Limits" } (form(view, &format!("put /pools/{}", url_segment(name)), &html! {
            div.fields { @for (name, label) in limits { (field(label, &format!("{name}:count"), "unchanged")) } }
            button { "Save limits" }
        })) }
        (crate::model_price::forms(view, name))
        section { h2 { "Targets" }
            @if is_added { (target_forms(view, &path, &model)) }
            @else { p.quiet { "This model is defined in the configuration file. Edit its targets there." } }
        }
        section { h2 { "Test or delete" } div.row {
            (button(view, &format!("post {path}"), &[], "Test model"))
            @if is_added { (button(view, &format!("delete {path}"), &[("_then", "/console/models")], "Delete model")) }
        } }
    };
    Ok(Page::new(name, live).with_static(static_part).refresh_every(5))
}

/// Renders the buttons that delete a model's targets, and the form that adds a target.
fn target_forms(view: &View, path: &str, model: &ModelDetails) -> Markup {
    let call = format!("put {path}");
    html! {
        @for (name, _) in target_tables(model) {
            (button(view, &call, &[("without_target", name.as_str()), ("untested:flag", "yes")], &format!("Delete target {name}")))
        }
        (form(view, &call, &html! {
            div.fields {
                (required_field("New target name", "target.name", "east"))
                label { "Base URL" input name="target.base_url" type="url" placeholder="https://east.example.com/v1"; }
                (field("Upstream model name", "target.upstream_model", "same as the name"))
                label { "Provider API key" input name="target.api_key" type="password" autocomplete="off"; }
                (cloud_fields("target"))
            }
            button { "Test and add" }
        }))
    }
}
