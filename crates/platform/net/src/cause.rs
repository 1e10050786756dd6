//! Why a call failed, in words that may be shown.

use std::error::Error;

/// The innermost words of an error. Those around them repeat the address, which may hold a secret.
pub fn root_cause(error: &(dyn Error + 'static)) -> String {
    let causes = std::iter::successors(error.source(), |&cause| cause.source());
    causes.last().map_or_else(|| "no answer".to_owned(), ToString::to_string)
}
