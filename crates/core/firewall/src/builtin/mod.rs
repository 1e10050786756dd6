//! The built-in rules.
//!
//! A rule that is sure of what it finds asks for no word before it. Where many other numbers look the same, it asks for one. What is written
//! in two ways of which one is sure has two rules, as `phone` and `phone_digits`. What makers reserve for examples is found like the real
//! thing, so that people can try a rule out.

mod checksum;
mod contact;
mod europe;
mod injection;
mod payment;
mod phone;
#[cfg(test)]
mod precision;
mod secret;
mod world;

pub(crate) use contact::SAYS_WHO_ASKS;

/// What a built-in rule is.
#[derive(Clone, Copy, Debug)]
pub struct BuiltIn {
    /// Its name, as `email`.
    pub name: &'static str,
    /// What people call it.
    pub title: &'static str,
    /// What it is about.
    pub class: Class,
    /// The pattern of candidates, without Unicode's classes and look-around: a match may begin and end only where no letter or digit goes on.
    pub pattern: &'static str,
    /// A match has at most so many bytes.
    pub longest: usize,
    /// Holds a candidate against its checksum, where it has one.
    pub check: fn(&str) -> bool,
    /// Only candidates count that have one of these words shortly before them; none: all.
    pub near: &'static [&'static str],
}

impl BuiltIn {
    /// Whether it finds numbers, which people write with many kinds of spaces, dashes and digits.
    pub(crate) fn is_number(&self) -> bool {
        self.class == Class::Identity || self.name.starts_with("phone")
    }
}

/// What a rule is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Class {
    /// Says who somebody is, or how to reach them.
    Personal,
    /// A card, or an id of a state; given back to tools only where they are trusted.
    Identity,
    /// A key or a password; as above.
    Secret,
    /// Tries to have a model do what its operator did not ask for.
    Attack,
}

/// All of them.
static ALL: &[BuiltIn] = &[
    contact::EMAIL,
    contact::END_USER,
    phone::PHONE,
    phone::PHONE_DIGITS,
    contact::IP_ADDRESS,
    payment::CARD,
    payment::IBAN,
    secret::API_KEY,
    secret::API_KEY_NAMED,
    secret::PRIVATE_KEY,
    injection::PROMPT_INJECTION,
    world::SSN,
    world::SSN_DIGITS,
    world::AU_TFN,
    world::BR_CPF,
    world::CA_SIN,
    world::CN_RESIDENT_ID,
    world::IN_AADHAAR,
    world::KR_RRN,
    world::SG_NRIC,
    europe::CH_AHV,
    europe::DE_TAX_ID,
    europe::ES_DNI,
    europe::FR_NIR,
    europe::IT_CODICE_FISCALE,
    europe::NL_BSN,
    europe::PL_PESEL,
    europe::SE_PERSONNUMMER,
    europe::UK_NHS,
    europe::UK_NINO,
];

/// The built-in rule of a name.
pub fn find(name: &str) -> Option<&'static BuiltIn> {
    ALL.iter().find(|known| known.name == name)
}

/// The names of all.
pub fn names() -> impl Iterator<Item = &'static str> {
    ALL.iter().map(|known| known.name)
}

/// All of them.
pub fn all() -> &'static [BuiltIn] {
    ALL
}
