//! Adapts requests to the cloud platforms that host providers' models.
//!
//! The platforms use the providers' API formats. A request is first written for the original provider. This module then
//! adds or removes a few fields.

mod claude;
mod openai;
#[cfg(test)]
mod tests;

use crate::json_edit::{contains, edit_objects, remove, visit_objects};
use crate::{Error, Wire};
pub use model_types::bedrock::INVOKE_PATH;
pub use model_types::cloud::Cloud;
use model_types::cloud::MISTRAL_PREFIX;

/// The Anthropic request headers that some cloud platforms expect in the body.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClaudeHeaders {
    /// The value of the `anthropic-version` header.
    pub version: Option<String>,
    /// The `anthropic-beta` values to forward.
    pub betas: Vec<String>,
}

/// Adapts a request `body` that is written for the model vendor's own API, such as Anthropic's, to the platform
/// `cloud`. Returns the new body, or `None` if no change is needed.
///
/// # Errors
/// Returns an error that names the feature if the request uses one that the platform does not support.
pub fn adapt_request(
    cloud: Cloud,
    wire: Wire,
    model: &str,
    body: &[u8],
    headers: &ClaudeHeaders,
) -> Result<Option<String>, Error> {
    let text = || simdutf8::basic::from_utf8(body).expect("a request is written as UTF-8");
    match wire {
        Wire::Anthropic => claude::adapt_request(cloud, model, text(), headers),
        Wire::Gemini => adapt_gemini(cloud, text()),
        Wire::Responses => openai::check_tools(cloud, text()).map(|()| None),
        Wire::Chat if cloud == Cloud::Vertex => {
            Ok(model.strip_prefix(MISTRAL_PREFIX).and_then(|name| openai::adapt_for_mistral(name, text())))
        }
        _ => Ok(None),
    }
}

fn adapt_gemini(cloud: Cloud, body: &str) -> Result<Option<String>, Error> {
    // Source: the features that `models.py` in google-genai rejects for Vertex.
    let mut unsupported = None;
    visit_objects(body, &["tools"], &mut |tool| {
        let searches = tool.iter().any(|(name, _)| matches!(&**name, "fileSearch" | "file_search"));
        unsupported = unsupported.or(searches.then_some(("tools", "the `fileSearch` tool")));
    });
    const FILES_HOST: &str = "generativelanguage.googleapis.com";
    if contains(body, FILES_HOST) {
        visit_objects(body, &["contents", "parts", "fileData|file_data"], &mut |file| {
            let is_uploaded = file.iter().any(|(_, raw)| raw.contains(FILES_HOST));
            unsupported = unsupported.or(is_uploaded.then_some(("contents", "files uploaded to the Gemini API")));
        });
    }
    if let Some((member, feature)) = unsupported {
        return Err(unsupported_error(cloud, member, feature));
    }
    // Vertex requires a role in each turn and rejects tool call IDs (vercel/ai#15664). It matches calls to results
    // by their order.
    let with_roles = edit_objects(body, &["contents"], &mut |turn| {
        let lacks_role = turn.iter().all(|(name, _)| name != "role");
        turn.extend(lacks_role.then(|| ("role".into(), "\"user\"")));
        lacks_role
    });
    let body = with_roles.as_deref().unwrap_or(body);
    let calls = ["contents", "parts", "functionCall|function_call|functionResponse|function_response"];
    let without_ids = contains(body, "\"id\"").then(|| edit_objects(body, &calls, &mut |call| remove(call, "id")));
    Ok(without_ids.flatten().or(with_roles))
}

fn unsupported_error(cloud: Cloud, member: &'static str, feature: &str) -> Error {
    let cloud = cloud.name();
    Error::invalid(
        member,
        format!(
            "This model is served by {cloud}, which does not support {feature}. Change the request, or use a model \
             that is served directly by its vendor."
        ),
    )
}
