//! Renders the result of a submitted form, for the endpoints whose response is worth showing.

use crate::admin::Admin;
use crate::form_action::FormCall;
use crate::layout::bare_page;
use crate::{access, alerts, guardrails, models};
use admin_api::access::keys::{self, KeyWithSecret};
use admin_api::access::{invitations, me};
use admin_api::diagnostics::{alert_destinations, alerts as alert_tests};
use admin_api::guardrails::dry_run;
use admin_api::models::{checks, definitions, providers};
use admin_api::{Endpoint, JsonObject};
use axum::response::Html;
use serde::de::DeserializeOwned;
use serde_json::Value;

/// A form whose request has succeeded.
pub(crate) struct CompletedForm<'a> {
    pub(crate) call: &'a FormCall,
    pub(crate) body: &'a JsonObject,
    pub(crate) response: &'a Value,
    /// The page that the form came from.
    pub(crate) back: &'a str,
    /// The page to continue on.
    pub(crate) next: &'a str,
    /// The gateway's base URL, as the browser sees it.
    pub(crate) origin: &'a str,
}

impl CompletedForm<'_> {
    /// Returns the response if the form called `endpoint`.
    fn response_of<Q, B, R: DeserializeOwned>(&self, endpoint: &Endpoint<Q, B, R>) -> Option<R> {
        R::deserialize(self.call.is(endpoint).then_some(self.response)?).ok()
    }

    /// Returns the page that shows the result, or `None` if the browser goes straight to the next page.
    pub(crate) async fn page(&self, admin: &Admin) -> Option<Html<String>> {
        let admin_key = self.response_of(&keys::CREATE).or_else(|| self.response_of(&keys::ROTATE));
        let own_key = self.response_of(&me::CREATE_KEY).or_else(|| self.response_of(&me::ROTATE_KEY));
        let is_own = own_key.is_some();
        if let Some(KeyWithSecret { key, details }) = admin_key.or(own_key) {
            return Some(access::new_key::page(admin, self.origin, &details, &key?, is_own).await);
        }
        if let Some(list) = self.response_of(&invitations::CREATE) {
            return Some(access::invitations::links_page(&list, self.next));
        }
        let test_page = |result| Some(bare_page("Test result", &result));
        if let Some(test) = self.response_of(&alert_tests::TEST) {
            let deliveries = [("Test alert", test.alerts), ("Test heartbeat", test.heartbeat)];
            return test_page(alerts::test_result(&deliveries, self.back));
        }
        if let Some(delivery) = self.response_of(&alert_destinations::TEST) {
            return test_page(alerts::test_result(&[("Test alert", delivery)], self.back));
        }
        if let Some(test) = self.response_of(&dry_run::TEST) {
            return test_page(guardrails::test_result(self.body.get("text")?.as_str()?, &test));
        }
        if let Some(list) = self.response_of(&providers::DISCOVER) {
            return Some(models::discovery_page(self.body, &list));
        }
        if let Some(check) = self.response_of(&checks::RUN) {
            return Some(models::full_check_page(&check, self.next));
        }
        let saved = self.response_of(&definitions::SET).map(|model| model.tried);
        let tried = saved.or_else(|| Some(self.response_of(&definitions::TEST)?.tried))?;
        (!tried.is_empty()).then(|| models::test_results_page(&tried, self.next))
    }
}
