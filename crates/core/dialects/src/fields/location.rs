//! Tracks the location of a value in a request. The path is formatted only when it has to be reported.

use crate::json::Ends;
use std::borrow::Cow;
use std::cell::RefCell;
use std::fmt;
use std::rc::Rc;

/// The state shared by all locations in one request.
#[derive(Debug, Default)]
pub(super) struct Whole {
    /// The paths of the fields that were not consumed.
    pub(super) left_out: RefCell<Vec<String>>,
    pub(super) ends: Ends,
}

/// The last segment of the path to a value.
#[derive(Clone, Debug)]
pub(super) enum Step<'a> {
    Member(Cow<'a, str>),
    Element(usize),
}

/// The location of a value, displayed as a path. The path of the request itself is empty.
#[derive(Clone, Debug)]
pub(super) struct Place<'a> {
    outer: Option<Rc<Self>>,
    step: Step<'a>,
    pub(super) depth: usize,
    pub(super) whole: Rc<Whole>,
}

impl<'a> Place<'a> {
    /// Creates the location of a standalone value with the given path.
    pub(super) fn top(path: String, ends: Ends) -> Self {
        let whole = Rc::new(Whole { ends, ..Whole::default() });
        Self { outer: None, step: Step::Member(path.into()), depth: 0, whole }
    }

    /// Returns the location of a value nested in this value.
    pub(super) fn inner(self: &Rc<Self>, step: Step<'a>) -> Self {
        Self { outer: Some(self.clone()), step, depth: self.depth + 1, whole: self.whole.clone() }
    }
}

impl fmt::Display for Place<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let is_empty =
            |place: &Self| place.outer.is_none() && matches!(&place.step, Step::Member(name) if name.is_empty());
        match (self.outer.as_deref().filter(|outer| !is_empty(outer)), &self.step) {
            (None, Step::Member(name)) => f.write_str(name),
            (None, Step::Element(index)) => write!(f, "[{index}]"),
            (Some(outer), Step::Member(name)) => write!(f, "{outer}.{name}"),
            (Some(outer), Step::Element(index)) => write!(f, "{outer}[{index}]"),
        }
    }
}
