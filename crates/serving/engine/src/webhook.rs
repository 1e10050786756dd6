//! Sends alerts to the operator's webhook, and sends a heartbeat once a minute while the cluster is working.

mod signature;
mod slack;

use base::clock;
use gateway_config::{AlertFormat, Quotas};
use serde_json::Value;
use signature::hmac;
use std::time::Duration;

/// The timeout for a webhook request.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// A client for the alert webhook and the heartbeat URL. The URLs can contain secrets and are never displayed.
#[derive(Clone, Debug)]
pub struct Webhook {
    http: reqwest::Client,
    url: String,
    secret: String,
    /// Whether the webhook expects chat messages instead of structured alerts.
    is_chat: bool,
    heartbeat_url: String,
}

impl Webhook {
    /// Creates the client from the configuration. Returns `None` if no URL is configured.
    ///
    /// # Errors
    ///
    /// Returns an error if a secret cannot be read or the HTTP client cannot be created.
    pub fn from_config(config: &Quotas) -> Result<Option<Self>, String> {
        let reveal = |name: &str, secret: &gateway_config::Secret| {
            secret.reveal().map_err(|error| format!("quotas.{name}: {error}"))
        };
        let url = reveal("alert_url", &config.alert_url)?;
        let secret = reveal("alert_secret", &config.alert_secret)?;
        let heartbeat_url = reveal("heartbeat_url", &config.heartbeat_url)?;
        if url.is_empty() && heartbeat_url.is_empty() {
            return Ok(None);
        }
        let http =
            reqwest::Client::builder().tls_backend_preconfigured(net::tls::config()?).timeout(RESPONSE_TIMEOUT).build();
        let http = http.map_err(|error| format!("cannot create the HTTP client for the alert webhook: {error}"))?;
        let form = config.alert_form;
        let is_chat = form == AlertFormat::Slack || form == AlertFormat::Auto && slack::is_slack_url(&url);
        Ok(Some(Self { http, url, secret, is_chat, heartbeat_url }))
    }

    /// Returns whether an alert URL is configured.
    pub fn has_alert_url(&self) -> bool {
        !self.url.is_empty()
    }

    /// Returns whether a heartbeat URL is configured.
    pub fn has_heartbeat_url(&self) -> bool {
        !self.heartbeat_url.is_empty()
    }

    /// Sends one alert. Does nothing if no alert URL is configured.
    ///
    /// # Errors
    ///
    /// Returns an error if the request fails or the receiver returns a non-2xx status.
    pub async fn send(&self, alert: &Value) -> Result<(), String> {
        if !self.has_alert_url() {
            return Ok(());
        }
        let mut body = if self.is_chat { slack::message(alert) } else { alert.clone() };
        if !self.is_chat && body.get("what").is_none() {
            body["what"] = slack::describe_alert(alert).into();
        }
        let body = body.to_string();
        let mut request = self.http.post(&self.url).header("content-type", "application/json");
        if !self.secret.is_empty() {
            let seconds = clock::wall_us() / 1_000_000;
            let code = hmac(self.secret.as_bytes(), format!("{seconds}.{body}").as_bytes());
            request = request.header("x-tokligence-signature", format!("t={seconds},v1={code}"));
        }
        send_checked(request.body(body)).await
    }

    /// Sends a heartbeat that indicates that the cluster is working.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Webhook::send`].
    pub async fn send_heartbeat(&self) -> Result<(), String> {
        send_checked(self.http.get(&self.heartbeat_url)).await
    }
}

async fn send_checked(request: reqwest::RequestBuilder) -> Result<(), String> {
    match request.send().await {
        Ok(answer) if answer.status().is_success() => Ok(()),
        Ok(answer) => Err(format!("the server returned HTTP status {}", answer.status().as_u16())),
        Err(error) => Err(error.without_url().to_string()),
    }
}
