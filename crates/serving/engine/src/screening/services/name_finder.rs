//! `tokligence-names`, the program of the folder `names`. It speaks as Presidio's analyzer does, and knows which passages it has read before, so
//! that the limit of what is new is for it to hold.

use super::presidio::{self, Found};
use super::{Failure, Line, Text, Verdict};
use firewall::rules::{NEW_CHARACTERS_MAX, Unreadable};
use serde::{Deserialize, Serialize};
use serde_json::json;

/// What it says of a text that it has read in part.
const NOT_READ: &str = "NOT_READ";

/// What it says of itself.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct NamesModel {
    /// Its name at the hub, or its folder.
    pub model: String,
    /// How quickly it read a letter when it started.
    pub characters_per_second: u64,
}

pub(super) async fn ask(line: Line<'_>, texts: &[Text<'_>]) -> Result<Vec<Verdict>, Failure> {
    let service = line.service;
    let (texts, members): (Vec<&str>, Vec<&str>) = texts.iter().map(|one| (one.text, one.member)).unzip();
    let question = json!({
        "text": texts, "members": members, "entities": service.entities,
        "score_threshold": f64::from(service.score_percent_min) / 100.0,
        "new_characters_max": service.new_characters_max.unwrap_or(NEW_CHARACTERS_MAX),
        "beyond": service.beyond.unwrap_or(Unreadable::Refuse),
    });
    let said: Vec<Vec<Found>> = match line.post(presidio::PATH, &question).await {
        Err(Failure::Status(413)) => return Ok(vec![Verdict::InPart(Box::new(Verdict::Clean)); texts.len()]),
        said => said?,
    };
    let verdict = |(at, mut found): (usize, Vec<Found>)| {
        let all = found.len();
        found.retain(|one| one.entity_type != NOT_READ);
        let is_whole = found.len() == all;
        let verdict = presidio::verdict(service, texts.get(at), found)?;
        Ok(if is_whole { verdict } else { Verdict::InPart(Box::new(verdict)) })
    };
    said.into_iter().enumerate().map(verdict).collect()
}
