//! Recognizes the files of the public catalogs, and collects what each states about each model.

mod genai_prices;
mod litellm;
mod pi_ai;

use super::price_text::price_parts;
use super::{CatalogError, Entry};
use crate::presets::Preset;
use crate::price_catalogue::decimal::parse_scaled;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// The maximum size of all files of one update, in bytes. The public files have about 9 MB.
pub const SOURCE_BYTES_MAX: usize = 32 << 20;
/// The maximum size of a file that is parsed as a tree, which takes many times the memory.
const TREE_BYTES_MAX: usize = 8 << 20;
const MODELS_MAX: usize = 50_000;
const NAME_BYTES_MAX: usize = 200;
/// The maximum number of dates, and of tiers, in one model's prices.
const STEPS_MAX: usize = 64;
/// The highest believable price of a million tokens or of one item, in nano-USD.
const PRICE_MAX: u64 = 100_000 * 1_000_000_000;

/// A public catalog. The first has the most detailed prices, and the last the most detailed efforts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Source {
    Litellm,
    GenaiPrices,
    PiAi,
}

/// Each source's entry for one model.
pub(super) type Claims = BTreeMap<Source, Entry>;

/// The entries of one file, by `PROVIDER/MODEL`, or the reason that the file is invalid.
type FileEntries = Result<BTreeMap<String, Entry>, String>;

/// The contents of the source files of one update.
#[derive(Debug, Default)]
pub struct Sources {
    pub(super) claims: BTreeMap<String, Claims>,
    read: BTreeSet<Source>,
    bytes: usize,
}

/// Returns the addresses of the public catalogs' files.
pub fn public_urls() -> Vec<String> {
    [litellm::URL, genai_prices::URL].map(str::to_owned).into_iter().chain(pi_ai::urls()).collect()
}

impl Sources {
    /// Adds the text of a file from any of the public catalogs.
    pub fn add(&mut self, text: &str) -> Result<(), CatalogError> {
        self.bytes += text.len();
        if self.bytes > SOURCE_BYTES_MAX {
            return Err(CatalogError(format!("the files have more than {} MiB in all", SOURCE_BYTES_MAX >> 20)));
        }
        let (source, entries) = parse(text).map_err(CatalogError)?;
        self.read.insert(source);
        // Other characters have a meaning in the catalog's text, or in a terminal.
        let is_plain =
            |name: &str| name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_./:@~+".contains(&byte));
        for (name, entry) in entries.into_iter().filter(|(name, _)| name.len() <= NAME_BYTES_MAX && is_plain(name)) {
            if !is_valid(&entry) {
                return Err(CatalogError(format!("the price of `{name}` is invalid or too high")));
            }
            self.claims.entry(name).or_default().insert(source, entry);
            if self.claims.len() > MODELS_MAX {
                return Err(CatalogError("the files list more than 50,000 models".to_owned()));
            }
        }
        Ok(())
    }

    /// Returns the names of the catalogs that files were added from.
    pub fn names(&self) -> Vec<&'static str> {
        self.read.iter().map(|source| ["LiteLLM", "genai-prices", "pi-ai"][*source as usize]).collect()
    }
}

fn parse(text: &str) -> Result<(Source, BTreeMap<String, Entry>), String> {
    let tree = || match text.len() <= TREE_BYTES_MAX {
        true => serde_json::from_str::<Value>(text).map_err(|error| format!("the file is not valid JSON ({error})")),
        false => Err(format!("the file is larger than {} MiB", TREE_BYTES_MAX >> 20)),
    };
    Ok(if text.contains("\"litellm_provider\"") {
        (Source::Litellm, litellm::parse(text)?)
    } else if text.contains("\"input_mtok\"") {
        (Source::GenaiPrices, genai_prices::parse(&tree()?)?)
    } else if text.contains("\"contextWindow\"") {
        (Source::PiAi, pi_ai::parse(&tree()?)?)
    } else {
        return Err("the file is not a catalog of LiteLLM, genai-prices or pi-ai".to_owned());
    })
}

fn is_valid(entry: &Entry) -> bool {
    let is_word = |text: &str| text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
    entry.prices.0.iter().all(|(_, price)| {
        price.rates.len().max(price.images.len()) <= STEPS_MAX
            && price.images.iter().all(|image| is_word(&image.size) && is_word(&image.quality))
            && price.problem().is_none()
            && price_parts(price).values().all(|nano_usd| *nano_usd <= PRICE_MAX)
    })
}

/// Returns the catalog's name for a provider that a source calls `name`, or `None` if the gateway has no such provider.
fn provider_id(name: &str) -> Option<&'static str> {
    Some(match name {
        "text-completion-openai" => "openai",
        "cohere_chat" => "cohere",
        "google" => "gemini",
        "moonshotai" => "moonshot",
        "x-ai" => "xai",
        "vercel-ai-gateway" => "vercel",
        "google-vertex" => "vertex_ai",
        "amazon-bedrock" => "bedrock",
        name => {
            let mut clouds = ["vertex_ai", "azure_ai", "azure", "bedrock_mantle", "bedrock"].into_iter();
            // The operator of a self-hosted server chooses its models' names and limits.
            let hosted = || Preset::find(name).filter(|preset| !preset.key_variables.is_empty());
            clouds.find(|cloud| name.starts_with(cloud)).or_else(|| Some(hosted()?.id))?
        }
    })
}

/// Converts USD per million tokens to nano-USD per thousand tokens. A missing price is 0.
fn per_million(usd: &Value) -> Result<u64, String> {
    match usd {
        Value::Null => Ok(0),
        // Routers that choose a model for each request state a negative price.
        Value::Number(number) if number.as_f64() < Some(0.0) => Ok(0),
        _ => parse_scaled(usd.to_string().trim_matches('"'), 6).ok_or_else(|| "a price is not a number".to_owned()),
    }
}

fn elements(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}
