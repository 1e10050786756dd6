//! The table of endpoint types. Journals identify a type by its position, so new types must be appended.
//!
//! Sources, 2026-12: the types in OpenAI's Python SDK (`types/images_response.py`, `types/audio`, `types/realtime`);
//! vLLM, "Online Serving"; Cohere's SDK (`api_meta_billed_units.py`); Mistral's API reference, "OCR".

use super::usage_estimate::{Asked, Worst};
use super::{Gives, Kind, Scope, Sent, Unit};
use crate::Wire;
use crate::chat::{ImageOption, ImageOptions};

/// All endpoint types.
pub static KINDS: [&Kind; 17] = [
    &Kind {
        wire: Wire::Chat,
        needs: &["prompt"],
        texts: &["prompt", "suffix"],
        cap: Some("max_tokens"),
        unit: Unit::Token,
        ..row("completions", "/completions", Scope::Chat)
    },
    &Kind { sent: Sent::Json, needs: &["prompt"], ..pictures("images", "/images/generations") },
    &Kind { needs: &["image", "image[]", "images"], ..pictures("image_edits", "/images/edits") },
    &Kind { needs: &["image"], ..pictures("image_variations", "/images/variations") },
    &Kind {
        texts: &["input", "instructions"],
        unit: Unit::Character,
        worst: spoken,
        gives: Gives::Sound,
        ..row("speech", "/audio/speech", Scope::Audio)
    },
    &recording("transcriptions", "/audio/transcriptions"),
    &recording("translations", "/audio/translations"),
    &Kind {
        needs: &["documents"],
        texts: &["query", "documents"],
        told: &["/meta/billed_units/search_units"],
        worst: ranked,
        ..row("rerank", "/rerank", Scope::Embeddings)
    },
    &Kind { default_model: Some("omni-moderation-latest"), ..row("moderations", "/moderations", Scope::Chat) },
    &Kind {
        needs: &["text_2", "documents", "items", "data_2"],
        texts: &["text_1", "queries", "data_1", "text_2", "documents", "items", "data_2"],
        worst: scored,
        ..row("score", "/score", Scope::Embeddings)
    },
    &of_vllm("classify", "/classify", &["input", "messages"]),
    &of_vllm("pooling", "/pooling", &["input", "messages"]),
    &lookup("tokenize", "/tokenize", &["prompt", "messages"]),
    &lookup("detokenize", "/detokenize", &["tokens"]),
    &Kind {
        needs: &["document"],
        texts: &[],
        unit: Unit::Page,
        told: &["/usage_info/pages_processed"],
        worst: pages,
        // A document is usually referenced by URL, and the content at that URL can change.
        is_repeatable: false,
        ..row("ocr", "/ocr", Scope::Images)
    },
    &REALTIME,
    &REALTIME_TRANSCRIPTION,
];

/// The endpoint type for opening a realtime voice session and for each response in the session.
pub static REALTIME: Kind = Kind {
    sent: Sent::Socket,
    wire: Wire::Chat,
    needs: &[],
    texts: &["response"],
    cap: Some("max_output_tokens"),
    unit: Unit::Token,
    worst: heard_before,
    is_repeatable: false,
    ..row("realtime", "/realtime", Scope::Audio)
};

/// The endpoint type for transcription in a realtime session, which uses a separately billed model.
pub static REALTIME_TRANSCRIPTION: Kind =
    Kind { sent: Sent::Socket, needs: &[], is_repeatable: false, ..recording("realtime_transcription", "/realtime") };

/// Returns the default table entry, which has its text in `input` and is priced per token or per request.
const fn row(name: &'static str, path: &'static str, scope: Scope) -> Kind {
    Kind {
        name,
        path,
        is_beside_version: false,
        sent: Sent::Json,
        wire: Wire::Embeddings,
        scope,
        default_model: None,
        needs: &["input"],
        texts: &["input"],
        cap: None,
        unit: Unit::Request,
        told: &[],
        worst: once,
        gives: Gives::Text,
        is_repeatable: true,
    }
}

const fn pictures(name: &'static str, path: &'static str) -> Kind {
    Kind {
        sent: Sent::Form,
        default_model: Some("dall-e-2"),
        texts: &["prompt"],
        unit: Unit::Image,
        told: &["/data"],
        worst: drawn,
        gives: Gives::Pictures,
        // Image URLs expire after an hour, and a client that repeats a request wants a different image.
        is_repeatable: false,
        ..row(name, path, Scope::Images)
    }
}

const fn recording(name: &'static str, path: &'static str) -> Kind {
    Kind {
        sent: Sent::Form,
        needs: &["file"],
        texts: &["prompt"],
        unit: Unit::Second,
        told: &["/usage/seconds", "/usage/prompt_audio_seconds", "/duration"],
        worst: heard,
        ..row(name, path, Scope::Audio)
    }
}

const fn of_vllm(name: &'static str, path: &'static str, texts: &'static [&'static str]) -> Kind {
    Kind { is_beside_version: true, needs: texts, texts, ..row(name, path, Scope::Embeddings) }
}

const fn lookup(name: &'static str, path: &'static str, needs: &'static [&'static str]) -> Kind {
    Kind { scope: Scope::Chat, texts: &[], gives: Gives::Lookup, ..of_vllm(name, path, needs) }
}

fn once(asked: &Asked<'_>) -> Worst {
    Worst { prompt: asked.text_tokens(), ..Worst::exactly(1) }
}

/// The tokens of an input image for `gpt-image-1`, at most. Source: OpenAI, "Image generation", "Cost and latency".
pub const IMAGE_INPUT_TOKENS: u64 = 6_500;

/// Returns the output tokens that are reserved for one image. `gpt-image-1` uses a token for 252 pixels at `high` quality, a quarter of
/// that at `medium` and a fifteenth at `low` (same source). The reservation is twice that, to allow for later models.
pub fn image_output_tokens(options: ImageOptions) -> u64 {
    let pixels = match options.size {
        ImageOption::Is((width, height)) => (u64::from(width) * u64::from(height)).min(1 << 26),
        ImageOption::Omitted | ImageOption::Unknown => 1_536 * 1_024,
    };
    let pixels_per_token = match options.quality_text() {
        Some("low") => 1_900,
        Some("medium") => 500,
        _ => 126,
    };
    pixels / pixels_per_token + 300
}

fn drawn(asked: &Asked<'_>) -> Worst {
    let images = asked.number("n").map_or(1, |n| n.ceil() as u64).max(1);
    let read = (asked.attached.files + asked.length("images").unwrap_or(0)).saturating_mul(IMAGE_INPUT_TOKENS);
    Worst {
        amount: images,
        sure: None,
        prompt: asked.text_tokens(),
        media_prompt: read,
        completion: images.saturating_mul(image_output_tokens(asked.image_options())),
    }
}

/// Returns the worst-case usage of a speech request. A token-priced model generates about 21 tokens per second of
/// audio, which covers about 15 bytes of text in any script.
fn spoken(asked: &Asked<'_>) -> Worst {
    let input = asked.word("input").unwrap_or_default();
    let speed = asked.number("speed").unwrap_or(1.0).clamp(0.25, 1.0);
    let completion = (2.0 * input.len() as f64 / speed) as u64;
    Worst { prompt: asked.text_tokens(), completion, ..Worst::exactly(input.chars().count() as u64) }
}

/// Returns the worst-case usage of a request with audio input. A token-priced model uses up to 20 input tokens per
/// second of audio, and speech stays below 10 text tokens per second.
fn heard(asked: &Asked<'_>) -> Worst {
    let milliseconds = asked.attached.milliseconds;
    Worst {
        amount: milliseconds,
        sure: (!asked.attached.is_guessed).then_some(milliseconds),
        prompt: asked.text_tokens(),
        media_prompt: milliseconds.div_ceil(50),
        completion: milliseconds.div_ceil(100),
    }
}

/// Returns the worst-case usage of a realtime response, which takes the entire conversation as input again.
fn heard_before(asked: &Asked<'_>) -> Worst {
    Worst { prompt: asked.text_tokens().saturating_add(asked.attached.tokens), ..Worst::exactly(0) }
}

/// Returns the worst-case usage of a rerank request, in which the query is processed with each document.
///
/// Cohere bills one search unit per 100 documents, and counts every 500 tokens of a long document as one document.
fn ranked(asked: &Asked<'_>) -> Worst {
    let query: u64 = asked.tokens_of_each("query").iter().sum();
    let pairs: Vec<u64> = asked.tokens_of_each("documents").iter().map(|document| query + document).collect();
    let searches = pairs.iter().map(|pair| pair.div_ceil(500)).sum::<u64>().div_ceil(100).max(1);
    Worst { amount: searches, prompt: pairs.iter().sum(), ..Worst::exactly(1) }
}

/// Returns the worst-case usage of a score request. A single left-hand text is paired with every right-hand text, and
/// multiple left-hand texts are paired one to one.
fn scored(asked: &Asked<'_>) -> Worst {
    let side = |names: &[&str]| names.iter().flat_map(|name| asked.tokens_of_each(name)).collect::<Vec<u64>>();
    let left = side(&["text_1", "queries", "data_1"]);
    let right = side(&["text_2", "documents", "items", "data_2"]);
    let times = if left.len() == 1 { right.len() as u64 } else { 1 };
    Worst { prompt: left.iter().sum::<u64>() * times + right.iter().sum::<u64>(), ..Worst::exactly(1) }
}

/// Returns the worst-case usage of an OCR request. Mistral accepts documents of up to 1,000 pages.
fn pages(asked: &Asked<'_>) -> Worst {
    let is_picture = asked.value("document").is_some_and(|document| document["type"] == "image_url");
    let amount = if is_picture { 1 } else { asked.length("pages").filter(|pages| *pages > 0).unwrap_or(1_000) };
    Worst { amount, sure: is_picture.then_some(1), ..Worst::exactly(0) }
}
