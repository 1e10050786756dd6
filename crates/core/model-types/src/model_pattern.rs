//! Model names with a wildcard.

/// A model name in which one `*` can stand for any text, including none. No other character is special.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ModelPattern<'a> {
    head: &'a str,
    /// The text after the `*`, or `None` if the name has no wildcard.
    tail: Option<&'a str>,
}

impl<'a> ModelPattern<'a> {
    /// Parses a name or a pattern.
    pub fn new(pattern: &'a str) -> Self {
        let (head, tail) = pattern.split_once('*').map_or((pattern, None), |(head, tail)| (head, Some(tail)));
        Self { head, tail }
    }

    /// Returns whether `name` equals this name or matches this pattern.
    pub fn matches(self, name: &str) -> bool {
        if self.tail.is_some() { self.capture(name).is_some() } else { self.head == name }
    }

    /// Returns the part of `name` that the `*` stands for. Returns `None` if there is no `*` or `name` does not match.
    pub fn capture(self, name: &str) -> Option<&str> {
        name.strip_prefix(self.head)?.strip_suffix(self.tail?)
    }

    /// Returns the name with `part` in place of the `*`, if there is one.
    pub fn fill(self, part: &str) -> String {
        self.tail.map_or_else(|| self.head.to_owned(), |tail| [self.head, part, tail].concat())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_star_stands_for_any_text_and_nothing_else_is_special() {
        for (pattern, name, matches, part) in [
            ("gpt-4", "gpt-4", true, None),
            ("gpt-4", "gpt-4o", false, None),
            ("gpt-?", "gpt-4", false, None),
            ("claude-*", "claude-", true, Some("")),
            ("*-mini", "gpt-4o-mini", true, Some("gpt-4o")),
            ("a*a", "aba", true, Some("b")),
            ("a*a", "a", false, None),
        ] {
            let parsed = ModelPattern::new(pattern);
            assert_eq!((parsed.matches(name), parsed.capture(name)), (matches, part), "{pattern} {name}");
            assert!(!matches || parsed.fill(part.unwrap_or("unused")) == name, "{pattern} {name}");
        }
    }
}
