//! Tells people and programs what they should know: alerts, to a webhook of the operator's, and once a minute that the cluster works.

mod signature;
mod slack;

use base::clock;
use serde_json::Value;
use signature::hmac;
use std::time::Duration;
use store::config::{AlertForm, Quotas};

/// How long the receiver may take.
const ANSWER_MAX: Duration = Duration::from_secs(5);

/// Where alerts go. Its addresses may hold secrets, and are never shown.
#[derive(Clone, Debug)]
pub struct Webhook {
    http: reqwest::Client,
    url: String,
    secret: String,
    /// It takes messages for people.
    is_chat: bool,
    heartbeat_url: String,
}

impl Webhook {
    /// The webhook of the configuration; none when no address is given.
    ///
    /// # Errors
    /// When a secret cannot be read, or the client not be made.
    pub fn of(config: &Quotas) -> Result<Option<Self>, String> {
        let reveal = |name: &str, secret: &store::config::Secret| {
            secret.reveal().map_err(|error| format!("quotas.{name}: {error}"))
        };
        let (url, secret) = (reveal("alert_url", &config.alert_url)?, reveal("alert_secret", &config.alert_secret)?);
        let heartbeat_url = reveal("heartbeat_url", &config.heartbeat_url)?;
        if url.is_empty() && heartbeat_url.is_empty() {
            return Ok(None);
        }
        let http =
            reqwest::Client::builder().tls_backend_preconfigured(net::tls::config()?).timeout(ANSWER_MAX).build();
        let http = http.map_err(|error| format!("the client of the webhook cannot be made: {error}"))?;
        let form = config.alert_form;
        let is_chat = form == AlertForm::Slack || form == AlertForm::Auto && slack::is_address(&url);
        Ok(Some(Self { http, url, secret, is_chat, heartbeat_url }))
    }

    /// Whether alerts go anywhere.
    pub fn takes_alerts(&self) -> bool {
        !self.url.is_empty()
    }

    /// Whether somebody waits to hear that the cluster works.
    pub fn takes_heartbeats(&self) -> bool {
        !self.heartbeat_url.is_empty()
    }

    /// Sends one alert; without an address for alerts there is nothing to do.
    ///
    /// # Errors
    /// What the receiver said, or why it said nothing.
    pub async fn send(&self, alert: &Value) -> Result<(), String> {
        if !self.takes_alerts() {
            return Ok(());
        }
        let mut body = if self.is_chat { slack::message(alert) } else { alert.clone() };
        if !self.is_chat && body.get("what").is_none() {
            body["what"] = slack::sentence(alert).into();
        }
        let body = body.to_string();
        let mut request = self.http.post(&self.url).header("content-type", "application/json");
        if !self.secret.is_empty() {
            let seconds = clock::wall_us() / 1_000_000;
            let code = hmac(self.secret.as_bytes(), format!("{seconds}.{body}").as_bytes());
            request = request.header("x-tokligence-signature", format!("t={seconds},v1={code}"));
        }
        answered(request.body(body)).await
    }

    /// Says that the cluster works.
    ///
    /// # Errors
    /// As [`Webhook::send`].
    pub async fn beat(&self) -> Result<(), String> {
        answered(self.http.get(&self.heartbeat_url)).await
    }
}

async fn answered(request: reqwest::RequestBuilder) -> Result<(), String> {
    match request.send().await {
        Ok(answer) if answer.status().is_success() => Ok(()),
        Ok(answer) => Err(format!("it answered {}", answer.status().as_u16())),
        Err(error) => Err(error.without_url().to_string()),
    }
}
