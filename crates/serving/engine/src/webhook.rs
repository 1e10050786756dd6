//! Sends alerts to the operator's webhook, and sends a heartbeat once a minute while the cluster is working.

mod signature;
mod slack;

use base::clock;
use gateway_config::{AlertFormat, Quotas, SecretError};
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

/// The reason that the webhook client could not be created.
#[derive(Debug, thiserror::Error)]
pub enum WebhookConfigError {
    /// The named setting refers to a secret that cannot be read.
    #[error("quotas.{0}: {1}")]
    Secret(&'static str, SecretError),
    /// The TLS configuration could not be built.
    #[error(transparent)]
    Tls(net::tls::TlsConfigError),
    /// The HTTP client could not be built.
    #[error("cannot create the HTTP client for the alert webhook: {0}")]
    Client(reqwest::Error),
}

/// The reason that an alert or a heartbeat was not delivered.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DeliveryError {
    /// The receiver returned a non-2xx status.
    #[error("the server returned HTTP status {0}")]
    Status(u16),
    /// The request failed or timed out. The message omits the URL.
    #[error("{0}")]
    Request(String),
}

impl Webhook {
    /// Creates the client from the configuration. Returns `None` if no URL is configured.
    ///
    /// # Errors
    ///
    /// Returns an error if a secret cannot be read or the HTTP client cannot be created.
    pub fn from_config(config: &Quotas) -> Result<Option<Self>, WebhookConfigError> {
        let reveal = |name: &'static str, secret: &gateway_config::Secret| {
            secret.reveal().map_err(|error| WebhookConfigError::Secret(name, error))
        };
        let url = reveal("alert_url", &config.alert_url)?;
        let secret = reveal("alert_secret", &config.alert_secret)?;
        let heartbeat_url = reveal("heartbeat_url", &config.heartbeat_url)?;
        if url.is_empty() && heartbeat_url.is_empty() {
            return Ok(None);
        }
        let tls = net::tls::config().map_err(WebhookConfigError::Tls)?;
        let http = reqwest::Client::builder().tls_backend_preconfigured(tls).timeout(RESPONSE_TIMEOUT).build();
        let http = http.map_err(WebhookConfigError::Client)?;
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
    pub async fn send(&self, alert: &Value) -> Result<(), DeliveryError> {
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
    pub async fn send_heartbeat(&self) -> Result<(), DeliveryError> {
        send_checked(self.http.get(&self.heartbeat_url)).await
    }
}

async fn send_checked(request: reqwest::RequestBuilder) -> Result<(), DeliveryError> {
    match request.send().await {
        Ok(response) if response.status().is_success() => Ok(()),
        Ok(response) => Err(DeliveryError::Status(response.status().as_u16())),
        Err(error) => Err(DeliveryError::Request(error.without_url().to_string())),
    }
}
