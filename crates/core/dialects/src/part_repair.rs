//! Parts of a conversation that a model refuses, and with them every later request of it, though they say nothing, or say it under a wrong label.

use crate::chat::{Kind, Media, Part, Request, Role, Source};
use crate::models::Profile;

/// How pictures begin in base64, and what they are.
const PICTURES: [(&str, &str); 4] =
    [("/9j/", "image/jpeg"), ("iVBORw0KGgo", "image/png"), ("R0lGOD", "image/gif"), ("UklGR", "image/webp")];

/// What a picture is by its first bytes, where it is labelled as another kind: browsers say `image/jpg`, and files have wrong names.
pub(crate) fn right_label(label: &str, data: &str) -> Option<&'static str> {
    let known = PICTURES.iter().find(|(start, _)| data.starts_with(start)).map(|(_, kind)| *kind);
    known.or((label == "image/jpg").then_some("image/jpeg")).filter(|kind| *kind != label)
}

/// Mends them; whether there were any.
pub(crate) fn mend(request: &mut Request, profile: Profile) -> bool {
    let mut is_changed = false;
    for turn in &mut request.turns {
        is_changed |= mend_parts(&mut turn.parts, profile.vendor.blanks);
    }
    request.turns.retain(|turn| !turn.parts.is_empty());
    if !profile.vendor.blanks
        && let Some(turn) = request.turns.last_mut().filter(|turn| turn.role == Role::Assistant)
        && let Some(Part::Text(text)) = turn.parts.last_mut()
        && text.said().ends_with(char::is_whitespace)
    {
        *text = text.said().trim_end().into();
        is_changed = true;
    }
    // Nobody has asked anything yet: what the system says is the question.
    if !profile.vendor.later_system
        && request.turns.iter().all(|turn| turn.role == Role::System)
        && let Some(turn) = request.turns.last_mut()
    {
        turn.role = Role::User;
        is_changed = true;
    }
    is_changed
}

fn mend_parts(parts: &mut Vec<Part>, takes_blanks: bool) -> bool {
    let (count, mut is_changed) = (parts.len(), false);
    if !takes_blanks {
        // One without a letter is left out without a word, as ever.
        parts.retain(|part| !matches!(part, Part::Text(text) if text.is_blank()));
    }
    for part in parts.iter_mut() {
        match part {
            Part::Media(Media { kind: Kind::Image, source: Source::Inline { mime, data }, .. }) => {
                if let Some(label) = right_label(mime, data) {
                    label.clone_into(mime);
                    is_changed = true;
                }
            }
            Part::ToolResult { parts, .. } => is_changed |= mend_parts(parts, takes_blanks),
            _ => {}
        }
    }
    is_changed || parts.len() < count
}
