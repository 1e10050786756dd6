//! Prices of images by size and quality.

use model_types::usage::{ImageOption, ImageOptions};
use serde::{Deserialize, Serialize};

/// The maximum number of `ImagePrice` entries in one model's price list.
const IMAGE_PRICES_MAX: usize = 100;

/// The price of one generated image with a specific size, a specific quality, or both.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ImagePrice {
    /// The image size that this price applies to, such as `1792x1024`. An empty string matches any size.
    pub size: String,
    /// The image quality that this price applies to, such as `hd`. An empty string matches any quality.
    pub quality: String,
    /// The price in nano-USD.
    pub nano_usd: u64,
}

impl ImagePrice {
    fn options(&self) -> ImageOptions {
        let [size, quality] =
            [&self.size, &self.quality].map(|text| Some(text.as_str()).filter(|text| !text.is_empty()));
        ImageOptions::parse(size, quality)
    }

    /// Returns `(price in nano-USD, is_exact)` for one image, using the most specific matching entry in `prices` or
    /// else the default price `flat`. If the image's size and quality do not determine the price, the highest possible
    /// price is returned and `is_exact` is `false`. Returns `None` only if `prices` is empty and `flat` is `None`.
    pub(super) fn find(prices: &[Self], flat: Option<u64>, image: ImageOptions) -> Option<(u64, bool)> {
        // These are the defaults of OpenAI's per-image models.
        let image = ImageOptions {
            size: if image.size == ImageOption::Omitted { ImageOption::Known((1_024, 1_024)) } else { image.size },
            quality: if image.quality == ImageOption::Omitted { ImageOption::Known(0) } else { image.quality },
        };
        let possible = prices.iter().map(|price| (price.options(), price.nano_usd));
        let possible = possible
            .filter(|(options, _)| may_match(options.size, image.size) && may_match(options.quality, image.quality));
        let mut best = None;
        let mut highest_unsure = None;
        for (options, nano_usd) in possible {
            let named = [options.size != ImageOption::Omitted, options.quality != ImageOption::Omitted];
            if named[0] && image.size == ImageOption::Unknown || named[1] && image.quality == ImageOption::Unknown {
                highest_unsure = highest_unsure.max(Some(nano_usd));
            } else {
                best = best.max(Some((u8::from(named[0]) + u8::from(named[1]), nano_usd)));
            }
        }
        match (best.map(|(_, nano_usd)| nano_usd).or(flat), highest_unsure) {
            (Some(sure), None) => Some((sure, true)),
            (None, None) => prices.iter().map(|price| (price.nano_usd, false)).max(),
            (sure, unsure) => sure.max(unsure).map(|highest| (highest, false)),
        }
    }

    /// Validates a list of image prices, and returns a message if the list is invalid.
    pub(super) fn problem(prices: &[Self]) -> Option<&'static str> {
        if prices.len() > IMAGE_PRICES_MAX {
            return Some("must have at most 100 entries");
        }
        let all: Vec<_> = prices.iter().map(Self::options).collect();
        all.iter().enumerate().find_map(|(index, options)| match options {
            ImageOptions { size: ImageOption::Unknown, .. } => Some("has an invalid `size`; use the format 1024x1024"),
            ImageOptions { quality: ImageOption::Unknown, .. } => {
                Some("has an invalid `quality`; use standard, hd, low, medium, high, xhigh or max")
            }
            _ if *options == ImageOptions::default() => Some("must set `size`, `quality` or both in each entry"),
            _ => all[..index].contains(options).then_some("has two entries with the same size and quality"),
        })
    }
}

fn may_match<T: PartialEq + Copy>(priced: ImageOption<T>, actual: ImageOption<T>) -> bool {
    priced == ImageOption::Omitted || actual == ImageOption::Unknown || priced == actual
}
