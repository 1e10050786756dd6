//! The table of endpoint types. Usage journals identify a type by its position, so new types must be appended.
//!
//! Sources, 2026-12: the types in OpenAI's Python SDK (`types/images_response.py`, `types/audio`, `types/realtime`);
//! vLLM, "Online Serving"; Cohere's SDK (`api_meta_billed_units.py`); Mistral's API reference, "OCR".

use super::{EndpointKind, Estimator, OutputKind, RequestEncoding, Scope, Unit};
use crate::Wire;

/// All endpoint types other than chat and embeddings. Stored records identify a type by its position, so add new types
/// only at the end.
pub static KINDS: [&EndpointKind; 17] = [
    &EndpointKind {
        wire: Wire::Chat,
        required_fields: &["prompt"],
        text_fields: &["prompt", "suffix"],
        output_cap_field: Some("max_tokens"),
        unit: Unit::Token,
        ..default_kind("completions", "/completions", Scope::Chat)
    },
    &EndpointKind {
        encoding: RequestEncoding::Json,
        required_fields: &["prompt"],
        ..image_kind("images", "/images/generations")
    },
    &EndpointKind { required_fields: &["image", "image[]", "images"], ..image_kind("image_edits", "/images/edits") },
    &EndpointKind { required_fields: &["image"], ..image_kind("image_variations", "/images/variations") },
    &EndpointKind {
        text_fields: &["input", "instructions"],
        unit: Unit::Character,
        estimator: Estimator::Speech,
        output: OutputKind::Audio,
        ..default_kind("speech", "/audio/speech", Scope::Audio)
    },
    &audio_input_kind("transcriptions", "/audio/transcriptions"),
    &audio_input_kind("translations", "/audio/translations"),
    &EndpointKind {
        required_fields: &["documents"],
        text_fields: &["query", "documents"],
        amount_pointers: &["/meta/billed_units/search_units"],
        estimator: Estimator::Rerank,
        ..default_kind("rerank", "/rerank", Scope::Embeddings)
    },
    &EndpointKind {
        default_model: Some("omni-moderation-latest"),
        ..default_kind("moderations", "/moderations", Scope::Chat)
    },
    &EndpointKind {
        required_fields: &["text_2", "documents", "items", "data_2"],
        text_fields: &["text_1", "queries", "data_1", "text_2", "documents", "items", "data_2"],
        estimator: Estimator::Score,
        ..default_kind("score", "/score", Scope::Embeddings)
    },
    &vllm_kind("classify", "/classify", &["input", "messages"]),
    &vllm_kind("pooling", "/pooling", &["input", "messages"]),
    &lookup_kind("tokenize", "/tokenize", &["prompt", "messages"]),
    &lookup_kind("detokenize", "/detokenize", &["tokens"]),
    &EndpointKind {
        required_fields: &["document"],
        text_fields: &[],
        unit: Unit::Page,
        amount_pointers: &["/usage_info/pages_processed"],
        estimator: Estimator::Ocr,
        // A document is usually referenced by URL, and the content at that URL can change.
        is_cacheable: false,
        ..default_kind("ocr", "/ocr", Scope::Images)
    },
    &REALTIME,
    &REALTIME_TRANSCRIPTION,
];

/// The endpoint type for opening a realtime voice session and for each response in the session.
pub static REALTIME: EndpointKind = EndpointKind {
    encoding: RequestEncoding::Socket,
    wire: Wire::Chat,
    required_fields: &[],
    text_fields: &["response"],
    output_cap_field: Some("max_output_tokens"),
    unit: Unit::Token,
    estimator: Estimator::Realtime,
    is_cacheable: false,
    ..default_kind("realtime", "/realtime", Scope::Audio)
};

/// The endpoint type for transcription in a realtime session, which uses a separately billed model.
pub static REALTIME_TRANSCRIPTION: EndpointKind = EndpointKind {
    encoding: RequestEncoding::Socket,
    required_fields: &[],
    is_cacheable: false,
    ..audio_input_kind("realtime_transcription", "/realtime")
};

/// Returns an endpoint type with default settings, for the entries of [`KINDS`] to override. By default, an endpoint
/// takes JSON with its text in `input`, and is priced per token or per request.
const fn default_kind(name: &'static str, path: &'static str, scope: Scope) -> EndpointKind {
    EndpointKind {
        name,
        path,
        is_unversioned: false,
        encoding: RequestEncoding::Json,
        wire: Wire::Embeddings,
        scope,
        default_model: None,
        required_fields: &["input"],
        text_fields: &["input"],
        output_cap_field: None,
        unit: Unit::Request,
        amount_pointers: &[],
        estimator: Estimator::OneRequest,
        output: OutputKind::Text,
        is_cacheable: true,
    }
}

const fn image_kind(name: &'static str, path: &'static str) -> EndpointKind {
    EndpointKind {
        encoding: RequestEncoding::Form,
        default_model: Some("dall-e-2"),
        text_fields: &["prompt"],
        unit: Unit::Image,
        amount_pointers: &["/data"],
        estimator: Estimator::Images,
        output: OutputKind::Images,
        // Image URLs expire after an hour, and a client that repeats a request wants a different image.
        is_cacheable: false,
        ..default_kind(name, path, Scope::Images)
    }
}

const fn audio_input_kind(name: &'static str, path: &'static str) -> EndpointKind {
    EndpointKind {
        encoding: RequestEncoding::Form,
        required_fields: &["file"],
        text_fields: &["prompt"],
        unit: Unit::Second,
        amount_pointers: &["/usage/seconds", "/usage/prompt_audio_seconds", "/duration"],
        estimator: Estimator::AudioInput,
        ..default_kind(name, path, Scope::Audio)
    }
}

const fn vllm_kind(name: &'static str, path: &'static str, texts: &'static [&'static str]) -> EndpointKind {
    EndpointKind {
        is_unversioned: true,
        required_fields: texts,
        text_fields: texts,
        ..default_kind(name, path, Scope::Embeddings)
    }
}

const fn lookup_kind(name: &'static str, path: &'static str, needs: &'static [&'static str]) -> EndpointKind {
    EndpointKind { scope: Scope::Chat, text_fields: &[], output: OutputKind::Lookup, ..vllm_kind(name, path, needs) }
}
