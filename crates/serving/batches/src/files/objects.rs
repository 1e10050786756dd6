//! Describes a file in the format of each API.

use super::{format_file_id, is_for_prompts};
use base::clock::SECOND_US;
use dialects::Family;
use dialects::files::format_id;
use gateway_config::request_base_url;
use http::request::Parts;
use http::uri::Authority;
use serde_json::{Value, json};
use store::batches::File;
use store::format::rfc3339;

/// Returns the API format in which to describe `file` to a client of `family`, and the file's ID in that format.
fn identify(family: Family, file: &File) -> (Family, String) {
    if is_for_prompts(file) { (family, format_id(family, file.id)) } else { (Family::Openai, format_file_id(file.id)) }
}

/// Describes a file to a client of `family`. `head` is the client's request.
pub(super) fn file_object(family: Family, head: &Parts, file: &File) -> Value {
    match identify(family, file) {
        (Family::Openai, id) => json!({
            "id": id, "object": "file", "bytes": file.bytes, "filename": file.filename, "purpose": file.purpose,
            "created_at": file.created_at / SECOND_US, "expires_at": file.expires_at / SECOND_US,
            "status": "processed", "status_details": null,
        }),
        (Family::Anthropic, id) => json!({
            "id": id, "type": "file", "size_bytes": file.bytes, "filename": file.filename,
            "mime_type": file.media_type, "downloadable": true,
            "created_at": rfc3339(file.created_at), "expires_at": rfc3339(file.expires_at),
        }),
        (Family::Gemini, name) => {
            let uri = format!("{}/v1beta/{name}", base_url(head));
            json!({
                "name": name, "displayName": file.filename, "mimeType": file.media_type,
                "sizeBytes": file.bytes.to_string(), "state": "ACTIVE", "source": "UPLOADED",
                "createTime": rfc3339(file.created_at), "updateTime": rfc3339(file.created_at),
                "expirationTime": rfc3339(file.expires_at), "downloadUri": format!("{uri}:download"), "uri": uri,
            })
        }
    }
}

/// Returns the response to a client of `family` that has deleted `file`.
pub(super) fn deletion_object(family: Family, file: &File) -> Value {
    match identify(family, file) {
        (Family::Openai, id) => json!({ "id": id, "object": "file", "deleted": true }),
        (Family::Anthropic, id) => json!({ "id": id, "type": "file_deleted" }),
        (Family::Gemini, _) => json!({}),
    }
}

/// Returns the URL at which the client reached the gateway. Trusting the request's headers is safe, because the result
/// is returned only to that client.
pub(super) fn base_url(head: &Parts) -> String {
    let url = request_base_url(&head.headers, head.uri.authority().map(Authority::as_str));
    // The gateway does not terminate TLS. An explicit port, other than 443 or 8443, indicates a direct connection.
    let port = url.rsplit_once(':').and_then(|(_, port)| port.parse::<u16>().ok());
    let is_direct = !head.headers.contains_key("x-forwarded-proto") && port.is_some_and(|port| port % 1_000 != 443);
    let url = if is_direct { url.replacen("https://", "http://", 1) } else { url };
    let prefix = head.headers.get("x-forwarded-prefix").and_then(|value| value.to_str().ok());
    url + prefix.unwrap_or_default().trim_end_matches('/')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_base_url_follows_the_host_and_the_proxy_headers() {
        for (headers, expected) in [
            (&[("host", "gateway:8081")][..], "http://gateway:8081"),
            (&[("host", "llm.example.com")], "https://llm.example.com"),
            (&[("host", "llm.example.com:8443")], "https://llm.example.com:8443"),
            (&[("host", "a:81"), ("x-forwarded-proto", "https"), ("x-forwarded-prefix", "/llm/")], "https://a:81/llm"),
        ] {
            let request =
                headers.iter().fold(http::Request::builder(), |request, (name, value)| request.header(*name, *value));
            assert_eq!(base_url(&request.body(()).unwrap().into_parts().0), expected);
        }
    }
}
