//! Builds the price for `gateway model price set` from the command's options.

use crate::limits::nano_usd;
use admin_api::spend::price_parts::{OptionalPrices, PriceRate};
use admin_api::spend::prices::{ImagePriceInput, PriceInput, SetPriceRequest};
use clap::Args;
use gateway_config::prices::ServiceClass;

/// The divisor that converts a price per million tokens, as providers quote it, to a price per thousand tokens, as the
/// gateway stores it.
const THOUSANDS_PER_MILLION: u64 = 1_000;

/// The options of `gateway model price set` that price a model without token prices, e.g. per image. If any of them is
/// given, `--input-price` and `--output-price` are optional.
const NON_TOKEN_OPTIONS: [&str; 7] =
    ["free", "images", "image_usd", "minute_usd", "characters_usd_per_million", "page_usd", "request_usd"];

const TEXT_HEADING: &str = "Text token prices";
const TOOLS_HEADING: &str = "Tool prices";
const MEDIA_HEADING: &str = "Audio, image and video token prices";
const UNITS_HEADING: &str = "Per-unit prices";

#[derive(Debug, Args)]
pub(crate) struct SetArgs {
    /// Model name or wildcard pattern.
    pub(super) model: String,
    /// Price in USD per million input tokens, e.g. 2.5.
    #[arg(
        long = "input-price",
        value_name = "USD",
        value_parser = parse_token_price,
        required_unless_present_any = NON_TOKEN_OPTIONS,
        help_heading = TEXT_HEADING
    )]
    input_usd_per_million: Option<u64>,
    /// Price in USD per million output tokens, e.g. 10.
    #[arg(
        long = "output-price",
        value_name = "USD",
        value_parser = parse_token_price,
        required_unless_present_any = NON_TOKEN_OPTIONS,
        help_heading = TEXT_HEADING
    )]
    output_usd_per_million: Option<u64>,
    /// Price in USD per million input tokens read from the provider's prompt cache. Defaults to the input price.
    #[arg(
        long = "cached-input-price",
        value_name = "USD",
        value_parser = parse_token_price,
        help_heading = TEXT_HEADING
    )]
    cached_input_usd_per_million: Option<u64>,
    /// Price in USD per million tokens written to the prompt cache. Defaults to the input price plus the provider's
    /// usual surcharge for cache writes.
    #[arg(
        long = "cache-write-price",
        value_name = "USD",
        value_parser = parse_token_price,
        help_heading = TEXT_HEADING
    )]
    cache_write_usd_per_million: Option<u64>,
    /// Price in USD per million tokens written to the prompt cache with a TTL of one hour or longer.
    #[arg(
        long = "cache-write-1h-price",
        value_name = "USD",
        value_parser = parse_token_price,
        help_heading = TEXT_HEADING
    )]
    cache_write_1h_usd_per_million: Option<u64>,
    /// Alternative token prices that apply to long prompts or to one of the provider's service tiers, in USD per
    /// million tokens. Use above=N for prompts longer than N tokens, e.g.
    /// `above=200000,input=5,output=22.5,cached=0.5`. Use class=NAME for a service tier, e.g.
    /// `class=batch,input=1.5,output=7.5`. Can be repeated.
    #[arg(long = "rate", value_name = "RATE", value_parser = parse_rate, help_heading = TEXT_HEADING)]
    rates: Vec<PriceRate>,
    /// Token price for requests to a regional endpoint, as a percentage of the standard price, e.g. 110 for a 10%
    /// surcharge.
    #[arg(long, value_name = "N", help_heading = TEXT_HEADING)]
    region_percent: Option<u64>,
    /// Price in USD per call to the provider's web search tool, e.g. 0.01.
    #[arg(long, value_name = "USD", value_parser = parse_fee, help_heading = TOOLS_HEADING)]
    web_search_usd: Option<u64>,
    /// Price in USD per call to the provider's file search tool.
    #[arg(long, value_name = "USD", value_parser = parse_fee, help_heading = TOOLS_HEADING)]
    file_search_usd: Option<u64>,
    /// Price in USD per session of the provider's code execution tool. If a request specifies the memory size of the
    /// tool's container, the price is charged per GB of memory.
    #[arg(long, value_name = "USD", value_parser = parse_fee, help_heading = TOOLS_HEADING)]
    code_run_usd: Option<u64>,
    /// Price in USD per Google Maps search.
    #[arg(long, value_name = "USD", value_parser = parse_fee, help_heading = TOOLS_HEADING)]
    maps_search_usd: Option<u64>,
    /// Price in USD per million audio input tokens.
    #[arg(
        long = "audio-input-price",
        value_name = "USD",
        value_parser = parse_token_price,
        help_heading = MEDIA_HEADING
    )]
    audio_input_usd_per_million: Option<u64>,
    /// Price in USD per million audio output tokens.
    #[arg(
        long = "audio-output-price",
        value_name = "USD",
        value_parser = parse_token_price,
        help_heading = MEDIA_HEADING
    )]
    audio_output_usd_per_million: Option<u64>,
    /// Price in USD per million cached audio input tokens.
    #[arg(
        long = "cached-audio-input-price",
        value_name = "USD",
        value_parser = parse_token_price,
        help_heading = MEDIA_HEADING
    )]
    cached_audio_input_usd_per_million: Option<u64>,
    /// Price in USD per million image input tokens.
    #[arg(
        long = "image-input-price",
        value_name = "USD",
        value_parser = parse_token_price,
        help_heading = MEDIA_HEADING
    )]
    image_input_usd_per_million: Option<u64>,
    /// Price in USD per million image output tokens.
    #[arg(
        long = "image-output-price",
        value_name = "USD",
        value_parser = parse_token_price,
        help_heading = MEDIA_HEADING
    )]
    image_output_usd_per_million: Option<u64>,
    /// Price in USD per million cached image input tokens.
    #[arg(
        long = "cached-image-input-price",
        value_name = "USD",
        value_parser = parse_token_price,
        help_heading = MEDIA_HEADING
    )]
    cached_image_input_usd_per_million: Option<u64>,
    /// Price in USD per million video input tokens.
    #[arg(
        long = "video-input-price",
        value_name = "USD",
        value_parser = parse_token_price,
        help_heading = MEDIA_HEADING
    )]
    video_input_usd_per_million: Option<u64>,
    /// Price in USD per million video output tokens.
    #[arg(
        long = "video-output-price",
        value_name = "USD",
        value_parser = parse_token_price,
        help_heading = MEDIA_HEADING
    )]
    video_output_usd_per_million: Option<u64>,
    /// Price in USD per million audio or image input tokens, unless that media type has its own price.
    #[arg(
        long = "media-input-price",
        value_name = "USD",
        value_parser = parse_token_price,
        help_heading = MEDIA_HEADING
    )]
    media_input_usd_per_million: Option<u64>,
    /// Price in USD per million audio, image or video output tokens, unless that media type has its own price.
    #[arg(
        long = "media-output-price",
        value_name = "USD",
        value_parser = parse_token_price,
        help_heading = MEDIA_HEADING
    )]
    media_output_usd_per_million: Option<u64>,
    /// Price in USD per generated image, e.g. 0.04.
    #[arg(long, value_name = "USD", value_parser = parse_fee, help_heading = UNITS_HEADING)]
    image_usd: Option<u64>,
    /// Price in USD per generated image of a given size or quality, e.g. `size=1792x1024,quality=hd,usd=0.12`. Can be
    /// repeated.
    #[arg(long = "image-price", value_name = "PRICE", value_parser = parse_image_price, help_heading = UNITS_HEADING)]
    images: Vec<ImagePriceInput>,
    /// Price in USD per minute of transcribed audio, e.g. 0.006.
    #[arg(long, value_name = "USD", value_parser = parse_fee, help_heading = UNITS_HEADING)]
    minute_usd: Option<u64>,
    /// Price in USD per million characters of text-to-speech input, e.g. 15.
    #[arg(long, value_name = "USD", value_parser = parse_token_price, help_heading = UNITS_HEADING)]
    characters_usd_per_million: Option<u64>,
    /// Price in USD per processed document page.
    #[arg(long, value_name = "USD", value_parser = parse_fee, help_heading = UNITS_HEADING)]
    page_usd: Option<u64>,
    /// Price in USD per request for reranking, scoring, classification or moderation. For Cohere, this is the price per
    /// search unit.
    #[arg(long, value_name = "USD", value_parser = parse_fee, help_heading = UNITS_HEADING)]
    request_usd: Option<u64>,
    /// Mark the model as free.
    #[arg(long, conflicts_with_all = ["input_usd_per_million", "output_usd_per_million", "cached_input_usd_per_million", "rates"])]
    free: bool,
    /// Date when the price takes effect, e.g. 2026-12-01. Defaults to now. If the date is in the past, the gateway also
    /// recalculates past costs and updates usage reports and current budgets.
    #[arg(long, value_name = "TIME")]
    from: Option<String>,
    /// Show how past costs would change and which budgets would be exhausted, without changing anything.
    #[arg(long)]
    pub(super) dry_run: bool,
}

impl SetArgs {
    /// Builds the admin API request body that sets the price.
    pub(super) fn body(&self) -> SetPriceRequest {
        let optional = OptionalPrices {
            region_percent: self.region_percent,
            web_search_nano_usd: self.web_search_usd,
            file_search_nano_usd: self.file_search_usd,
            code_run_nano_usd: self.code_run_usd,
            maps_search_nano_usd: self.maps_search_usd,
            audio_input_nano_usd_per_1k: self.audio_input_usd_per_million,
            audio_output_nano_usd_per_1k: self.audio_output_usd_per_million,
            cached_audio_input_nano_usd_per_1k: self.cached_audio_input_usd_per_million,
            image_input_nano_usd_per_1k: self.image_input_usd_per_million,
            image_output_nano_usd_per_1k: self.image_output_usd_per_million,
            cached_image_input_nano_usd_per_1k: self.cached_image_input_usd_per_million,
            video_input_nano_usd_per_1k: self.video_input_usd_per_million,
            video_output_nano_usd_per_1k: self.video_output_usd_per_million,
            media_input_nano_usd_per_1k: self.media_input_usd_per_million,
            media_output_nano_usd_per_1k: self.media_output_usd_per_million,
            image_nano_usd: self.image_usd,
            minute_nano_usd: self.minute_usd,
            characters_nano_usd_per_1k: self.characters_usd_per_million,
            page_nano_usd: self.page_usd,
            request_nano_usd: self.request_usd,
        };
        let price = PriceInput {
            input_nano_usd_per_1k: self.input_usd_per_million,
            output_nano_usd_per_1k: self.output_usd_per_million,
            cached_input_nano_usd_per_1k: self.cached_input_usd_per_million,
            cache_write_nano_usd_per_1k: self.cache_write_usd_per_million,
            cache_write_1h_nano_usd_per_1k: self.cache_write_1h_usd_per_million,
            optional,
            free: self.free,
            rates: self.rates.clone(),
            images: self.images.clone(),
        };
        SetPriceRequest { price, from: self.from.clone(), dry_run: self.dry_run }
    }
}

/// Parses dollars per million tokens into nano-USD per thousand tokens. `0` and `none` mean no charge.
pub(crate) fn parse_token_price(text: &str) -> Result<u64, String> {
    let nano = parse_fee(text)?;
    if nano % THOUSANDS_PER_MILLION == 0 {
        Ok(nano / THOUSANDS_PER_MILLION)
    } else {
        Err("must have at most six decimal places".to_owned())
    }
}

/// Parses dollars into nano-USD. `0` and `none` mean no charge.
fn parse_fee(text: &str) -> Result<u64, String> {
    let invalid = |_| "must be a price in USD, e.g. 2.5 or 0".to_owned();
    let is_zero = text.contains('0') && text.replacen('.', "", 1).bytes().all(|digit| digit == b'0');
    if is_zero { Ok(0) } else { nano_usd(text).map_err(invalid) }
}

/// Parses a `--rate` value, which sets the token prices for long prompts or for a provider service tier, e.g.
/// `above=200000,input=5,output=22.5`.
fn parse_rate(text: &str) -> Result<PriceRate, String> {
    let mut rate = PriceRate::default();
    let mut named = Vec::new();
    for part in text.split(',') {
        let (name, value) =
            part.split_once('=').ok_or_else(|| format!("`{part}` must have the form NAME=VALUE, e.g. `input=5`"))?;
        let name = name.trim();
        let value = value.trim();
        let price = || parse_token_price(value).map_err(|problem| format!("{name}: {problem}"));
        match name {
            "above" => {
                rate.above_tokens =
                    value.parse().map_err(|_| "`above` must be a number of tokens, e.g. 200000".to_owned())?;
            }
            "class" => {
                let class = ServiceClass::ALL.into_iter().find(|class| class.name() == value);
                let class = class.ok_or_else(|| format!("`class` must be one of {}", service_class_names()))?;
                class.name().clone_into(&mut rate.class);
            }
            "input" => rate.input_nano_usd_per_1k = price()?,
            "output" => rate.output_nano_usd_per_1k = price()?,
            "cached" => rate.cached_input_nano_usd_per_1k = price()?,
            "cache-write" => rate.cache_write_nano_usd_per_1k = price()?,
            "cache-write-1h" => rate.cache_write_1h_nano_usd_per_1k = price()?,
            _ => {
                let known = "above, class, input, output, cached, cache-write, cache-write-1h";
                return Err(format!("`{name}` must be one of {known}"));
            }
        }
        named.push(name.to_owned());
    }
    let is_named = |name: &str| named.iter().any(|named| named == name);
    if !is_named("above") && !is_named("class") {
        return Err("must include `above=TOKENS`, `class=CLASS` or both".to_owned());
    }
    if !is_named("input") || !is_named("output") {
        return Err("must include `input=USD` and `output=USD`".to_owned());
    }
    Ok(rate)
}

/// Parses an `--image-price` value such as `size=1792x1024,quality=hd,usd=0.12`. Validating the size and quality is
/// left to the gateway.
fn parse_image_price(text: &str) -> Result<ImagePriceInput, String> {
    let mut image = ImagePriceInput::default();
    let mut usd = None;
    for part in text.split(',') {
        match part.split_once('=').map(|(name, value)| (name.trim(), value.trim())) {
            Some(("size", size)) => size.clone_into(&mut image.size),
            Some(("quality", quality)) => quality.clone_into(&mut image.quality),
            Some(("usd", value)) => usd = Some(parse_fee(value).map_err(|problem| format!("usd: {problem}"))?),
            _ => return Err(format!("`{part}` must be `size=WIDTHxHEIGHT`, `quality=NAME` or `usd=USD`")),
        }
    }
    Ok(ImagePriceInput { nano_usd: Some(usd.ok_or("must include the price, e.g. `usd=0.12`")?), ..image })
}

fn service_class_names() -> String {
    ServiceClass::ALL.map(ServiceClass::name).join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_zero_price_can_have_decimal_places() {
        assert_eq!(
            ["0", "0.00", ".", "0.0.0"].map(|text| parse_token_price(text).ok()),
            [Some(0), Some(0), None, None]
        );
    }

    #[test]
    fn prices_are_specified_per_million_tokens() {
        assert_eq!(
            (parse_token_price("2.5"), parse_token_price("0.000001"), parse_token_price("0")),
            (Ok(2_500_000), Ok(1), Ok(0))
        );
        assert!(parse_token_price("0.0000001").is_err() && parse_token_price("-1").is_err());
        assert_eq!((parse_fee("0.01"), parse_fee("0")), (Ok(10_000_000), Ok(0)));
    }

    #[test]
    fn a_rate_is_for_a_class_or_for_long_prompts() {
        let expected = PriceRate {
            class: "batch".to_owned(),
            above_tokens: 200_000,
            input_nano_usd_per_1k: 5_000_000,
            output_nano_usd_per_1k: 22_500_000,
            cached_input_nano_usd_per_1k: 500_000,
            cache_write_nano_usd_per_1k: 6_250_000,
            cache_write_1h_nano_usd_per_1k: 10_000_000,
        };
        let all = "class=batch, above=200000,input=5,output=22.5,cached=0.5,cache-write=6.25,cache-write-1h=10";
        assert_eq!(parse_rate(all), Ok(expected));
        for (invalid, message) in [
            ("input=5,output=5", "above=TOKENS"),
            ("above=5,input=5", "output=USD"),
            ("class=best,input=5,output=5", "standard, priority, flex, batch"),
            ("above=5,in=5", "`in` must be one of"),
            ("above", "must have the form"),
            ("above=5,input=-5,output=5", "input: must be a price in USD"),
        ] {
            assert!(parse_rate(invalid).unwrap_err().contains(message), "{invalid}: {:?}", parse_rate(invalid));
        }
    }
}
