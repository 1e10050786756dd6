//! Changes objects deep within a request, and leaves all else as it was written.

use crate::build::{array_text, object_text};
use crate::fields::Members;
use serde_json::value::RawValue;
use std::borrow::Cow;

/// The members of an object, values as they stand.
pub(super) type Object<'a> = Vec<(Cow<'a, str>, &'a str)>;

/// Has `edit` change each object at the end of a path, and say whether it did; nothing where none was changed. A list stands for each of its
/// elements, and `a|b` for both names.
pub(super) fn edited(raw: &str, path: &[&str], edit: &mut dyn FnMut(&mut Object<'_>) -> bool) -> Option<String> {
    if raw.starts_with('[') {
        let elements: Vec<&RawValue> = serde_json::from_str(raw).ok()?;
        // No dialect has lists in lists, and a client could nest them without end.
        let mut of_object = |raw: &str| raw.starts_with('{').then(|| edited(raw, path, edit)).flatten();
        let new: Vec<_> = elements.iter().map(|element| of_object(element.get())).collect();
        let pairs = elements.iter().zip(&new).map(|(old, new)| new.as_deref().unwrap_or(old.get()));
        return new.iter().any(Option::is_some).then(|| array_text(|array| pairs.for_each(|raw| array.raw(raw))));
    }
    let Members(mut members) = serde_json::from_str(raw).ok()?;
    let Some((names, rest)) = path.split_first() else { return edit(&mut members).then(|| written(&members)) };
    let is_meant = |name: &str| names.split('|').any(|meant| meant == name);
    let new: Vec<_> =
        members.iter().map(|(name, raw)| is_meant(name).then(|| edited(raw, rest, edit)).flatten()).collect();
    let pairs = members.iter().zip(&new).map(|((name, old), new)| (name.clone(), new.as_deref().unwrap_or(old)));
    new.iter().any(Option::is_some).then(|| written(&pairs.collect()))
}

/// Shows each object at the end of a path.
pub(super) fn visit(raw: &str, path: &[&str], see: &mut dyn FnMut(&Object<'_>)) {
    edited(raw, path, &mut |object| {
        see(object);
        false
    });
}

pub(super) fn written(members: &Object<'_>) -> String {
    object_text(|object| members.iter().for_each(|(name, raw)| _ = object.raw(name, raw)))
}

/// A member that is not null.
pub(super) fn member<'a>(object: &Object<'a>, name: &str) -> Option<&'a str> {
    object.iter().find(|(known, raw)| known == name && *raw != "null").map(|(_, raw)| *raw)
}

/// Takes a member out; whether it was there.
pub(super) fn remove(object: &mut Object<'_>, name: &str) -> bool {
    let before = object.len();
    object.retain(|(known, _)| known != name);
    object.len() < before
}

/// Whether a word is anywhere in a request, which is quicker to learn than where.
pub(super) fn has(body: &str, word: &str) -> bool {
    memchr::memmem::find(body.as_bytes(), word.as_bytes()).is_some()
}
