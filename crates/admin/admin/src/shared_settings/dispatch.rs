//! Classifies each message that arrives through the settings exchange, and passes it to its handler.

use super::SharedSettings;
use crate::cluster::{activity, cache_sync, config_drift, database_check};
use crate::doctor::monitor::local_findings;
use crate::doctor::{cluster_findings, rejections};
use crate::peers::PeerCall;
use crate::settings::documents::is_for_kind;
use crate::settings::model_documents::Models;
use crate::settings::rule_documents::Rules;
use futures_util::future::BoxFuture;
use raft::SettingsMessage;

/// Every kind of message that nodes send through the settings exchange.
#[derive(Debug, PartialEq, Eq)]
enum MessageKind {
    /// A call on behalf of an operator.
    Call(PeerCall),
    /// A call about batch files, which the `batches` crate parses.
    BatchFile,
    /// A notification that the marketplace agreement has changed.
    MarketplaceAgreement,
    /// A request to preempt a response that runs for a marketplace buyer.
    MarketplacePreemption,
    /// Replication of the guardrail rules.
    Rules,
    /// Replication of the models that were added through the admin API.
    Models,
    /// Replication of provider API keys.
    TargetKeys,
}

impl MessageKind {
    fn classify(message: &SettingsMessage) -> Self {
        let name = message.request_name().unwrap_or_default();
        if let Some(call) = PeerCall::parse(name) {
            Self::Call(call)
        } else if name.starts_with(engine::batch_line::PEER_REQUEST_PREFIX) {
            Self::BatchFile
        } else if name == "marketplace/agreement" {
            Self::MarketplaceAgreement
        } else if message.given.first().is_some_and(|given| given.name == "marketplace/room") {
            Self::MarketplacePreemption
        } else if is_for_kind::<Rules>(message) {
            Self::Rules
        } else if is_for_kind::<Models>(message) {
            Self::Models
        } else {
            // These messages have no marker: a node without keys sends an empty message to request all keys.
            Self::TargetKeys
        }
    }
}

impl raft::Settings for SharedSettings {
    fn merge(&self, message: SettingsMessage) -> BoxFuture<'_, Result<SettingsMessage, String>> {
        Box::pin(async move {
            match MessageKind::classify(&message) {
                MessageKind::Call(call) => Ok(self.respond(&call).await),
                MessageKind::BatchFile => {
                    let files = self.app.batch_peer.get().ok_or("this node is starting")?;
                    files.merge(message).await
                }
                MessageKind::MarketplaceAgreement => {
                    if let Some(reload) = self.marketplace.handle_reload_request(&message) {
                        reload.await;
                    }
                    Ok(SettingsMessage::default())
                }
                MessageKind::MarketplacePreemption => {
                    Ok(self.marketplace.handle_preempt_request(&message).unwrap_or_default())
                }
                MessageKind::Rules => self.rules.documents().handle_message(message).await,
                MessageKind::Models => self.models.documents().handle_message(message).await,
                MessageKind::TargetKeys => self.target_keys.merge(message).await,
            }
        })
    }
}

impl SharedSettings {
    async fn respond(&self, call: &PeerCall) -> SettingsMessage {
        let app = &self.app;
        match call {
            PeerCall::Activity => call.response(&activity::collect_local(app).await),
            PeerCall::CacheSizes => call.response(&cache_sync::local_sizes(app)),
            PeerCall::ConfigChecksum => call.response(&config_drift::checksum(&config_drift::local_entries(app))),
            PeerCall::ConfigModels => call.response(&config_drift::local_entries(app)),
            PeerCall::Database => call.response(&database_check::local_database(app).await),
            PeerCall::Findings => call.response(&local_findings(app).await),
            PeerCall::GuardrailExamples => call.response(&app.firewall.examples.all()),
            PeerCall::LeasedCapacity => call.response(&self.cluster_use.local_rows()),
            PeerCall::ReachableNodes => call.response(&cluster_findings::reachable_nodes(&self.leader).await),
            PeerCall::InvalidateCache { id } => call.response(&cache_sync::invalidate(app, *id).await),
            PeerCall::Rejections { filter_json } => match serde_json::from_str(filter_json) {
                Ok(filter) => call.response(&rejections::collect_local(app, &filter).await),
                Err(_) => SettingsMessage::default(),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_messages_of_older_releases_are_recognized() {
        let known = |name| SettingsMessage::request(name, Vec::new());
        let given = |name| SettingsMessage::response(name, vec![7]);
        for (message, kind) in [
            (known("firewall-examples"), MessageKind::Call(PeerCall::GuardrailExamples)),
            (known("batches/list"), MessageKind::BatchFile),
            (SettingsMessage::request("batches/put/ab/0", vec![7]), MessageKind::BatchFile),
            (known("marketplace/agreement"), MessageKind::MarketplaceAgreement),
            (given("marketplace/room"), MessageKind::MarketplacePreemption),
            (known("firewall/ab"), MessageKind::Rules),
            (given("firewall/ab"), MessageKind::Rules),
            (known("models/ab"), MessageKind::Models),
            (given("models/ab"), MessageKind::Models),
            (known(r#"["caches/","target"]"#), MessageKind::TargetKeys),
            (SettingsMessage::default(), MessageKind::TargetKeys),
        ] {
            assert_eq!(MessageKind::classify(&message), kind, "{message:?}");
        }
    }
}
