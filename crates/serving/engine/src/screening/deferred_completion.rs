//! Ends a call when filters outside have looked at the last of its answer, so that what they find is in its row. The upstream has ended
//! by then.

use super::findings::Findings;
use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};

/// Ends a call; takes what filters outside found in its answer.
type End = Box<dyn FnOnce(Findings) + Send>;

/// The end of a call, between the one who relays its answer and the filters behind. Clones share it.
#[derive(Clone, Default)]
pub struct LateEnd(Arc<Mutex<Option<End>>>);

impl fmt::Debug for LateEnd {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("LateEnd(..)")
    }
}

impl LateEnd {
    /// The upstream has ended, and what was relayed last is on its way to the filters.
    pub fn is_due(&self, end: impl FnOnce(Findings) + Send + 'static) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(Box::new(end));
    }

    /// Ends the call, if it is due.
    pub(super) fn end(&self, found: &mut Findings) {
        let end = self.0.lock().unwrap_or_else(PoisonError::into_inner).take();
        if let Some(end) = end {
            end(std::mem::take(found));
        }
    }
}
