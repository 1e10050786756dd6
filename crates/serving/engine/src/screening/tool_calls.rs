//! Screens the data that passes between a client and an MCP server, such as a tool's arguments and results.
//!
//! Redaction is not reversed: the recipient sees placeholders, and nothing restores the original values.

use super::Firewall;
use super::counts::Counts;
use super::external_filters::ExternalFilters;
use super::findings::Findings;
use super::requests::{RequestScreen, screen};
use super::services::Services;
use super::unreadable::UNREADABLE;
use crate::error::Error;
use bytes::Bytes;
use dialects::Wire;
use firewall::rules::{Mode, RuleSubject};
use std::sync::Arc;
use store::identity::Caller;
use store::usage::RequestId;

/// The JSON that precedes the data while it is scanned. It makes the data look like the arguments of a tool call, in
/// which no field is skipped as protocol metadata.
const PREFIX: &str = r#"{"name":"","arguments":"#;

/// The JSON that content capture stores in place of data that could not be redacted.
const NOT_CAPTURED: &str = r#"{"omitted":"Guardrails could not redact this content."}"#;

/// The direction in which data passes through the gateway.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ToolData {
    /// Data that a client sends to a server.
    Arguments,
    /// Data that a server sends to a client.
    Result,
}

/// The guardrails that apply to one MCP request and to everything that the server returns for it.
pub struct ToolScreen {
    /// The screen for each kind of [`ToolData`].
    screens: [RequestScreen; 2],
    services: Arc<Services>,
    counts: Arc<Counts>,
    caller: Arc<Caller>,
    request: RequestId,
}

impl ToolScreen {
    /// Returns the guardrails for `caller`'s request to `tool`, or `None` if no rule applies.
    ///
    /// # Errors
    /// Returns [`Error::RulesUnavailable`] while this node lacks the cluster's latest rules.
    pub fn find(
        (firewall, services, counts): (&Firewall, &Arc<Services>, &Arc<Counts>),
        caller: &Arc<Caller>,
        tool: &str,
        request: RequestId,
    ) -> Result<Option<Self>, Error> {
        let subject = RuleSubject {
            key: caller.key_id(),
            team: caller.team(),
            ancestors: caller.ancestors(),
            ..RuleSubject::default()
        };
        Ok(firewall.rules_for(subject)?.map(|screen| Self {
            screens: screen.for_tool(tool),
            services: services.clone(),
            counts: counts.clone(),
            caller: caller.clone(),
            request,
        }))
    }

    /// Returns the screened JSON value `json` as content capture stores it, or `None` to store it unchanged. The stored
    /// copy is redacted even if a coding agent or a trusted tool receives the original values.
    pub async fn redact_for_capture(&self, data: ToolData, json: &str) -> Option<String> {
        let rules = self.screens[data as usize].for_capture()?;
        let body = Bytes::from([PREFIX, json, "}"].concat());
        let mut already_counted = Findings::default();
        match Box::pin(screen(rules, Wire::Chat, &body, || self.external_filters(), &mut already_counted)).await {
            Ok((changed, _)) => changed.map(|body| body[PREFIX.len()..body.len() - 1].to_owned()),
            Err(_) => Some(NOT_CAPTURED.to_owned()),
        }
    }

    fn external_filters(&self) -> ExternalFilters {
        ExternalFilters { services: self.services.clone(), caller: self.caller.clone(), request: self.request }
    }

    /// Screens the JSON value `json`, and adds the matches to `findings`. Returns the redacted value, or `None` if
    /// nothing was replaced.
    ///
    /// # Errors
    /// Returns [`Error::Rule`] if a rule blocks the value, and [`Error::RulesUnavailable`] if an external guardrail
    /// does not respond.
    pub async fn screen(&self, data: ToolData, json: &str, findings: &mut Findings) -> Result<Option<String>, Error> {
        let body = Bytes::from([PREFIX, json, "}"].concat());
        let external = || self.external_filters();
        let mut found = Findings::default();
        let outcome =
            Box::pin(screen(self.screens[data as usize].clone(), Wire::Chat, &body, external, &mut found)).await;
        self.counts.record(&found);
        let blocking = found.iter().find(|(_, mode, _)| *mode == Mode::Enforce).map(|(rule, ..)| rule.clone());
        findings.extend(found);
        if let (Err(Error::Rule { .. }), Some(rule)) = (&outcome, &blocking) {
            self.counts.record_block(rule, self.caller.team());
        }
        match (outcome, data) {
            (Ok((changed, _)), _) => Ok(changed.map(|body| body[PREFIX.len()..body.len() - 1].to_owned())),
            (Err(Error::Rule { code, .. }), ToolData::Result) => {
                let guardrail = match blocking.as_deref() {
                    Some(UNREADABLE) => "A guardrail could not scan a file, and".to_owned(),
                    Some(rule) => format!("Guardrail \"{rule}\""),
                    None => "A guardrail".to_owned(),
                };
                let problem = format!(
                    "firewall_blocked: {guardrail} blocked the MCP server's response. The server has already processed \
                     the request, so do not repeat it."
                );
                Err(Error::Rule { code, problem })
            }
            (Err(error), _) => Err(error),
        }
    }
}
