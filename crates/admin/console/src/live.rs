//! A page as it goes on: one look for each time that the browser asks, which it does as often as the page says. Nothing stays open, so that a node
//! that stops waits for nobody who watches.

use crate::frame::Page;
use crate::view::View;
use axum::response::sse::{Event, Sse};
use futures_util::Stream;
use futures_util::stream::once;
use std::convert::Infallible;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

/// The live part, unless it is what the browser saw last.
pub(crate) fn event(
    view: &View,
    page: &Page,
    last_seen: &[u8],
) -> Sse<impl Stream<Item = Result<Event, Infallible>> + use<>> {
    let now = page.live(view).into_string();
    let mut hasher = DefaultHasher::new();
    now.hash(&mut hasher);
    let id = format!("{:x}", hasher.finish());
    let event = Event::default().retry(Duration::from_secs(page.every_s));
    let event = if id.as_bytes() == last_seen {
        event.comment("as it was")
    } else {
        // JSON, since a line of an event has no line breaks.
        event.id(id).data(serde_json::json!(now).to_string())
    };
    Sse::new(once(async { Ok(event) }))
}
