//! *Models*: what is served, by whom, within which limits; and how another one gets in.

use crate::admin::{Refused, part};
use crate::frame::{Page, button, entries, field, form, required, table};
use crate::view::View;
use crate::written::{quota_name, text};
use maud::{Markup, html};
use serde_json::Value;

pub(crate) async fn page(view: &View) -> Page {
    let (models, circuits) = tokio::join!(view.admin.get("/models"), view.admin.get("/circuits"));
    let rows: Vec<Vec<Markup>> = entries(&models, "models")
        .map(|model| {
            let name = text(&model["name"]);
            let targets = entries(model, "targets").map(|target| {
                let name = &target["name"];
                let circuit = entries(&circuits, "circuits").find(|circuit| circuit["target"] == *name);
                let state = circuit.map_or("unknown".to_owned(), |circuit| text(&circuit["state"]));
                let at = target["base_url"].as_str().filter(|url| !url.is_empty()).unwrap_or("built in");
                let regions = &target["computes_in"];
                html! { div { (at) @if !regions[0].is_null() { " " span.quiet { "in " (text(regions)) } } @if state != "closed" { " " strong.bad { "circuit " (state) } } } }
            });
            vec![
                html! { a href=(format!("/console/models/{}", part(&name))) { (name) } },
                html! { @for target in targets { (target) } },
                html! { (text(&model["fallback"])) },
                html! { @if model["has_price"] == true { "set" } @else { strong.warn { "none" } } },
                html! { (from(&model["from"])) },
            ]
        })
        .collect();
    let live = html! {
        (table(&["Model", "Called at", "Falls back on", "Price", "Set in"], &models, &rows, &html! { "No model is served yet. Add one below." }))
        @for problem in entries(&models, "problems") { p.trouble { "Not served by this node: " (text(problem)) } }
    };
    let fields = html! {
        div.fields {
            (required("Name", "_of", "gpt-5"))
            label { "Provider's address" input name="set.base_url" type="url" placeholder="https://api.openai.com/v1"; }
            label { "It speaks" select name="set.dialect" {
                @for (dialect, name) in [("openai", "OpenAI"), ("anthropic", "Anthropic"), ("gemini", "Gemini"), ("loopback", "Nothing: a built-in echo")] {
                    option value=(dialect) { (name) }
                }
            } }
            (field("Its name there", "set.upstream_model", "the same"))
            label { "The provider's key" input name="set.api_key" type="password" autocomplete="off"; }
            (cloud("set"))
            (field("Requests a minute", "set.max_rpm:count", "no limit"))
            (field("Tokens a minute", "set.max_tokens_per_min:count", "no limit"))
        }
        input type="hidden" name="new:flag" value="yes";
        button.main { "Try it and add it" }
        p.quiet { "It is called three times first. One that does not answer is not added." }
    };
    Page::new("Models", live).with(html! { section { h2 { "Add a model" } (form(view, "put /models/*", &fields)) } })
}

/// The fields of a model or a target at a cloud, which needs neither address nor key.
fn cloud(table: &str) -> Markup {
    let choice = |label: &str, key: &str, options: [(&str, &str); 4]| {
        html! {
            label { (label) select name=(format!("{table}.{key}")) { @for (value, name) in options { option value=(value) { (name) } } } }
        }
    };
    html! {
        (choice("Or at a cloud, without a key", "auth", [("", "No"), ("google", "Vertex AI"), ("azure", "Azure"), ("aws", "Bedrock")]))
        (field("Region", &format!("{table}.region"), "eu"))
        (field("Project at Google", &format!("{table}.project"), "the machine's"))
        (field("Resource at Azure", &format!("{table}.resource"), "its name"))
        (choice("Deployment at Azure", "deployment_type", [("", "Unknown"), ("global", "Global"), ("data_zone", "Data Zone"), ("regional", "Regional")]))
        (field("Role to take on", &format!("{table}.role"), "none"))
    }
}

fn from(origin: &Value) -> &'static str {
    match origin.as_str() {
        Some("file") => "the nodes' files",
        Some("cluster") => "the cluster",
        Some("cluster_over_file") => "the cluster, over the files",
        _ => "–",
    }
}

pub(crate) async fn one(view: &View, name: &str) -> Result<Page, Refused> {
    let path = format!("/models/{}", part(name));
    let model = view.admin.see(&path).await?;
    let (now, prices) = tokio::join!(crate::model_now::part_of_page(view, name, &model), view.admin.get("/prices"));
    let (replicas, guarantees) = crate::replicas::parts(view, name, &model).await;
    let is_ours = model["from"] != "file";
    let settings = |table: &Value| -> Markup {
        let all = table.as_object().into_iter().flatten().filter(|(key, _)| *key != "targets");
        html! { dl { @for (key, value) in all { dt { (quota_name(key)) } dd { (text(value)) } } } }
    };
    let live = html! {
        p.quiet { "Set in " (from(&model["from"])) "." }
        (now)
        (replicas)
        h2 { "Settings" } (settings(&model["set"]))
        @for target in entries(&model["set"], "targets") { h3 { "Target " (text(&target["name"])) } (settings(target)) }
        h2 { "Price" } (crate::model_price::current(&prices, name))
    };
    let limits =
        [("tokens_per_min", "Tokens a minute"), ("rpm", "Requests a minute"), ("concurrent", "Requests at once")];
    let still = html! {
        (guarantees)
        section { h2 { "Limits" } (form(view, &format!("put /pools/{}", part(name)), &html! {
            div.fields { @for (name, label) in limits { (field(label, &format!("{name}:count"), "as it is")) } }
            button { "Set them" }
        })) }
        (crate::model_price::forms(view, name))
        section { h2 { "Where it is called" }
            @if is_ours { (targets(view, &path, &model)) }
            @else { p.quiet { "That stands in the nodes' files, and is changed there." } }
        }
        section { h2 { "Try or remove" } div.row {
            (button(view, &format!("post {path}"), &[], "Try it"))
            @if is_ours { (button(view, &format!("delete {path}"), &[("_then", "/console/models")], "Remove it")) }
        } }
    };
    Ok(Page::new(name, live).with(still).every(5))
}

/// The upstreams of a model that can be taken out, and a new one.
fn targets(view: &View, path: &str, model: &Value) -> Markup {
    let call = format!("put {path}");
    html! {
        @for target in entries(&model["set"], "targets") {
            @let name = text(&target["name"]);
            (button(view, &call, &[("without_target", name.as_str()), ("untested:flag", "yes")], &format!("Take {name} out")))
        }
        (form(view, &call, &html! {
            div.fields {
                (required("Another target", "target.name", "east"))
                label { "Its address" input name="target.base_url" type="url" placeholder="https://east.example.com/v1"; }
                (field("The model's name there", "target.upstream_model", "the same"))
                label { "The provider's key" input name="target.api_key" type="password" autocomplete="off"; }
                (cloud("target"))
            }
            button { "Try it and add it" }
        }))
    }
}
