//! Translates OpenAI's `/images/generations` for models that return images in a chat response, as Gemini's image models
//! do. Both directions go through the intermediate representation.
//!
//! Source, 2026-12: `image_generate_params.py`, `images_response.py` and `image_gen_completed_event.py` in OpenAI's SDK.

use super::ReportedUsage;
use crate::chat::{
    Block, GeneratedImage, ImageRequest, MediaTokens, ModelResponse, Part, Request, RequestChanges, Role, StopReason,
    Usage,
};
use crate::error::Error;
use crate::fields::Fields;
use crate::json_writer::{Object, object, object_text};
use crate::{Reader, Rewrites, UpstreamBody, Wire, gemini, image_output, sse};
use bytes::Bytes;

/// The output token limit of a translated request, which is also the least that the request reserves. It has room for
/// the model's reasoning and a 4K image.
pub(super) const OUTPUT_TOKENS_MAX: u64 = 8_192;

/// Translates an `/images/generations` request to a non-streaming Gemini request.
///
/// # Errors
/// Returns an error that names the field if the client depends on an option that the model lacks.
pub fn translate_image_request(body: &[u8], changes: RequestChanges<'_>) -> Result<UpstreamBody, Error> {
    let text = String::from_utf8_lossy(body);
    let mut top = Fields::parse("", &text)?;
    top.ignore(&["model", "metadata", "user", "safety_identifier"]);
    let mut request = Request { bytes: body.len() + 256, ..Request::default() };
    request.push_part(Role::User, Part::Text(top.require_raw_text("prompt")?));
    reject_unsupported_options(&mut top)?;
    let mut images = ImageRequest { required_by: Some("model"), is_only_output: true, ..ImageRequest::default() };
    let size = top.text("size")?.filter(|size| size != "auto");
    if size.as_deref().is_some_and(|size| !images.set_size(size)) {
        return Err(Error::invalid("size", "Invalid value for 'size'. Use 'auto' or WIDTHxHEIGHT, e.g. '1024x1024'."));
    }
    request.image_output = Some(images);
    let rewrites = Rewrites::for_images(top.flag("stream")? == Some(true));
    request.omitted.extend(top.into_omitted());
    image_output::adapt(&mut request, Wire::Gemini, changes)?;
    let output_max = Some(changes.profile.clamp_output_cap(OUTPUT_TOKENS_MAX));
    let written = gemini::write::write_request(&request, RequestChanges { output_max, ..changes })?;
    // The model chooses the exact dimensions for an aspect ratio. They match the request only for the default square.
    let changed = size.filter(|size| size != "1024x1024").map(|_| "size").into_iter().collect();
    Ok(UpstreamBody {
        body: Bytes::from(written).into(),
        rewrites,
        omitted: request.omitted,
        changed,
        ..UpstreamBody::default()
    })
}

fn reject_unsupported_options(top: &mut Fields<'_>) -> Result<(), Error> {
    if top.number("n")?.is_some_and(|count| count != 1.0) {
        return Err(Error::invalid("n", "This model generates one image per request. Set 'n' to 1."));
    }
    if top.text("response_format")?.is_some_and(|format| format != "b64_json") {
        let message = "This model returns images only as base64. Set 'response_format' to 'b64_json', or remove it.";
        return Err(Error::invalid("response_format", message));
    }
    if top.text("background")?.is_some_and(|background| background == "transparent") {
        return Err(top.unsupported_error("background"));
    }
    Ok(())
}

/// The result of translating a model's response for a client of `/images/generations`.
#[derive(Debug)]
pub enum ImageResponse {
    /// The model generated at least one image.
    Images {
        /// The response body for the client.
        body: Vec<u8>,
        /// Whether `body` consists of server-sent events instead of JSON.
        is_stream: bool,
        /// The usage to charge.
        usage: ReportedUsage,
    },
    /// The model responded without an image.
    NoImage {
        /// The error for the client.
        error: Error,
        /// The tokens that the provider charges anyway.
        usage: Usage,
    },
}

/// Translates the Gemini response to a request from [`translate_image_request`]. `created_s` is the creation time, in
/// seconds since the Unix epoch.
pub fn translate_image_response(
    body: &[u8],
    rewrites: &Rewrites,
    created_s: u64,
) -> Result<ImageResponse, &'static str> {
    let mut events = Vec::new();
    Reader::new(Wire::Gemini, "").parse_response(body, &mut events)?;
    let response = ModelResponse::from_events(events);
    let blocks = response.blocks.iter().map(|content| &content.block);
    let images: Vec<_> =
        blocks.filter_map(|block| if let Block::Image(image) = block { Some(image) } else { None }).collect();
    if images.is_empty() {
        let error = Error::invalid("prompt", no_image_message(response.stop.as_ref().ok_or("is empty")?));
        return Ok(ImageResponse::NoImage { error, usage: response.usage.unwrap_or_default() });
    }
    let tokens = response.usage.clone().map(with_image_tokens);
    let mut out = Vec::new();
    if rewrites.streams_images {
        let usage = tokens.clone().unwrap_or_default();
        for image in &images {
            let event = object_text(|o| write_completed_event(o, image, &usage, created_s));
            sse::write(&mut out, Some("image_generation.completed"), &event);
        }
    } else {
        let text = response.joined_text(|block| *block == Block::Text);
        object(&mut out, |o| write_response(o, (&images, &text), tokens.as_ref(), created_s));
    }
    let usage = ReportedUsage { tokens, amount: Some(images.len() as u64), ..ReportedUsage::default() };
    Ok(ImageResponse::Images { body: out, is_stream: rewrites.streams_images, usage })
}

fn no_image_message(stop: &StopReason) -> &'static str {
    match stop {
        StopReason::Filter | StopReason::Refusal => {
            "The provider declined to generate an image for this prompt. Change the prompt and try again."
        }
        StopReason::Length | StopReason::Context => {
            "The model reached its output limit before it generated an image. Simplify the prompt and try again."
        }
        _ => "The model responded without an image. Describe the image that you want in the prompt, and try again.",
    }
}

/// Counts all output except reasoning as image tokens if the provider reported no breakdown.
fn with_image_tokens(usage: Usage) -> Usage {
    if usage.image.output > 0 {
        return usage;
    }
    let output = u32::try_from(usage.completion.saturating_sub(usage.reasoning)).unwrap_or(u32::MAX);
    Usage { image: MediaTokens { output, ..usage.image }, ..usage }
}

/// Writes a response. Any `text` that accompanies the images becomes the `revised_prompt` of the first image, which is
/// the only field for text.
fn write_response(o: &mut Object<'_>, (images, text): (&[&GeneratedImage], &str), usage: Option<&Usage>, at_s: u64) {
    o.integer("created", at_s).array("data", |data| {
        for (index, image) in images.iter().enumerate() {
            data.object(|o| {
                o.text("b64_json", &image.data);
                if index == 0 && !text.is_empty() {
                    o.text("revised_prompt", text);
                }
            });
        }
    });
    if let Some(format) = images.first().and_then(|image| image.output_format()) {
        o.text("output_format", format);
    }
    if let Some(usage) = usage {
        o.object("usage", |o| write_usage(o, usage));
    }
}

fn write_completed_event(o: &mut Object<'_>, image: &GeneratedImage, usage: &Usage, created_s: u64) {
    o.text("type", "image_generation.completed").text("b64_json", &image.data).integer("created_at", created_s);
    o.text("output_format", image.output_format().unwrap_or("png"));
    o.text("background", "auto").text("quality", "auto").text("size", "auto");
    o.object("usage", |o| write_usage(o, usage));
}

fn write_usage(o: &mut Object<'_>, usage: &Usage) {
    o.integer("input_tokens", usage.prompt).integer("output_tokens", usage.completion);
    o.integer("total_tokens", usage.total());
    let input_images = u64::from(usage.image.input) + u64::from(usage.image.cached);
    for (name, total, images) in [
        ("input_tokens_details", usage.prompt, input_images),
        ("output_tokens_details", usage.completion, u64::from(usage.image.output)),
    ] {
        o.object(name, |o| _ = o.integer("image_tokens", images).integer("text_tokens", total.saturating_sub(images)));
    }
}
