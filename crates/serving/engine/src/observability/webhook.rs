//! Sends alerts to a webhook, Slack or PagerDuty, and sends the heartbeat that shows that the cluster is working.

mod description;
mod pagerduty;
mod slack;

use base::clock;
use gateway_config::{AlertFormat, Quotas, SecretError};
use ring::hmac;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::time::Duration;

/// The timeout for a webhook request.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// A client for the alert webhook and the heartbeat URL. The URLs can contain secrets and are never displayed.
#[derive(Clone)]
pub struct Webhook {
    http: reqwest::Client,
    url: String,
    secret: String,
    format: PayloadFormat,
    routing_key: String,
    heartbeat_url: String,
}

impl std::fmt::Debug for Webhook {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Webhook").field("format", &self.format).finish_non_exhaustive()
    }
}

/// The format in which a receiver expects alerts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PayloadFormat {
    /// The alert itself, as a JSON object.
    Json,
    /// A message for a Slack or Mattermost incoming webhook.
    Slack,
    /// An event for PagerDuty's Events API v2.
    PagerDuty,
}

/// The secrets of an alert destination. An empty string means that a secret is not set.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DestinationSecrets {
    /// The URL that receives alerts. For PagerDuty, the default is the endpoint of its US service region.
    pub url: String,
    /// The PagerDuty integration key.
    pub routing_key: String,
    /// The secret that signs each request.
    pub signing_secret: String,
}

/// The HTTP client that all alert destinations share.
#[derive(Clone, Debug)]
pub struct DestinationClient(reqwest::Client);

impl DestinationClient {
    /// Creates the client. It does not follow redirects, which would turn an alert into a GET request or send a routing
    /// key to another host.
    pub fn new() -> Result<Self, WebhookConfigError> {
        client_builder()?
            .redirect(reqwest::redirect::Policy::none())
            .build()
            .map(Self)
            .map_err(WebhookConfigError::Client)
    }

    /// Returns the webhook that sends alerts to one destination.
    pub fn webhook(&self, format: PayloadFormat, secrets: DestinationSecrets) -> Webhook {
        let DestinationSecrets { mut url, routing_key, signing_secret } = secrets;
        if url.is_empty() && format == PayloadFormat::PagerDuty {
            pagerduty::DEFAULT_URL.clone_into(&mut url);
        }
        Webhook { http: self.0.clone(), url, secret: signing_secret, format, routing_key, heartbeat_url: String::new() }
    }
}

fn client_builder() -> Result<reqwest::ClientBuilder, WebhookConfigError> {
    let tls = net::tls::config().map_err(WebhookConfigError::Tls)?;
    Ok(reqwest::Client::builder().tls_backend_preconfigured(tls).timeout(RESPONSE_TIMEOUT))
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
    /// The receiver limits its rate, and asked for this pause.
    #[error("the server returned HTTP status 429")]
    RateLimited(Duration),
    /// The request failed or timed out. The message omits the URL.
    #[error("{0}")]
    Request(String),
}

impl Webhook {
    /// Creates the client from the configuration. Returns `None` if no URL is configured.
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
        let http = client_builder()?.build().map_err(WebhookConfigError::Client)?;
        let form = config.alert_form;
        let is_chat = form == AlertFormat::Slack || form == AlertFormat::Auto && slack::is_slack_url(&url);
        let format = if is_chat { PayloadFormat::Slack } else { PayloadFormat::Json };
        Ok(Some(Self { http, url, secret, format, routing_key: String::new(), heartbeat_url }))
    }

    /// Returns whether an alert that failed with `error` must not be sent again. PagerDuty documents this for status
    /// 400.
    pub fn is_permanent(&self, error: &DeliveryError) -> bool {
        self.format == PayloadFormat::PagerDuty && *error == DeliveryError::Status(400)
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
    pub async fn send(&self, alert: &Value) -> Result<(), DeliveryError> {
        if !self.has_alert_url() {
            return Ok(());
        }
        let body = match self.format {
            PayloadFormat::Json => description::with_description(alert),
            PayloadFormat::Slack => slack::message(alert),
            PayloadFormat::PagerDuty => pagerduty::event(alert, &self.routing_key),
        };
        let body = body.to_string();
        let mut request = self.http.post(&self.url).header("content-type", "application/json");
        if !self.secret.is_empty() {
            let seconds = clock::wall_us() / 1_000_000;
            let key = hmac::Key::new(hmac::HMAC_SHA256, self.secret.as_bytes());
            let code = hex::encode(hmac::sign(&key, format!("{seconds}.{body}").as_bytes()));
            request = request.header("x-tokligence-signature", format!("t={seconds},v1={code}"));
        }
        send_checked(request.body(body)).await
    }

    /// Sends a test alert with the given `id`. In PagerDuty, the alert is resolved immediately.
    pub async fn send_test(&self, id: &str) -> Result<(), DeliveryError> {
        let mut alert = json!({ "id": id, "type": "test", "what": "Test alert: your webhook is working." });
        self.send(&alert).await?;
        if self.format == PayloadFormat::PagerDuty {
            alert["state"] = "over".into();
            self.send(&alert).await?;
        }
        Ok(())
    }

    /// Sends a heartbeat that indicates that the cluster is working.
    pub async fn send_heartbeat(&self) -> Result<(), DeliveryError> {
        send_checked(self.http.get(&self.heartbeat_url)).await
    }
}

async fn send_checked(request: reqwest::RequestBuilder) -> Result<(), DeliveryError> {
    match request.send().await {
        Ok(response) if response.status().is_success() => Ok(()),
        Ok(response) if response.status() == 429 => {
            let seconds = response.headers().get("retry-after").and_then(|value| value.to_str().ok()?.parse().ok());
            Err(DeliveryError::RateLimited(Duration::from_secs(seconds.unwrap_or(0))))
        }
        Ok(response) => Err(DeliveryError::Status(response.status().as_u16())),
        Err(error) if error.is_timeout() => Err(DeliveryError::Request("the request timed out".to_owned())),
        Err(error) if error.is_connect() => Err(DeliveryError::Request("failed to connect to the server".to_owned())),
        Err(error) => Err(DeliveryError::Request(error.without_url().to_string())),
    }
}
