//! Repairs blank or mislabeled content parts. A model would reject such a part, and with it every later request in the
//! conversation.

use crate::chat::{Media, MediaKind, Part, Request, Role, Source};
use crate::image_type::correct_media_type;
use crate::models::Profile;

/// Fixes request content that the model would reject, such as blank text parts and images with the wrong media type.
/// Returns whether the request changed.
pub(crate) fn repair(request: &mut Request, profile: Profile) -> bool {
    let mut is_changed = false;
    for turn in &mut request.turns {
        is_changed |= repair_parts(&mut turn.parts, profile.blanks);
    }
    request.turns.retain(|turn| !turn.parts.is_empty());
    if !profile.blanks
        && let Some(turn) = request.turns.last_mut().filter(|turn| turn.role == Role::Assistant)
        && let Some(Part::Text(text)) = turn.parts.last_mut()
        && text.decode().ends_with(char::is_whitespace)
    {
        *text = text.decode().trim_end().into();
        is_changed = true;
    }
    // The request has only system content, so send that content as the user's message.
    if !profile.later_system
        && request.turns.iter().all(|turn| turn.role == Role::System)
        && let Some(turn) = request.turns.last_mut()
    {
        turn.role = Role::User;
        is_changed = true;
    }
    is_changed
}

fn repair_parts(parts: &mut Vec<Part>, takes_blanks: bool) -> bool {
    let count = parts.len();
    let mut is_changed = false;
    if !takes_blanks {
        // Empty text is not blank. It is dropped later without being reported as a change.
        parts.retain(|part| !matches!(part, Part::Text(text) if text.is_blank()));
    }
    for part in parts.iter_mut() {
        match part {
            Part::Media(Media { kind: MediaKind::Image, source: Source::Inline { mime, data }, .. }) => {
                if let Some(label) = correct_media_type(mime, data) {
                    label.clone_into(mime);
                    is_changed = true;
                }
            }
            Part::ToolResult { parts, .. } => is_changed |= repair_parts(parts, takes_blanks),
            _ => {}
        }
    }
    is_changed || parts.len() < count
}
