//! Parses a request's settings for an external guardrail and merges them into the current settings.

use super::parse_unreadable_policy;
use crate::error::AdminError;
use crate::settings::redacted_settings::{missing_error, restore};
use admin_api::guardrails::changes::GuardrailServiceUpdate;
use firewall::rules::{Detector, NEW_CHARACTERS_MAX, Service, UnreadablePolicy};

/// A type of external guardrail service, as `(request field that selects the type, Detector constructor, default
/// timeout in milliseconds)`.
type ServiceKind = (&'static str, fn(Service) -> Detector, u64);

const KINDS: [ServiceKind; 6] = [
    ("guardrail", Detector::Guardrail, 1_000),
    ("presidio", Detector::Presidio, 1_000),
    ("names", Detector::Names, 60_000),
    ("prompt_shields", Detector::PromptShields, 5_000),
    ("bedrock_guardrail", Detector::BedrockGuardrail, 5_000),
    ("openai_moderation", Detector::OpenaiModeration, 5_000),
];

/// The fields of an external guardrail that a request can set. Omitted fields keep their values.
pub(super) struct FilterFields {
    /// The external guardrail types that the request selects, each with the service's URL (or its ARN, for a Bedrock
    /// guardrail).
    selected: Vec<(ServiceKind, String)>,
    settings: ServiceSettings,
}

#[derive(Default, PartialEq)]
struct ServiceSettings {
    url: Option<String>,
    key: Option<String>,
    deadline_ms: Option<u64>,
    send_identity: Option<bool>,
    language: Option<String>,
    entities: Option<Vec<String>>,
    score_percent_min: Option<u8>,
    new_characters_max: Option<u64>,
    over_limit_policy: Option<UnreadablePolicy>,
    guardrail_version: Option<String>,
}

impl FilterFields {
    pub(super) fn parse(update: GuardrailServiceUpdate) -> Result<Self, AdminError> {
        let GuardrailServiceUpdate {
            guardrail,
            presidio,
            names,
            prompt_shields,
            bedrock_guardrail,
            openai_moderation,
            service_url,
            service_key,
            deadline_ms,
            send_identity,
            language,
            entities,
            score_percent_min,
            new_characters_max,
            beyond,
            guardrail_version,
        } = update;
        // These are in the order of `KINDS`.
        let addresses: [_; KINDS.len()] =
            [guardrail, presidio, names, prompt_shields, bedrock_guardrail, openai_moderation];
        let named = KINDS.into_iter().zip(addresses).filter_map(|(kind, address)| Some((kind, address?))).collect();
        let settings = ServiceSettings {
            url: service_url,
            key: service_key,
            deadline_ms,
            send_identity: send_identity.into_value_or_empty(),
            language,
            entities: entities.into_value_or_empty(),
            score_percent_min: score_percent_min.and_then(|percent| u8::try_from(percent).ok()),
            new_characters_max,
            over_limit_policy: parse_unreadable_policy("beyond", beyond.as_deref())?,
            guardrail_version,
        };
        Ok(Self { selected: named, settings })
    }

    /// Returns whether the request contains any setting for an external guardrail.
    pub(super) fn has_any_setting(&self) -> bool {
        !self.selected.is_empty() || self.settings != ServiceSettings::default()
    }

    /// Returns the guardrail types that the request selects.
    pub(super) fn kinds(&self) -> impl Iterator<Item = &'static str> {
        self.selected.iter().map(|((kind, ..), _)| *kind)
    }

    /// Returns the address of the external service that will receive scanned text, for the audit log. An ARN is
    /// returned in full, and a URL is reduced to its origin. Returns `None` if the request sets no address.
    pub(super) fn audit_detail(&self) -> Option<String> {
        let named = self.settings.url.as_ref().or(self.selected.first().map(|(_, text)| text))?;
        if named.starts_with("arn:") {
            Some(named.clone())
        } else {
            Some(reqwest::Url::parse(named).ok()?.origin().ascii_serialization())
        }
    }

    /// Merges the request's external guardrail settings into `before`, the rule's current detector, and returns the
    /// updated detector.
    pub(super) fn apply_to(mut self, before: Detector) -> Result<Detector, AdminError> {
        let named = self.selected.pop();
        let previous_kind = KINDS.into_iter().find(|(kind, ..)| *kind == before.kind());
        let Some((kind, make, deadline_ms)) = named.as_ref().map(|(kind, _)| *kind).or(previous_kind) else {
            let problem = "The request has settings for an external service, but this is not an external guardrail. \
                 Remove those settings, or specify the service's URL in a field such as `guardrail` or `presidio`.";
            return if self.has_any_setting() { Err(AdminError::invalid("guardrail", problem)) } else { Ok(before) };
        };
        let kept = before.service().filter(|_| before.kind() == kind).cloned();
        let mut service = kept.unwrap_or_else(|| Service { deadline_ms, ..Service::default() });
        match named {
            Some((_, arn)) if kind == "bedrock_guardrail" => {
                let region = service.region().to_owned();
                service.guardrail = arn;
                if service.region() != region {
                    service.url = format!("https://{}", gateway_config::aws_host("bedrock-runtime", service.region()));
                }
            }
            Some((_, url)) => service.url = url,
            None => {}
        }
        self.settings.apply_to(kind, &mut service)?;
        let stored = before.service().map(|service| service.url.as_str());
        service.url = restore("url", &service.url, stored)
            .map_err(|secrets| missing_error(kind, &[format!("The URL is missing {secrets}")]))?;
        Ok(make(service))
    }
}

impl ServiceSettings {
    fn apply_to(self, kind: &str, service: &mut Service) -> Result<(), AdminError> {
        let kind_specific = [
            ("new_characters_max", self.new_characters_max.is_some(), "names"),
            ("beyond", self.over_limit_policy.is_some(), "names"),
            ("guardrail_version", self.guardrail_version.is_some(), "bedrock_guardrail"),
        ];
        if let Some((field, _, field_kind)) =
            kind_specific.into_iter().find(|(_, is_given, field_kind)| *is_given && *field_kind != kind)
        {
            return Err(AdminError::invalid(field, format!("applies only to guardrails of the type `{field_kind}`")));
        }
        let text =
            |given: Option<String>, before: &mut String| *before = given.unwrap_or_else(|| std::mem::take(before));
        text(self.url, &mut service.url);
        text(self.key, &mut service.key);
        text(self.language, &mut service.language);
        text(self.guardrail_version, &mut service.guardrail_version);
        service.deadline_ms = self.deadline_ms.unwrap_or(service.deadline_ms);
        service.send_identity = self.send_identity.unwrap_or(service.send_identity);
        service.entities = self.entities.unwrap_or_else(|| std::mem::take(&mut service.entities));
        service.score_percent_min = self.score_percent_min.unwrap_or(service.score_percent_min);
        match kind {
            "names" => {
                service.new_characters_max =
                    self.new_characters_max.or(service.new_characters_max).or(Some(NEW_CHARACTERS_MAX));
                service.beyond = self.over_limit_policy.or(service.beyond).or(Some(UnreadablePolicy::Refuse));
            }
            "bedrock_guardrail" if service.guardrail_version.is_empty() => {
                service.guardrail_version = "DRAFT".to_owned()
            }
            "openai_moderation" if service.key.is_empty() => {
                return Err(AdminError::invalid(
                    "service_key",
                    "OpenAI moderation requires an API key. Set `service_key`, e.g. to `env:OPENAI_API_KEY` (CLI: \
                     --service-key).",
                ));
            }
            _ => {}
        }
        Ok(())
    }
}
