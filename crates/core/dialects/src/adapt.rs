//! Makes a request one that its model takes. What has a counterpart is said otherwise and turned back in the answer; what only helps is
//! left out, and named; what a program would miss in the answer is refused.

use crate::Family;
use crate::chat::{Block, Choice, Event, Format, Part, Request, Role, Stop, Tool, ToolUse, Turn};
use crate::error::Error;
use crate::models::{Profile, Sampled};
use crate::{caches, refused_parts, schema, seals};
use sha2::{Digest, Sha256};
use std::borrow::Cow;
use std::collections::HashSet;

/// The total size of the stop sequences that the gateway enforces itself. It searches every chunk of the response for each of them.
const STOP_BYTES_MAX: usize = 1_024;

/// Asks a model for JSON that has no switch for it.
const IN_JSON: &str = "Answer with one JSON object and nothing else.";

/// Stands behind a message that the model is to go on with, where it takes none at the end.
const GO_ON: &str =
    "<system-reminder>\nGo on right where your last message ends, and repeat nothing of it.\n</system-reminder>";

/// Stands where a tool answered with nothing but pictures or documents, which follow.
const PICTURES_FOLLOW: &str = "See the attachment below.";

/// What was said otherwise to a model than its client said it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Turned {
    /// Tools that have a shorter name there: that name, and the client's.
    names: Vec<(String, String)>,
    /// Whose seals its thoughts bear, where the client's own vendor has others; and that one.
    sealed_by: Option<(&'static str, Family)>,
    /// The tool that the model was to call, whose arguments it now writes as its answer.
    forced: Option<String>,
    /// Stop words that the model does not take, at which the gateway ends the answer.
    pub(crate) stop_words: Vec<String>,
}

impl Turned {
    /// Whether there is nothing to turn back.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Turns an event of the answer back into what the client expects.
    pub(crate) fn back(&self, event: &mut Event, seed: &str) {
        match event {
            Event::Open(Block::Tool { name, .. }) => {
                if let Some((_, own)) = self.names.iter().find(|(short, _)| short == name) {
                    name.clone_from(own);
                }
            }
            Event::Open(block @ Block::Text) => {
                if let Some(name) = &self.forced {
                    *block = Block::Tool { id: format!("call_{seed}"), name: name.clone() };
                }
            }
            Event::Signature(seal) | Event::Open(Block::Redacted(seal)) => {
                if let Some((vendor, client)) = self.sealed_by {
                    *seal = seals::named(vendor, seal, client);
                }
            }
            Event::Stop(stop @ Stop::End) if self.forced.is_some() => *stop = Stop::Tool,
            _ => {}
        }
    }
}

/// How a request was fitted to its model.
#[derive(Debug, Default)]
pub(crate) struct Fitted {
    /// What has to be turned back.
    pub(crate) turned: Turned,
    /// The names of what was left out, and of what was changed for good.
    pub(crate) left_out: Vec<Cow<'static, str>>,
    pub(crate) changed: Vec<&'static str>,
}

/// Fits a request to its model.
///
/// # Errors
/// Names what the model cannot do and its client would miss.
pub(crate) fn fit(request: &mut Request, (from, to): (Family, Family), profile: Profile) -> Result<Fitted, Error> {
    let mut left_out = std::mem::take(&mut request.left_out);
    let mut changed = Vec::new();
    if refused_parts::mend(request, profile) {
        changed.push("messages");
    }
    let mut turned = Turned { sealed_by: (from != to).then(|| (to.vendor().name, from)), ..Turned::default() };
    seals::fit(request, from, to);
    caches::limit(request, to);
    sampling(request, profile, &mut left_out);
    if !profile.model.verbosity && request.verbosity.take().is_some_and(|word| word != "medium") {
        left_out.push("verbosity".into());
    }
    force(request, profile, &mut turned, &mut left_out);
    if !profile.model.prefill && request.turns.last().is_some_and(is_unfinished) {
        request.say(Role::User, Part::Text(GO_ON.into()));
    }
    if request.parallel == Some(false) && !profile.vendor.one_call && !request.tools.is_empty() {
        request.parallel = None;
        left_out.push("parallel_tool_calls".into());
    }
    if request.format == Format::Json && !profile.vendor.json_mode {
        request.format = Format::Text;
        say_first(request, IN_JSON);
    }
    if !profile.vendor.later_system {
        system_first(request);
    }
    if !profile.vendor.pictures_in_results {
        request.turns.iter_mut().for_each(|turn| show_pictures(&mut turn.parts));
    }
    rename(request, profile.vendor.tool_name_max, &mut turned);
    if profile.vendor.call_id_max > 0 {
        rename_calls(request, profile.vendor.call_id_max);
    }
    for tool in &mut request.tools {
        tool.schema = tool.schema.take().map(schema::with_properties);
    }
    if !profile.vendor.blanks {
        let is_blank = |word: &mut String| word.trim().is_empty();
        turned.stop_words = request.stop.extract_if(.., is_blank).filter(|word| !word.is_empty()).collect();
        if turned.stop_words.iter().map(String::len).sum::<usize>() > STOP_BYTES_MAX {
            let message =
                "The stop sequences that contain only whitespace exceed 1,024 bytes, which is the limit. Remove some.";
            return Err(Error::invalid("stop", message));
        }
    }
    // Readers list a field once for each omitted element, and the list becomes a response header.
    let mut listed = HashSet::new();
    left_out.retain(|field| listed.insert(field.clone()));
    Ok(Fitted { turned, left_out, changed })
}

/// Leaves out settings that the model does not take. One that says what holds anyway is no loss.
fn sampling(request: &mut Request, profile: Profile, left_out: &mut Vec<Cow<'static, str>>) {
    let (s, vendor, taken) = (&mut request.sampling, profile.vendor, profile.model.sampling);
    let has_penalties = vendor.penalties && profile.model.penalties;
    let mut drop = |name: &'static str, value: &mut Option<f64>, usual: f64, is_taken: bool| {
        if !is_taken && value.take().is_some_and(|value| value != usual) {
            left_out.push(name.into());
        }
    };
    drop("presence_penalty", &mut s.presence_penalty, 0.0, has_penalties);
    drop("frequency_penalty", &mut s.frequency_penalty, 0.0, has_penalties);
    drop("temperature", &mut s.temperature, 1.0, taken != Sampled::None);
    let has_top_p = taken == Sampled::Both || taken == Sampled::One && s.temperature.is_none();
    drop("top_p", &mut s.top_p, 1.0, has_top_p);
    for (name, value, is_taken) in
        [("seed", &mut s.seed, vendor.seed), ("top_k", &mut s.top_k, vendor.top_k && taken != Sampled::None)]
    {
        if !is_taken && value.take().is_some() {
            left_out.push(name.into());
        }
    }
    s.temperature = s.temperature.map(|value| value.min(vendor.temperature_max));
}

/// A tool that the model cannot be made to call: where it is the only one, the model answers with its arguments; of several, it is
/// asked to call one.
fn force(request: &mut Request, profile: Profile, turned: &mut Turned, left_out: &mut Vec<Cow<'static, str>>) {
    let Some(Choice::Any(names)) = &request.choice else { return };
    if profile.model.forced_tools || request.tools.is_empty() {
        return;
    }
    let named: HashSet<&String> = names.iter().collect();
    let mut wanted = request.tools.iter().filter(|tool| named.is_empty() || named.contains(&tool.name));
    let (Some(Tool { name, schema, .. }), None) = (wanted.next(), wanted.next()) else {
        let of_these = if names.is_empty() { String::new() } else { format!(": {}", names.join(", ")) };
        let wish = format!("<system-reminder>\nAnswer with a call of one of your tools{of_these}.\n</system-reminder>");
        // At the end, so that what stands before it can be read from a cache.
        request.say(Role::User, Part::Text(wish.into()));
        request.choice = Some(Choice::Auto);
        left_out.push("tool_choice".into());
        return;
    };
    let schema = schema.clone().unwrap_or_else(|| schema::NO_ARGUMENTS.to_owned());
    request.format = Format::Schema { name: None, schema, strict: None };
    turned.forced = Some(name.clone());
    (request.tools, request.choice, request.parallel) = (Vec::new(), None, None);
}

/// Whether it is something that the model has begun to say.
fn is_unfinished(turn: &Turn) -> bool {
    turn.role == Role::Assistant && !turn.parts.iter().any(|part| matches!(part, Part::ToolUse(_)))
}

fn say_first(request: &mut Request, text: &str) {
    let part = Part::Text(text.into());
    match request.turns.first_mut() {
        Some(first) if first.role == Role::System => first.parts.push(part),
        _ => request.turns.insert(0, Turn { role: Role::System, parts: vec![part] }),
    }
}

/// What the system says later stands where it was said, in the user's turn: the beginning stays the same from turn to turn, which
/// providers' caches go by.
fn system_first(request: &mut Request) {
    let turns = std::mem::take(&mut request.turns);
    let mut began = false;
    for turn in turns {
        began |= turn.role != Role::System;
        for part in turn.parts {
            match part {
                Part::Text(text) if began && turn.role == Role::System => {
                    let reminder = format!("<system-reminder>\n{}\n</system-reminder>", text.said());
                    request.say(Role::User, Part::Text(reminder.into()));
                }
                part => request.say(turn.role, part),
            }
        }
    }
}

/// Puts pictures that tools answered with behind their answers.
fn show_pictures(parts: &mut Vec<Part>) {
    let mut pictures = Vec::new();
    for part in parts.iter_mut() {
        let Part::ToolResult { parts, .. } = part else { continue };
        let (media, mut rest): (Vec<Part>, Vec<Part>) =
            std::mem::take(parts).into_iter().partition(|part| matches!(part, Part::Media(_)));
        if rest.is_empty() && !media.is_empty() {
            rest.push(Part::Text(PICTURES_FOLLOW.into()));
        }
        *parts = rest;
        pictures.extend(media);
    }
    let behind = parts.iter().rposition(|part| matches!(part, Part::ToolResult { .. })).map_or(0, |at| at + 1);
    parts.splice(behind..behind, pictures);
}

/// Gives tools names that the vendor takes, the same ones in every turn.
fn rename(request: &mut Request, most: usize, turned: &mut Turned) {
    for tool in &mut request.tools {
        if let Some(short) = shorter(&tool.name, most) {
            turned.names.push((short.clone(), std::mem::replace(&mut tool.name, short)));
        }
    }
    let rename = |name: &mut String| {
        if let Some(short) = shorter(name, most) {
            *name = short;
        }
    };
    if let Some(Choice::Any(names)) = &mut request.choice {
        names.iter_mut().for_each(rename);
    }
    for part in request.turns.iter_mut().flat_map(|turn| &mut turn.parts) {
        if let Part::ToolUse(call) = part {
            rename(&mut call.name);
        }
    }
}

/// Gives calls ids that the vendor takes, and their answers the same. Those of its own calls stay as they are.
fn rename_calls(request: &mut Request, most: usize) {
    for part in request.turns.iter_mut().flat_map(|turn| &mut turn.parts) {
        if let Part::ToolUse(ToolUse { id, .. }) | Part::ToolResult { id, .. } = part
            && let Some(short) = shorter(id, most)
        {
            *id = short;
        }
    }
}

/// A name that the vendor takes in place of one that it does not: its beginning, and a hash that tells it from others.
pub(crate) fn shorter(name: &str, most: usize) -> Option<String> {
    const HASH: usize = 8;
    let is_plain = |c: char| c.is_ascii_alphanumeric() || c == '_' || c == '-';
    if name.len() <= most && name.chars().all(is_plain) {
        return None;
    }
    let start: String = name.chars().map(|c| if is_plain(c) { c } else { '_' }).take(most - HASH - 1).collect();
    Some(format!("{start}_{}", &hex::encode(Sha256::digest(name))[..HASH]))
}
