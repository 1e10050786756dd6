//! The finding that a node sheds load.

use super::{Found, found, name};
use engine::App;

/// Reports the requests that this node has shed, if it shed any in the last minute.
pub(super) fn of_overload(app: &App) -> Option<Found> {
    let shed = app.overload.recently_shed()?;
    let node = name(app);
    let seconds = shed.since.as_secs().max(1);
    let what =
        format!("{node} is short of CPU and rejected {} requests with 503 in the last {seconds} s", shed.requests);
    let affected = match shed.top_key {
        (Some(key), count) => {
            format!("the lowest priorities and the busiest keys; {count} requests were from key {key}")
        }
        (None, count) => format!("the lowest priorities and the busiest keys; {count} requests had no valid key"),
    };
    let next = "stop the client if it is in a retry loop; otherwise give the node more CPU or add nodes";
    Some(found("overloaded", &node, false, [what, affected, next.to_owned()]))
}
