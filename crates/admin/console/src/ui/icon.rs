//! Renders Lucide icons as inline SVG.

use maud::{Markup, PreEscaped, html};

/// An icon from `icondata_lu`, e.g. `icondata_lu::LuKeyRound`.
pub(crate) type Icon = &'static icondata_core::IconData;

/// Renders an icon in the current text color. Screen readers skip it, so put text next to it.
pub(crate) fn icon(icon: Icon) -> Markup {
    html! { svg.icon viewBox=[icon.view_box] aria-hidden="true" { (PreEscaped(icon.data)) } }
}
