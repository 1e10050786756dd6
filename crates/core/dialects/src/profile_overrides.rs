//! What a target takes of requests as its operator configured it, where `models.toml` cannot know or is wrong.

use crate::Wire;
use crate::models::{self, Profile};

/// Profiles of one target, by the form in which it is asked.
#[derive(Clone, Debug, Default)]
pub struct Own(Vec<(Wire, Profile)>);

impl Own {
    /// Reads lines like those of the table, as `forced_tools = false`, which change what holds for the model otherwise; `of = "openai"` or
    /// `of = "compatible"` says whose models these are. What is made of them lives as long as the process.
    ///
    /// # Errors
    /// Says what is wrong with a line.
    pub fn new(takes: &[String], host: Option<&str>, model: &str) -> Result<Self, String> {
        if takes.is_empty() {
            return Ok(Self::default());
        }
        let mut lines: toml::Table = toml::from_str(&takes.join("\n")).map_err(|error| error.message().to_owned())?;
        let host = match lines.remove("of").as_ref().map(toml::Value::as_str) {
            None => host,
            Some(Some("openai")) => Some(models::OPENAI),
            Some(Some("compatible")) => None,
            Some(_) => return Err("of: must be `openai` or `compatible`".to_owned()),
        };
        let own = Wire::OF_ANSWERS.map(|wire| {
            let profile = Profile::of(wire, host, model).changed(&lines)?;
            Ok((wire, profile))
        });
        own.into_iter().collect::<Result<_, String>>().map(Self)
    }

    /// What holds in this form; nothing where the operator said nothing.
    pub fn of(&self, wire: Wire) -> Option<Profile> {
        self.0.iter().find(|(own, _)| *own == wire).map(|(_, profile)| *profile)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn own(takes: &[&str]) -> Result<Own, String> {
        Own::new(&takes.iter().map(|&line| line.to_owned()).collect::<Vec<_>>(), Some("gpt.example"), "gpt-6-sol")
    }

    #[test]
    fn lines_change_what_holds_otherwise() {
        let none = own(&[]).unwrap();
        assert!(none.of(Wire::Chat).is_none());
        let changed = own(&["of = 'openai'", "forced_tools = false", "context = 9000", "tool_name_max = 40"]).unwrap();
        let profile = changed.of(Wire::Chat).unwrap();
        assert!(profile.vendor.developer && profile.wants_responses() && !profile.model.forced_tools);
        assert_eq!((profile.vendor.tool_name_max, profile.limits().0), (40, Some(9_000)));
        let plain = own(&["forced_tools = false"]).unwrap().of(Wire::Chat).unwrap();
        assert!(!plain.vendor.developer && !plain.wants_responses());
    }

    #[test]
    fn a_line_that_says_nothing_is_refused_by_its_name() {
        for (line, expected) in [
            ("forced_tool = false", "unknown field `forced_tool`"),
            ("forced_tools = 'no'", "forced_tools"),
            ("of = 'me'", "must be `openai` or `compatible`"),
            ("forced_tools", ""),
        ] {
            let error = own(&[line]).unwrap_err();
            assert!(error.contains(expected), "{line}: {error}");
        }
    }
}
