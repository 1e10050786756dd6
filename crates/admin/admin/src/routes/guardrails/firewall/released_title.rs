//! The `title` field of a guardrail in the admin API. Its released values never change; `description` has the current wording.

use firewall::rules::Detector;

/// The original titles of the built-in guardrail rules whose `description` has since been reworded, as `(rule name,
/// title)` pairs. The admin API keeps returning the original text as `title` for compatibility.
const BUILT_IN: [(&str, &str); 21] = [
    ("api_key_named", "API key without a begin of its own, after a word such as `API_KEY`"),
    ("au_tfn", "Australian tax file number, after its name"),
    ("br_cpf", "Brazilian tax id (CPF)"),
    ("ca_sin", "Canadian social insurance number, after its name"),
    ("cn_resident_id", "Chinese resident id"),
    ("de_tax_id", "German tax id (Steuer-ID)"),
    ("email", "e-mail address"),
    ("end_user", "who asks: `user`, `user_id`, `safety_identifier`"),
    ("es_dni", "Spanish id (DNI, NIE)"),
    ("iban", "bank account (IBAN)"),
    ("in_aadhaar", "Indian id (Aadhaar), after its name"),
    ("nl_bsn", "Dutch citizen number (BSN), after its name"),
    ("phone_digits", "phone number in mere digits, after a word such as `phone`"),
    ("pl_pesel", "Polish id (PESEL), after its name"),
    ("prompt_injection", "phrases of prompt injection (to monitor)"),
    ("se_personnummer", "Swedish personal number"),
    ("sg_nric", "Singaporean id (NRIC, FIN)"),
    ("ssn", "US social security number"),
    ("ssn_digits", "US social security number without dashes, after its name"),
    ("uk_nhs", "British health service number (NHS), after its name"),
    ("uk_nino", "British national insurance number"),
];

/// Returns the API `title` of a guardrail rule, which keeps the wording of earlier releases for compatibility. Returns
/// `None` if the title is the same as the rule's `description`.
pub(super) fn released_title(name: &str, detector: &Detector, url: &str) -> Option<String> {
    Some(match detector {
        Detector::BuiltIn => BUILT_IN.iter().find(|(rule, _)| *rule == name)?.1.to_owned(),
        Detector::Pattern { .. } => "a pattern".to_owned(),
        Detector::Guardrail(_) => format!("guardrail at {url}"),
        Detector::Names(_) => format!("names, places, addresses, birth dates and document numbers, by {url}"),
        Detector::PromptShields(_) => format!("Azure's Prompt Shields at {url}"),
        Detector::BedrockGuardrail(service) => {
            format!("Bedrock's {}, version {}", service.guardrail, service.guardrail_version)
        }
        Detector::OpenaiModeration(_) => format!("OpenAI's moderation at {url}"),
        Detector::Words { .. } | Detector::Presidio(_) => return None,
    })
}
