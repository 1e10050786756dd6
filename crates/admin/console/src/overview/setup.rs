//! The three steps that a new installation shows: add a model, create an API key and send a request.

use crate::access::code_samples;
use crate::traffic::Traffic;
use crate::ui::icon;
use crate::view::View;
use admin_api::access::keys::{self, ListKeysQuery};
use admin_api::models::definitions;
use admin_api::spend::usage::{self, ListUsageQuery};
use icondata_lu::LuCheck;
use maud::{Markup, Render, html};

/// The number of usage records from which an installation is in use, even if it has skipped a step.
const RECORDS_IN_USE: u64 = 20;
/// The model and the API key that `gatewayd dev` provides. They do not complete a step.
const BUILT_IN_MODEL: &str = "loopback";
const BUILT_IN_KEY: &str = "dev";

#[derive(Debug)]
pub(super) struct Setup<'a> {
    view: &'a View,
    has_model: bool,
    has_key: bool,
    has_request: bool,
    /// The model in the code sample.
    model: String,
}

impl<'a> Setup<'a> {
    /// Returns `None` if all steps are complete, if the gateway is in use, or if that is unknown.
    pub(super) async fn fetch(view: &'a View, traffic: &Traffic) -> Option<Self> {
        traffic.stats.as_ref().filter(|stats| stats.total.usage_records < RECORDS_IN_USE)?;
        let latest = ListUsageQuery { latest: true, limit: Some(RECORDS_IN_USE), ..ListUsageQuery::default() };
        let records = view.admin.fetch(usage::LIST.with_query(&latest)).await.ok()?.usage;
        if records.len() as u64 >= RECORDS_IN_USE {
            return None;
        }
        let (models, keys) = tokio::join!(
            view.admin.fetch(definitions::LIST.request()),
            view.admin.fetch(keys::LIST.with_query(&ListKeysQuery::default())),
        );
        let names: Vec<String> = models.ok()?.models.into_iter().map(|model| model.summary.name).collect();
        let added = || names.iter().filter(|name| *name != BUILT_IN_MODEL);
        let model = added().chain(&names).find(|name| !name.contains('*'));
        let setup = Self {
            view,
            has_model: added().next().is_some(),
            has_key: keys.ok()?.keys.iter().any(|key| key.name != BUILT_IN_KEY),
            has_request: records.iter().any(|record| record.status == "ok"),
            model: model.map_or("MODEL", String::as_str).to_owned(),
        };
        setup.steps().contains(&false).then_some(setup)
    }

    fn steps(&self) -> [bool; 3] {
        [self.has_model, self.has_key, self.has_request]
    }

    /// Renders the step at `index`. `action` is the text and the URL of its button.
    fn step(&self, index: usize, title: &str, action: (&str, &str), content: &Markup) -> Markup {
        let is_done = self.steps()[index];
        let is_next = self.steps().iter().position(|is_done| !is_done) == Some(index);
        html! { li.done[is_done] aria-current=[is_next.then_some("step")] {
            @if is_done { span.step-mark role="img" aria-label="Done" { (icon(LuCheck)) } }
            @else { span.step-mark aria-hidden="true" { (index + 1) } }
            div { h3 { (title) } @if !is_done { (content) } }
            @if !is_done && !self.view.is_read_only() { a.button.primary[is_next] href=(action.1) { (action.0) } }
        } }
    }
}

impl Render for Setup<'_> {
    fn render(&self) -> Markup {
        let model = html! { p { "Connect OpenAI, Anthropic, Gemini, Azure, Bedrock or a self-hosted server." } };
        let key = html! { p { "Give each application its own key, with its own budget and rate limits." } };
        let request = html! {
            p { "Set " code { "TOKLIGENCE_API_KEY" } " to your key and run a sample. Any OpenAI SDK works." }
            (code_samples::render(&self.view.base_url, Some(&self.model), None))
        };
        html! { div.summary-card.setup {
            div.summary-heading {
                div { h2 { "Get started" } p { "Your traffic, latency and spend will appear on this page." } }
                span.quiet { (self.steps().iter().filter(|is_done| **is_done).count()) " of 3 steps done" }
            }
            ol {
                (self.step(0, "Add a model", ("Add model", "/console/models?dialog=create"), &model))
                (self.step(1, "Create an API key", ("Create key", "/console/keys?dialog=create"), &key))
                (self.step(2, "Send a request", ("Open playground", "/console/playground"), &request))
            }
        } }
    }
}
