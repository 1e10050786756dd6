//! Recognizes image formats by the start of their base64 data.

/// The first characters of the base64 encoding of each image format, paired with the format's media type.
const IMAGE_PREFIXES: [(&str, &str); 4] =
    [("/9j/", "image/jpeg"), ("iVBORw0KGgo", "image/png"), ("R0lGOD", "image/gif"), ("UklGR", "image/webp")];

/// Returns the correct media type of an image if its declared type `label` is known to be wrong, and `None` otherwise.
/// The type is detected from the start of the base64 `data`. Wrong types occur because browsers send the nonstandard
/// `image/jpg` and files can have the wrong extension.
pub(crate) fn correct_media_type(label: &str, data: &str) -> Option<&'static str> {
    let known = IMAGE_PREFIXES.iter().find(|(start, _)| data.starts_with(start)).map(|(_, kind)| *kind);
    known.or((label == "image/jpg").then_some("image/jpeg")).filter(|kind| *kind != label)
}

/// Returns whether the JSON string literal `raw` contains an image in base64.
pub(crate) fn is_base64_image(raw: &str) -> bool {
    let data = raw.trim_matches('"');
    IMAGE_PREFIXES.iter().any(|(start, _)| data.starts_with(start))
        && data.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+/=\\".contains(&byte))
}
