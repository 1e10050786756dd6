//! Estimates the highest usage that a request to each endpoint type can have.

use super::EndpointKind;
use super::request::is_number_array;
use crate::chat::{ImageOption, ImageOptions};
use crate::fields::Members;
use crate::json;
use crate::tokens::{Meter, Tokenizer};
use model_types::endpoints::Estimator;
use serde_json::Value;

/// The size of the request input that is not in the JSON text: uploaded files, audio, and conversation history stored
/// at the provider.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Attachments {
    /// The number of files in the form.
    pub files: u64,
    /// The total duration of the audio, in milliseconds.
    pub milliseconds: u64,
    /// Whether `milliseconds` is only an estimate based on the size of the audio file.
    pub is_duration_estimated: bool,
    /// The number of tokens in a realtime session's earlier conversation, which the provider stores and counts as
    /// input.
    pub tokens: u64,
}

/// A read-only view of a request's JSON fields, used to estimate its worst-case usage. If a field is duplicated, the
/// accessors generally return the value that gives the higher estimate.
pub(super) struct RequestView<'a> {
    pub(super) kind: &'static EndpointKind,
    pub(super) members: Members<'a>,
    pub(super) tokenizer: Tokenizer,
    pub(super) attachments: Attachments,
}

/// The worst-case usage to reserve for a request.
pub(super) struct WorstCaseUsage {
    /// The maximum quantity in the endpoint's billing unit, e.g. the number of images or milliseconds of audio.
    pub(super) amount: u64,
    /// The exact quantity in the endpoint's billing unit, e.g. the number of characters to convert to speech, or `None`
    /// if the request alone does not determine it. This quantity is charged if the response reports none.
    pub(super) known_amount: Option<u64>,
    /// The number of text input tokens.
    pub(super) prompt: u64,
    /// The number of audio or image input tokens.
    pub(super) media_prompt: u64,
    /// The number of output tokens.
    pub(super) completion: u64,
}

impl WorstCaseUsage {
    pub(super) fn exactly(amount: u64) -> Self {
        Self { amount, known_amount: Some(amount), prompt: 0, media_prompt: 0, completion: 0 }
    }
}

impl RequestView<'_> {
    fn raw_values(&self, name: &str) -> impl Iterator<Item = &str> {
        self.members.0.iter().filter(move |(known, _)| known == name).map(|(_, raw)| *raw)
    }

    pub(super) fn string(&self, name: &str) -> Option<String> {
        self.raw_values(name).filter_map(|raw| serde_json::from_str::<String>(raw).ok()).max_by_key(String::len)
    }

    /// Returns the value of the image request field `name` (`size` or `quality`), or `None` if it is missing or `null`.
    /// If the field appears several times with different values, returns `auto` to mark the value as unknown, because
    /// providers differ in which duplicate they use.
    fn image_option(&self, name: &str) -> Option<String> {
        let mut values =
            self.raw_values(name).filter(|raw| *raw != "null").map(|raw| json::decode_string(raw).unwrap_or_default());
        let first = values.next()?;
        Some(if values.all(|other| other == first) { first } else { "auto".to_owned() })
    }

    pub(super) fn image_options(&self) -> ImageOptions {
        ImageOptions::parse(self.image_option("size").as_deref(), self.image_option("quality").as_deref())
    }

    /// Returns the value of the numeric field `name`, or `None` if it is missing or not a number. If the field is
    /// duplicated, returns the largest value. Quoted numbers are accepted, because multipart form fields are strings.
    pub(super) fn number(&self, name: &str) -> Option<f64> {
        let numbers = self.raw_values(name).filter_map(|raw| raw.trim_matches('"').trim().parse::<f64>().ok());
        numbers.filter(|number| number.is_finite()).reduce(f64::max)
    }

    pub(super) fn value(&self, name: &str) -> Option<Value> {
        serde_json::from_str(self.raw_values(name).last()?).ok()
    }

    pub(super) fn array_len(&self, name: &str) -> Option<u64> {
        self.raw_values(name)
            .filter(|raw| raw.starts_with('['))
            .map(|raw| json::iter_elements(raw).count() as u64)
            .max()
    }

    /// Returns the token count of each text in a field that contains one or more texts.
    pub(super) fn tokens_per_text(&self, name: &str) -> Vec<u64> {
        let each = |raw: &str| match raw.starts_with('[') && !is_number_array(raw) {
            true => json::iter_elements(raw).map(|one| self.count_tokens(one)).collect(),
            false => vec![self.count_tokens(raw)],
        };
        self.raw_values(name).flat_map(each).collect()
    }

    /// Returns the total token count of all input texts.
    pub(super) fn text_tokens(&self) -> u64 {
        self.kind.text_fields.iter().flat_map(|name| self.tokens_per_text(name)).sum()
    }

    fn count_tokens(&self, raw: &str) -> u64 {
        if is_number_array(raw) {
            return memchr::memchr_iter(b',', raw.as_bytes()).count() as u64 + 1;
        }
        let mut meter = Meter::new(self.tokenizer);
        json::visit_raw_texts(raw, &mut |piece| meter.add(piece));
        meter.tokens()
    }
}

pub(super) fn estimate(request: &RequestView<'_>) -> WorstCaseUsage {
    match request.kind.estimator {
        Estimator::OneRequest => estimate_one_request(request),
        Estimator::Images => estimate_images(request),
        Estimator::Speech => estimate_speech(request),
        Estimator::AudioInput => estimate_audio_input(request),
        Estimator::Realtime => estimate_realtime(request),
        Estimator::Rerank => estimate_rerank(request),
        Estimator::Score => estimate_score(request),
        Estimator::Ocr => estimate_ocr(request),
    }
}

fn estimate_one_request(request: &RequestView<'_>) -> WorstCaseUsage {
    WorstCaseUsage { prompt: request.text_tokens(), ..WorstCaseUsage::exactly(1) }
}

/// The maximum number of tokens that `gpt-image-1` counts for one input image. Source: OpenAI, "Image generation",
/// "Cost and latency".
pub const IMAGE_INPUT_TOKENS: u64 = 6_500;

/// Returns the number of output tokens to reserve for one generated image. The result is about twice what `gpt-image-1`
/// uses, to allow for later models. That model uses one token per 252 pixels at `high` quality, a quarter as many
/// tokens at `medium` and a fifteenth as many at `low`. Source: OpenAI, "Image generation", "Cost and latency".
pub fn image_output_tokens(options: ImageOptions) -> u64 {
    let pixels = match options.size {
        ImageOption::Known((width, height)) => (u64::from(width) * u64::from(height)).min(1 << 26),
        ImageOption::Omitted | ImageOption::Unknown => 1_536 * 1_024,
    };
    let pixels_per_token = match options.quality_text() {
        Some("low") => 1_900,
        Some("medium") => 500,
        _ => 126,
    };
    pixels / pixels_per_token + 300
}

fn estimate_images(request: &RequestView<'_>) -> WorstCaseUsage {
    let images = request.number("n").map_or(1, |n| n.ceil() as u64).max(1);
    let read =
        (request.attachments.files + request.array_len("images").unwrap_or(0)).saturating_mul(IMAGE_INPUT_TOKENS);
    WorstCaseUsage {
        amount: images,
        known_amount: None,
        prompt: request.text_tokens(),
        media_prompt: read,
        completion: images.saturating_mul(image_output_tokens(request.image_options())),
    }
}

/// Returns the worst-case usage of a text-to-speech request. One second of audio takes about 21 tokens and covers about
/// 15 bytes of text in any script, or 1.4 tokens per byte. The estimate rounds this up to two output tokens per byte,
/// and increases it for speech that is slower than normal.
fn estimate_speech(request: &RequestView<'_>) -> WorstCaseUsage {
    let input = request.string("input").unwrap_or_default();
    let speed = request.number("speed").unwrap_or(1.0).clamp(0.25, 1.0);
    let completion = (2.0 * input.len() as f64 / speed) as u64;
    WorstCaseUsage {
        prompt: request.text_tokens(),
        completion,
        ..WorstCaseUsage::exactly(input.chars().count() as u64)
    }
}

/// Returns the worst-case usage of a transcription or translation request. Assumes 20 input tokens and 10 output tokens
/// per second of audio, which are upper bounds for token-priced models.
fn estimate_audio_input(request: &RequestView<'_>) -> WorstCaseUsage {
    let milliseconds = request.attachments.milliseconds;
    WorstCaseUsage {
        amount: milliseconds,
        known_amount: (!request.attachments.is_duration_estimated).then_some(milliseconds),
        prompt: request.text_tokens(),
        media_prompt: milliseconds.div_ceil(50),
        completion: milliseconds.div_ceil(100),
    }
}

/// Returns the worst-case usage of one response in a realtime session. The entire conversation so far counts as input
/// for each response.
fn estimate_realtime(request: &RequestView<'_>) -> WorstCaseUsage {
    WorstCaseUsage {
        prompt: request.text_tokens().saturating_add(request.attachments.tokens),
        ..WorstCaseUsage::exactly(0)
    }
}

/// Returns the worst-case usage of a rerank request. The query's tokens count once per document, because the model
/// processes the query with each document.
///
/// The quantity is in search units, Cohere's billing unit. One unit covers 100 documents, and a long document counts as
/// one document per 500 tokens.
fn estimate_rerank(request: &RequestView<'_>) -> WorstCaseUsage {
    let query: u64 = request.tokens_per_text("query").iter().sum();
    let pairs: Vec<u64> = request.tokens_per_text("documents").iter().map(|document| query + document).collect();
    let searches = pairs.iter().map(|pair| pair.div_ceil(500)).sum::<u64>().div_ceil(100).max(1);
    WorstCaseUsage { amount: searches, prompt: pairs.iter().sum(), ..WorstCaseUsage::exactly(1) }
}

/// Returns the worst-case usage of a `/score` request, which compares pairs of texts. A single query is paired with
/// every document, so its tokens count once per document. Multiple queries are paired with the documents one to one.
fn estimate_score(request: &RequestView<'_>) -> WorstCaseUsage {
    let side = |names: &[&str]| names.iter().flat_map(|name| request.tokens_per_text(name)).collect::<Vec<u64>>();
    let left = side(&["text_1", "queries", "data_1"]);
    let right = side(&["text_2", "documents", "items", "data_2"]);
    let times = if left.len() == 1 { right.len() as u64 } else { 1 };
    WorstCaseUsage {
        prompt: left.iter().sum::<u64>() * times + right.iter().sum::<u64>(),
        ..WorstCaseUsage::exactly(1)
    }
}

/// Returns the worst-case usage of an OCR request. Unless the input is a single image or the request lists its pages,
/// assumes 1,000 pages, the most that Mistral accepts.
fn estimate_ocr(request: &RequestView<'_>) -> WorstCaseUsage {
    let is_image = request.value("document").is_some_and(|document| document["type"] == "image_url");
    let amount = if is_image { 1 } else { request.array_len("pages").filter(|pages| *pages > 0).unwrap_or(1_000) };
    WorstCaseUsage { amount, known_amount: is_image.then_some(1), ..WorstCaseUsage::exactly(0) }
}
