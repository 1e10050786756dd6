//! A server's identity and capabilities, as returned by `initialize` or `server/discover`.

use crate::conversion::adapt_result;
use crate::names::{meta, method};
use crate::object::Object;
use crate::revision::Revision;
use serde::{Deserialize, Serialize};

/// A server's identity and capabilities.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerDescription {
    /// The revision that was negotiated with the server.
    pub revision: Revision,
    /// The server's capabilities.
    pub capabilities: Object,
    /// The server's name, version and other details about its implementation.
    pub info: Object,
    /// The server's guidance for models.
    pub instructions: Option<String>,
}

impl ServerDescription {
    /// Reads the result of `initialize`. Returns `None` if the server selected an unsupported revision.
    pub fn from_initialize_result(result: &Object) -> Option<Self> {
        let revision = match result.string("protocolVersion")?.as_str() {
            // Some servers offer Streamable HTTP under the previous revision, whose messages are compatible.
            "2024-11-05" => Revision::March2025,
            version => Revision::parse(version).filter(|revision| !revision.is_modern())?,
        };
        Some(Self::from_result(revision, result, result.object("serverInfo")))
    }

    /// Reads the result of `server/discover`. Returns `None` if the server lists no supported modern revision.
    pub fn from_discover_result(result: &Object) -> Option<Self> {
        let versions = result.get("supportedVersions").filter(|versions| versions.get().len() <= 4096)?;
        let versions: Vec<String> = serde_json::from_str(versions.get()).ok()?;
        let revision = versions.iter().filter_map(|version| Revision::parse(version)).max()?;
        revision.is_modern().then(|| Self::from_result(revision, result, result.meta().object(meta::SERVER_INFO)))
    }

    fn from_result(revision: Revision, result: &Object, info: Option<Object>) -> Self {
        Self {
            revision,
            capabilities: result.object("capabilities").unwrap_or_default(),
            info: info.unwrap_or_default(),
            instructions: result.string("instructions"),
        }
    }

    /// Returns the result of `initialize` for a legacy client of the given revision.
    pub fn initialize_result(&self, client: Revision) -> Object {
        let mut capabilities = self.capabilities.clone();
        if self.revision.is_modern() {
            // The client would call `logging/setLevel`, which modern revisions do not have.
            capabilities.remove("logging");
        }
        self.common_members(&capabilities).with("protocolVersion", &client).with("serverInfo", &self.complete_info())
    }

    /// Returns the result of `server/discover`. It lists a modern revision only if the server has one, so that a client
    /// of a legacy server falls back to the handshake. Only then does the client have its own session at the server.
    pub fn discover_result(&self) -> Object {
        let mut result = self.common_members(&self.capabilities).with("supportedVersions", &self.offered_revisions());
        result.set_meta(Object::new().with(meta::SERVER_INFO, &self.complete_info()));
        adapt_result(method::DISCOVER, &mut result, Revision::LATEST);
        result
    }

    /// Returns the revisions that a client should choose from.
    pub fn offered_revisions(&self) -> Vec<Revision> {
        let mut offered = Revision::ALL.to_vec();
        offered.retain(|revision| self.revision.is_modern() || !revision.is_modern());
        offered
    }

    fn common_members(&self, capabilities: &Object) -> Object {
        let mut result = Object::new().with("capabilities", capabilities);
        if let Some(instructions) = &self.instructions {
            result.set("instructions", instructions);
        }
        result
    }

    /// Returns the server's details with a name and a version, which clients require but a modern server may omit.
    fn complete_info(&self) -> Object {
        let mut info = self.info.clone();
        for key in ["name", "version"] {
            if info.string(key).is_none() {
                info.set(key, "unknown");
            }
        }
        info
    }
}
