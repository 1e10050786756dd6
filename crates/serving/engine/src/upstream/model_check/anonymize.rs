//! Removes the details that identify an account or a network from a provider's message, so that the message can be
//! published.

use gateway_config::redact::PLACEHOLDER;

/// The text that marks a word as an address, a resource name, an account ID or part of an API key.
const MARKS: [&str; 6] = ["://", "@", "arn:", "projects/", "subscriptions/", "**"];
const PREFIXES: [&str; 7] = ["sk-", "ft:", "org-", "org_", "proj_", "user_", "user-"];
/// The length from which a run of letters and digits is treated as an ID or a key.
const ID_CHARS_MIN: usize = 12;

/// Returns `text` with each identifying word replaced. `private` lists more text that identifies the account, and
/// `host` is the target's host. The word `model` is kept unless it contains the name of an account.
pub(super) fn anonymize(text: &str, private: &[String], host: Option<&str>, model: &str) -> String {
    // A host without a dot can be part of an ordinary word, so it must match as a whole.
    let has_host = |word: &str| match host {
        Some(host) if host.contains('.') => word.contains(host),
        Some(host) => word.split([':', '/', '.']).any(|part| part == host),
        None => false,
    };
    let is_separator = |c: char| c.is_whitespace() || "\"'`(),;<>[]{}=".contains(c);
    let words = text.split_inclusive(is_separator).map(|piece| {
        let word = piece.trim_end_matches(is_separator).trim_end_matches(['.', ':']);
        let lowercase = word.to_lowercase();
        let is_private =
            private.iter().any(|part| lowercase.contains(part)) || has_host(&lowercase) || is_identifying(&lowercase);
        let names_account = ["arn:", "ft:", "projects/"].iter().any(|prefix| word.starts_with(prefix));
        let is_hidden = is_private && (word != model || names_account);
        if is_hidden { format!("{PLACEHOLDER}{}", &piece[word.len()..]) } else { piece.to_owned() }
    });
    words.collect()
}

/// Replaces `key` wherever it is not part of a longer word. This covers API keys that are too short to be masked in
/// response bodies, which are common on self-hosted servers.
pub(super) fn remove_key(text: &str, key: &str) -> String {
    let mut cleaned = String::new();
    let mut copied = 0;
    for (start, _) in text.match_indices(key).filter(|_| !key.is_empty()) {
        let end = start + key.len();
        if !text[..start].ends_with(char::is_alphanumeric) && !text[end..].starts_with(char::is_alphanumeric) {
            cleaned.push_str(&text[copied..start]);
            cleaned.push_str(PLACEHOLDER);
            copied = end;
        }
    }
    cleaned + &text[copied..]
}

fn is_identifying(word: &str) -> bool {
    let has_digit = |run: &str| run.bytes().any(|byte| byte.is_ascii_digit());
    let is_id = |run: &str| run.len() >= ID_CHARS_MIN && has_digit(run) || run.len() >= 2 * ID_CHARS_MIN;
    let is_ip = |text: &str| text.parse::<std::net::IpAddr>().is_ok();
    MARKS.iter().any(|mark| word.contains(mark))
        || PREFIXES.iter().any(|prefix| word.starts_with(prefix))
        || word.split(|c: char| !c.is_ascii_alphanumeric()).any(is_id)
        || is_ip(word)
        || word.split([':', '/']).any(is_ip)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accounts_keys_and_addresses_are_removed_and_the_rest_is_kept() {
        let model = "claude-sonnet-4-5@20250929";
        for (text, expected) in [
            ("Incorrect API key: sk-proj-****abcd. See https://a.example/k.", "Incorrect API key: ***. See ***."),
            ("User: arn:aws:iam::123456789012:role/x is not authorized", "User: *** is not authorized"),
            ("Denied on 'projects/acme/locations/eu' for ann@acme.example", "Denied on '***' for ***"),
            ("Limit of org-AbC (id=0f8fad5b-d9cb-469f-a165-70867728950e)", "Limit of *** (id=***)"),
            ("No route to 10.0.0.7:8000 or GPU.acme.internal", "No route to *** or ***"),
            ("`claude-sonnet-4-5@20250929` allows 200000 tokens", "`claude-sonnet-4-5@20250929` allows 200000 tokens"),
            ("Unsupported parameter: max_completion_tokens", "Unsupported parameter: max_completion_tokens"),
        ] {
            assert_eq!(anonymize(text, &[], Some("gpu.acme.internal"), model), expected);
        }
        assert_eq!(
            anonymize("No route to GPU-1:11434 or gpu-1.", &[], Some("gpu-1"), model),
            "No route to *** or ***."
        );
        assert_eq!(
            anonymize("llm/v1 runs vllm in acme-1", &["acme".to_owned()], Some("llm"), model),
            "*** runs vllm in ***"
        );
        let profile = "arn:aws:bedrock:eu-west-1:123456789012:application-inference-profile/abc";
        assert_eq!(anonymize(profile, &[], None, profile), "***");
    }
}
