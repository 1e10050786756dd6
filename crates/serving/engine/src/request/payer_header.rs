//! Reads the headers that identify the end user or the team of a request.

use crate::error::Error;
use http::HeaderMap;
use std::borrow::Cow;

/// Returns the name in `header`, or `None` if the header is missing.
///
/// # Errors
/// Returns [`Error::Invalid`] if the header has different values, because a proxy that adds the header can leave the
/// client's own value in front of it.
pub fn payer_name<'a>(headers: &'a HeaderMap, header: &str) -> Result<Option<Cow<'a, str>>, Error> {
    let mut values = headers.get_all(header).into_iter();
    let Some(first) = values.next() else { return Ok(None) };
    if values.any(|other| other != first) {
        let message = format!("The {header} header has several different values. Send it only once.");
        return Err(Error::Invalid { message, param: Some(header.to_owned().into()) });
    }
    Ok(Some(base::header::text(first.as_bytes())))
}
