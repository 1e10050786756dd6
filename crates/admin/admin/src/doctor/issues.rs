//! Converts a `Finding`, the internal form of a problem that `gateway doctor` reports, to an `Issue`, its admin API form.

use admin_api::diagnostics::doctor::Issue;
use engine::observability::active_findings::Finding;

/// Converts an internal `doctor` finding to an `Issue`, its admin API representation.
pub(crate) fn from_finding(finding: Finding) -> Issue {
    let Finding { kind, severity, since, what, hits, next, about, is_hearsay, of: _ } = finding;
    Issue { kind, severity, since, what, hits, next, about, is_hearsay }
}
