//! Applies an update in which the URL, header values or client secret of an MCP server can be `secret:NAME` references.

use super::definition::Definition;
use super::secrets::Secrets;
use crate::error::AdminError;
use crate::named_secrets::{self, is_reference};
use admin_api::mcp::servers::McpSecrets;
use admin_api::mcp::settings::McpServerSettings;
use engine::App;
use gateway_config::redact;
use std::collections::BTreeMap;

/// Returns the secrets in an update, by field. A URL is included only if it is a reference.
pub(crate) fn given_secrets(url: Option<&String>, secrets: &McpSecrets) -> Vec<(&'static str, String)> {
    let headers = secrets.headers.values().map(|value| ("headers", value.as_ref()));
    let others = [("url", url.filter(|url| is_reference(url))), ("client_secret", secrets.client_secret.as_ref())];
    headers.chain(others).filter_map(|(field, text)| Some((field, text?.clone()))).collect()
}

impl Definition {
    /// Returns the definition that results from an update, with the current values of the update's references.
    pub(crate) async fn resolve(
        &self,
        app: &App,
        update: McpServerSettings,
        new: McpSecrets,
        replace: bool,
    ) -> Result<Self, AdminError> {
        let mut values = BTreeMap::new();
        for (field, text) in given_secrets(update.url.as_ref(), &new) {
            if is_reference(&text) {
                let value = named_secrets::fetch(app, field, &text).await?;
                values.insert(text, value);
            }
        }
        self.substitute(update, new, replace, &values)
    }

    /// Returns the result of replacing the settings, without reading any secret. A new secret URL is assumed to have
    /// another host.
    pub(crate) fn preview(&self, update: McpServerSettings, new: McpSecrets) -> Result<Self, AdminError> {
        let placeholder = |(_, text): (&str, String)| {
            let is_url = self.secrets.url_reference.as_ref() == Some(&text);
            (text, if is_url { self.url() } else { "http://secret.invalid" }.to_owned())
        };
        let values = given_secrets(update.url.as_ref(), &new).into_iter().map(placeholder).collect();
        self.substitute(update, new, true, &values)
    }

    /// Applies an update with the `values` of its references, and records the references that are in effect afterward.
    fn substitute(
        &self,
        mut update: McpServerSettings,
        written: McpSecrets,
        replace: bool,
        values: &BTreeMap<String, String>,
    ) -> Result<Self, AdminError> {
        let written_url = update.url.clone();
        let mut new = written.clone();
        for text in new.headers.values_mut().chain([&mut new.client_secret, &mut update.url]).flatten() {
            *text = values.get(text).unwrap_or(text).clone();
        }
        let mut next = self.apply(update, new, replace)?;
        if let Some(url) = written_url.filter(|url| url.trim() != self.url()) {
            if let Some(value) = values.get(&url) {
                next.secrets.url = Some(value.trim().to_owned());
                // The path can be the secret. A masked query marks the URL as incomplete without its secret.
                next.settings.url = Some(format!("{}/?{}", next.origin(), redact::PLACEHOLDER));
            }
            next.secrets.url_reference = is_reference(&url).then_some(url);
        }
        let Secrets { headers, client_secret, references, .. } = &mut next.secrets;
        references.headers.extend(written.headers.into_iter().map(|(name, text)| (name.trim().to_lowercase(), text)));
        references.headers.retain(|name, text| headers.contains_key(name) && text.as_deref().is_some_and(is_reference));
        let text = written.client_secret.or(references.client_secret.take());
        references.client_secret = text.filter(|text| client_secret.is_some() && is_reference(text));
        Ok(next)
    }
}
