//! The OpenAI Chat Completions format.

pub mod summary;

pub(crate) mod custom_tools;
mod event;
pub(crate) mod logprobs;
pub(crate) mod read;
pub(crate) mod reply;
pub(crate) mod stream;
pub(crate) mod usage;
pub(crate) mod write;

use super::Wire;
use super::request_outline::{self, FieldNames, RequestOutline, TopField};
use crate::error::Error;
use crate::litellm_fields;

struct ChatFields;

impl FieldNames for ChatFields {
    const PROMPT: &'static str = "messages";

    fn classify(name: &str) -> Option<TopField> {
        Some(match name {
            "model" => TopField::Model,
            "messages" => TopField::Prompt("messages"),
            "stream" => TopField::Stream,
            "stream_options" => TopField::StreamOptions,
            "max_tokens" => TopField::Cap("max_tokens"),
            "max_completion_tokens" => TopField::Cap("max_completion_tokens"),
            "n" => TopField::Choices,
            "service_tier" => TopField::ServiceTier,
            "tools" => TopField::Schema("tools"),
            "functions" => TopField::Schema("functions"),
            "response_format" => TopField::Schema("response_format"),
            "modalities" => TopField::Other("modalities"),
            "metadata" => TopField::Other("metadata"),
            "reasoning_effort" => TopField::Other("reasoning_effort"),
            "web_search_options" => TopField::Other("web_search_options"),
            name => return litellm_fields::classify(name),
        })
    }
}

/// Parses a Chat Completions request into a `RequestOutline`, a shallow summary of its top-level fields such as the
/// model and the stream flag.
pub(crate) fn parse_outline(body: &[u8]) -> Result<RequestOutline, Error> {
    request_outline::read::<ChatFields>(Wire::Chat, body)
}

#[cfg(test)]
mod tests {
    use super::parse_outline as read;
    use super::*;
    use crate::chat::{RequestParams, RequestedTier};
    use crate::tokens::Tokenizer;
    use crate::tokens::{Meter, PER_REQUEST};

    fn with(members: &str) -> String {
        format!(r#"{{"model":"m","messages":[{{"role":"user","content":"hello world"}}]{members}}}"#)
    }

    fn param(body: &str) -> String {
        match read(body.as_bytes()) {
            Err(Error::Invalid { param, .. }) => param.map_or("(body)".to_owned(), Into::into),
            other => panic!("{body}: {other:?}"),
        }
    }

    #[test]
    fn an_invalid_field_is_named_in_the_error() {
        for (members, expected) in [
            (r#","stream":1"#, "stream"),
            (r#","stream":"true""#, "stream"),
            (r#","stream_options":[]"#, "stream_options"),
            (r#","stream_options":{"include_usage":1}"#, "stream_options"),
            (r#","max_tokens":-1"#, "max_tokens"),
            (r#","max_tokens":0"#, "max_tokens"),
            (r#","max_tokens":1.5"#, "max_tokens"),
            (r#","max_tokens":1e3"#, "max_tokens"),
            (r#","max_tokens":"7""#, "max_tokens"),
            (r#","max_tokens":99999999999999999999999999"#, "max_tokens"),
            (r#","max_completion_tokens":-99999999999999999999999999"#, "max_completion_tokens"),
            (r#","n":1000000000"#, "n"),
            (r#","n":0"#, "n"),
            (r#","n":{}"#, "n"),
            (r#","service_tier":3"#, "service_tier"),
            (r#","model":7"#, "model"),
            (r#","model":null"#, "model"),
            (r#","model":"""#, "model"),
            (r#","messages":{}"#, "messages"),
            (r#","messages":[ ]"#, "messages"),
        ] {
            assert_eq!(param(&with(members)), expected, "{members}");
        }
        assert_eq!(param(r#"{"messages":[{}]}"#), "model");
        assert_eq!(param(r#"{"model":"m"}"#), "messages");
        for broken in ["", "{", "[]", "7", "nul", r#"{"model":"m",}"#, r#"{"model":"m"} x"#, "\u{feff}{}"] {
            assert_eq!(param(broken), "(body)", "{broken}");
        }
        assert!(matches!(read(b"{\"model\":\"\xff\"}"), Err(Error::Invalid { .. })));
    }

    #[test]
    fn request_parameters_are_parsed() {
        let body = with(
            r#", "max_tokens": 5,"max_completion_tokens" :9, "n":3,"stream":true,
               "stream_options":{"include_usage":true},"service_tier":"flex","metadata":{"model":"x","n":77}"#,
        );
        let request = read(body.as_bytes()).unwrap().params;
        assert_eq!(
            request,
            RequestParams {
                model: "m".into(),
                stream: true,
                wants_usage: true,
                output_max: Some(9),
                choices: 3,
                thinking_tokens: 0,
                service_tier: RequestedTier::Flex
            }
        );
    }

    #[test]
    fn the_larger_of_duplicate_fields_counts() {
        let body = with(r#","max_tokens":50,"max_tokens":3,"n":4,"n":1,"m\u006fdel":"last""#);
        let request = read(body.as_bytes()).unwrap().params;
        assert_eq!((request.output_max, request.choices, request.model.as_str()), (Some(50), 4, "last"));
    }

    #[test]
    fn the_prompt_is_counted_by_its_texts() {
        let count =
            |body: &str| read(body.as_bytes()).unwrap().count_prompt(body.as_bytes(), Meter::new(Tokenizer::O200kBase));
        let plain = count(&with(""));
        assert_eq!(plain, PER_REQUEST + crate::tokens::PER_MESSAGE + 2);
        let parts = r#"{"model":"m","messages":[{"role":"user","content":[{"type":"text","text":"hello world"},
            {"type":"image_url","image_url":{"url":"data:aaaa"}}]}]}"#;
        assert_eq!(count(parts), plain + crate::tokens::PER_IMAGE);
        assert!(count(&with(r#","tools":[{"type":"function","function":{"name":"f"}}]"#)) > plain);
    }

    #[test]
    fn a_prompt_count_is_cached_once_its_long_texts_are_counted() {
        let turn =
            |number: u8| format!(r#"{{"role":"user","content":"{}"}}"#, format!("known {number} ").repeat(5_000));
        let body = format!(r#"{{"model":"m","messages":[{},{}]}}"#, turn(1), turn(2));
        let body = body.as_bytes();
        let tokenizer = Tokenizer::O200kBase;
        let asked = read(body).unwrap();
        assert_eq!(asked.count_cached_prompt(body, tokenizer), None);
        let counted = asked.count_prompt(body, Meter::new(tokenizer));
        assert!(counted > 20_000);
        assert_eq!(asked.count_cached_prompt(body, tokenizer), Some(counted));
    }

    #[test]
    fn deep_nesting_neither_overflows_nor_goes_uncounted() {
        let deep = format!("{}{}", "[".repeat(50_000), "]".repeat(50_000));
        let body = format!(r#"{{"model":"m","messages":[{deep}],"x":{deep}}}"#);
        let read = read(body.as_bytes()).unwrap();
        assert!(read.count_prompt(body.as_bytes(), Meter::new(Tokenizer::Bytes)) > 50_000);
    }
}
