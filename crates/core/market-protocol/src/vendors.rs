//! Vendors of models, whose capacity may not be sold on.

/// Their domains.
const VENDORS: [&str; 22] = [
    "openai.com",
    "anthropic.com",
    "googleapis.com",
    "google.com",
    "azure.com",
    "amazonaws.com",
    "mistral.ai",
    "groq.com",
    "together.xyz",
    "together.ai",
    "openrouter.ai",
    "deepseek.com",
    "cohere.com",
    "cohere.ai",
    "x.ai",
    "fireworks.ai",
    "perplexity.ai",
    "cerebras.ai",
    "replicate.com",
    "huggingface.co",
    "aliyuncs.com",
    "moonshot.cn",
];

/// The vendor that a host belongs to, if it is one's.
pub fn vendor_of(host: &str) -> Option<&'static str> {
    let host = host.trim_end_matches('.').to_lowercase();
    VENDORS.into_iter().find(|domain| is_below(&host, domain))
}

/// Whether a host, in small letters, is a domain or below it.
pub fn is_below(host: &str, domain: &str) -> bool {
    host == domain || host.strip_suffix(domain).is_some_and(|rest| rest.ends_with('.'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_vendors_hosts_are_below_its_domain() {
        assert_eq!(vendor_of("API.OpenAI.com."), Some("openai.com"));
        assert_eq!(vendor_of("notopenai.com"), None);
    }
}
