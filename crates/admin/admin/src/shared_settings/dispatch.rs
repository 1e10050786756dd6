//! Classifies each message that another node sends over the settings replication channel, and passes it to its handler.

use super::{SharedSettings, keyring_sync};
use crate::cluster::{activity, cache_sync, capture_sync, config_drift, database_check};
use crate::doctor::monitor::local_findings;
use crate::doctor::{cluster_findings, rejections};
use crate::peers::{IncomingCall, PeerCall};
use crate::settings::documents::is_for_kind;
use crate::settings::model_documents::ModelApplier;
use crate::settings::rule_documents::RuleApplier;
use engine::marketplace::{AgreementCall, PreemptionCall};
use futures_util::future::BoxFuture;
use raft::{MergeError, SettingsMessage};

/// The types of message that a node can receive on the settings replication channel. Besides settings, this channel
/// carries other calls between nodes.
#[derive(Debug, PartialEq, Eq)]
enum MessageKind {
    /// A query or command from another node that is handling an admin request, e.g. to collect this node's `gateway
    /// doctor` findings.
    Call(IncomingCall),
    /// A request from another node about batch files. The `batches` crate parses and handles it.
    BatchFile,
    /// A notification that the operator's acceptance of the marketplace terms has changed.
    MarketplaceAgreement,
    /// A request to interrupt a response that this gateway is generating for a marketplace buyer.
    MarketplacePreemption(PreemptionCall),
    /// A request that shares or queries the session of an MCP tool call.
    ToolUses,
    /// A request to cancel an MCP request that this node may be running.
    ToolCancellation,
    /// Replication of the generated encryption keys.
    Keyring,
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
        if let Some(call) = IncomingCall::parse(name) {
            Self::Call(call)
        } else if name.starts_with(engine::request::batch_line::PEER_REQUEST_PREFIX) {
            Self::BatchFile
        } else if name.starts_with(keyring_sync::CALL_PREFIX) {
            Self::Keyring
        } else if name == engine::mcp::tool_uses::PEER_CALL {
            Self::ToolUses
        } else if name == engine::mcp::tool_cancellations::PEER_CALL {
            Self::ToolCancellation
        } else if name == AgreementCall::NAME {
            Self::MarketplaceAgreement
        } else if let Some(call) = PreemptionCall::parse(message) {
            Self::MarketplacePreemption(call)
        } else if is_for_kind::<RuleApplier>(message) {
            Self::Rules
        } else if is_for_kind::<ModelApplier>(message) {
            Self::Models
        } else {
            // These messages have no marker: a node without keys sends an empty message to request all keys.
            Self::TargetKeys
        }
    }
}

impl raft::Settings for SharedSettings {
    fn merge(&self, message: SettingsMessage) -> BoxFuture<'_, Result<SettingsMessage, MergeError>> {
        Box::pin(async move {
            match MessageKind::classify(&message) {
                MessageKind::Call(call) => Ok(self.respond(&call).await),
                MessageKind::BatchFile => {
                    let files =
                        self.app.batch_peer.get().ok_or_else(|| MergeError("this node is starting".to_owned()))?;
                    files.merge(message).await
                }
                MessageKind::MarketplaceAgreement => Ok(self.marketplace.handle_reload_request(AgreementCall).await),
                MessageKind::MarketplacePreemption(call) => Ok(self.marketplace.handle_preempt_request(&call)),
                MessageKind::ToolCancellation => Ok(self.app.activity.tool_cancellations.respond(message)),
                MessageKind::Keyring => self.keyring.respond(message).await,
                MessageKind::Rules => self.rules.documents().handle_message(message).await.map_err(MergeError),
                MessageKind::Models => self.models.documents().handle_message(message).await.map_err(MergeError),
                MessageKind::TargetKeys => self.target_keys.merge(message).await,
                MessageKind::ToolUses => Ok(self.app.activity.tool_uses.respond(message)),
            }
        })
    }
}

impl SharedSettings {
    async fn respond(&self, call: &IncomingCall) -> SettingsMessage {
        let app = &self.app;
        match call {
            IncomingCall::Activity(call) => call.response(&activity::collect_local(app).await),
            IncomingCall::CacheSizes(call) => call.response(&cache_sync::local_sizes(app)),
            IncomingCall::CaptureContent(call) => call.response(&capture_sync::serve_content(app, call.request).await),
            IncomingCall::CaptureCounts(call) => call.response(&app.capture.counts()),
            IncomingCall::ReloadCapture(call) => call.response(&app.capture.policies.reload().await.is_ok()),
            IncomingCall::ReloadMcp(call) => call.response(&self.mcp.refresh().await.is_ok()),
            IncomingCall::McpVersions(call) => call.response(&self.mcp.stored_versions().await.ok()),
            IncomingCall::McpServer(call) => call.response(&app.identity.mcp_server(&call.server).await.ok().flatten()),
            IncomingCall::EraseRejections(call) => {
                app.activity.rejected_requests.erase_user(call.user);
                call.response(&())
            }
            IncomingCall::ConfigChecksum(call) => {
                call.response(&config_drift::checksum(&config_drift::local_model_hashes(app)))
            }
            IncomingCall::ConfigModels(call) => call.response(&config_drift::local_model_hashes(app)),
            IncomingCall::Database(call) => call.response(&database_check::local_database(app).await),
            IncomingCall::Findings(call) => call.response(&local_findings(app).await),
            IncomingCall::GuardrailExamples(call) => call.response(&app.firewall.examples.all()),
            IncomingCall::LeasedCapacity(call) => call.response(&self.cluster_usage.encode_local_leases()),
            IncomingCall::ProductionFacts(call) => call.response(&self.production_facts().await),
            IncomingCall::ReachableNodes(call) => call.response(&cluster_findings::reachable_nodes(&self.leader).await),
            IncomingCall::InvalidateCache(call) => call.response(&cache_sync::invalidate(app, call.id).await),
            IncomingCall::Rejections(call) => match serde_json::from_str(&call.filter_json) {
                Ok(filter) => call.response(&rejections::collect_local(app, &filter).await),
                Err(_) => SettingsMessage::default(),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peers::GuardrailExamplesCall;

    #[test]
    fn the_messages_of_older_releases_are_recognized() {
        let known = |name| SettingsMessage::request(name, Vec::new());
        let given = |name| SettingsMessage::response(name, vec![7]);
        for (message, kind) in [
            (known("firewall-examples"), MessageKind::Call(IncomingCall::GuardrailExamples(GuardrailExamplesCall))),
            (known("batches/list"), MessageKind::BatchFile),
            (SettingsMessage::request("batches/put/ab/0", vec![7]), MessageKind::BatchFile),
            (known("marketplace/agreement"), MessageKind::MarketplaceAgreement),
            (given("marketplace/room"), MessageKind::MarketplacePreemption(PreemptionCall { pool: "\u{7}".into() })),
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
