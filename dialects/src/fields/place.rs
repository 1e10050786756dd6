//! Where a value stands in a request. Its path is written only when somebody is to be told.

use crate::json::Ends;
use std::borrow::Cow;
use std::cell::RefCell;
use std::fmt;
use std::rc::Rc;

/// What all places of one request share.
#[derive(Debug, Default)]
pub(super) struct Whole {
    /// Paths of members that nobody took.
    pub(super) left_out: RefCell<Vec<String>>,
    pub(super) ends: Ends,
}

/// The last step to a value.
#[derive(Clone, Debug)]
pub(super) enum Step<'a> {
    Member(Cow<'a, str>),
    Element(usize),
}

/// Shown as a path; that of a request itself is empty.
#[derive(Clone, Debug)]
pub(super) struct Place<'a> {
    outer: Option<Rc<Self>>,
    step: Step<'a>,
    pub(super) depth: usize,
    pub(super) whole: Rc<Whole>,
}

impl<'a> Place<'a> {
    /// Of a value that is read by itself, and has this path.
    pub(super) fn top(path: String, ends: Ends) -> Self {
        let whole = Rc::new(Whole { ends, ..Whole::default() });
        Self { outer: None, step: Step::Member(path.into()), depth: 0, whole }
    }

    /// Of a value within this one.
    pub(super) fn inner(self: &Rc<Self>, step: Step<'a>) -> Self {
        Self { outer: Some(self.clone()), step, depth: self.depth + 1, whole: self.whole.clone() }
    }
}

impl fmt::Display for Place<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let outer = self.outer.as_ref().map(ToString::to_string).unwrap_or_default();
        match &self.step {
            Step::Member(name) if outer.is_empty() => f.write_str(name),
            Step::Member(name) => write!(f, "{outer}.{name}"),
            Step::Element(index) => write!(f, "{outer}[{index}]"),
        }
    }
}
