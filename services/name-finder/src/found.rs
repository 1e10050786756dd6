//! What is found in a text, and how findings of the model and of forms become one list.

use std::collections::HashSet;
use std::ops::Range;

/// What something is. Of two that overlap, the later one here names both.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    Location,
    Person,
    DocumentNumber,
    BirthDate,
    Address,
}

impl Kind {
    pub(crate) const ALL: [Self; 5] =
        [Self::Person, Self::Location, Self::Address, Self::BirthDate, Self::DocumentNumber];

    /// Its name in answers, and so in stand-ins.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Location => "LOCATION",
            Self::Person => "PERSON",
            Self::DocumentNumber => "DOCUMENT_NUMBER",
            Self::BirthDate => "BIRTH_DATE",
            Self::Address => "ADDRESS",
        }
    }

    /// What a model's label is about, as `B-PER`; none for `O`, and for companies and the like.
    pub(crate) fn of_label(label: &str) -> Option<Self> {
        let name = label.split_once('-').map_or(label, |(_, name)| name);
        match &*name.to_uppercase().replace('_', "") {
            "PER" | "PERSON" | "NAME" | "GIVENNAME" | "SURNAME" | "FIRSTNAME" | "LASTNAME" => Some(Self::Person),
            "LOC" | "LOCATION" | "GPE" | "CITY" => Some(Self::Location),
            "ADDRESS" | "STREET" | "STREETADDRESS" | "BUILDINGNUM" | "ZIPCODE" => Some(Self::Address),
            "DOB" | "DATEOFBIRTH" => Some(Self::BirthDate),
            "PASSPORT" | "PASSPORTNUM" | "IDCARDNUM" | "DRIVERLICENSENUM" => Some(Self::DocumentNumber),
            _ => None,
        }
    }
}

/// A place in a text.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Found {
    pub(crate) kind: Kind,
    /// Units: bytes.
    pub(crate) at: Range<usize>,
    /// From 0 to 1.
    pub(crate) score: f32,
}

/// A name is looked for in the rest of its text from this score on.
const SURE: f32 = 0.85;

/// Findings in the order of the text, none within another. A name that is sure in one place is found in all: models miss it where it stands alone.
pub(crate) fn joined(text: &str, mut found: Vec<Found>) -> Vec<Found> {
    let sure = found.iter().filter(|one| one.kind == Kind::Person && one.score >= SURE);
    let is_name = |word: &&str| word.chars().count() >= 4 && word.starts_with(char::is_uppercase);
    let names: HashSet<&str> =
        sure.flat_map(|one| words(&text[one.at.clone()])).map(|(_, word)| word).filter(is_name).collect();
    if !names.is_empty() {
        let again = words(text).filter(|(_, word)| names.contains(word));
        found.extend(again.map(|(at, word)| Found { kind: Kind::Person, at: at..at + word.len(), score: SURE }));
    }
    found.sort_by_key(|one| one.at.start);
    let mut all: Vec<Found> = Vec::new();
    for one in found {
        match all.last_mut() {
            Some(last)
                if one.at.start < last.at.end || last.kind == one.kind && text[last.at.end..one.at.start] == *" " =>
            {
                last.at.end = last.at.end.max(one.at.end);
                (last.kind, last.score) = (last.kind.max(one.kind), last.score.max(one.score));
            }
            _ => all.push(one),
        }
    }
    all
}

/// Words with where they begin; what programs write with `_` is one.
fn words(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let words = text.split(|letter: char| !letter.is_alphanumeric() && letter != '_').filter(|word| !word.is_empty());
    words.map(move |word| (word.as_ptr().addr() - text.as_ptr().addr(), word))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sure_name_is_found_again_and_an_address_takes_in_its_town() {
        let text = "Maria Okafor, 4 Mill Road, Leeds. Okafor signed; Okafor_id and Mariana did not.";
        let one = |kind, at, score| Found { kind, at, score };
        let found =
            vec![one(Kind::Location, 27..32, 0.9), one(Kind::Person, 0..12, 0.99), one(Kind::Address, 14..32, 0.9)];
        let shown: Vec<_> = joined(text, found).into_iter().map(|one| (one.kind, &text[one.at])).collect();
        assert_eq!(
            shown,
            [(Kind::Person, "Maria Okafor"), (Kind::Address, "4 Mill Road, Leeds"), (Kind::Person, "Okafor")]
        );
        assert_eq!(joined(text, vec![one(Kind::Person, 0..12, 0.6)]).len(), 1);
    }
}
