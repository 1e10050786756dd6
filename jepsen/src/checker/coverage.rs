//! The coverage checker, which verifies that every requested nemesis took effect at least once.
//!
//! A fault that never took effect proves nothing. The checker also reports violations that a nemesis detected itself,
//! such as a member that serves from an empty disk.

use super::{Checker, Finding, Verdict};
use crate::history::{Fault, RunHistory};
use std::collections::BTreeMap;

pub(super) const CHECKER: Checker =
    Checker { name: "coverage", claim: "every requested nemesis took effect and was repaired", check };

fn check(history: &RunHistory) -> Vec<Finding> {
    let mut findings: Vec<Finding> = history
        .header
        .skipped
        .iter()
        .map(|(name, reason)| Finding::new(format!("coverage {name}"), Verdict::Skipped, format!("skipped: {reason}")))
        .collect();
    let mut injections: BTreeMap<&str, (u64, u64)> = BTreeMap::new();
    for name in &history.header.asked {
        injections.insert(name, (0, 0));
    }
    for fault in &history.faults {
        let counts = injections.entry(fault.nemesis.as_str()).or_default();
        counts.0 += 1;
        counts.1 += u64::from(fault.took_effect_us.is_some());
    }
    for (name, (attempts, effective)) in injections {
        let mut summary = format!("took effect in {effective} of {attempts} attempts");
        let violations: Vec<&str> =
            faults_by_name(history, name).filter_map(|fault| fault.violation.as_deref()).collect();
        if !violations.is_empty() {
            findings.push(Finding::new(
                format!("coverage {name}"),
                Verdict::Invalid,
                format!("{summary}; {}", violations.join("; ")),
            ));
            continue;
        }
        let verdict = if effective > 0 { Verdict::Valid } else { Verdict::Unknown };
        let failed = faults_by_name(history, name).filter(|fault| fault.took_effect_us.is_none());
        if let Some(note) = failed.filter_map(|fault| fault.notes.last()).next() {
            summary = format!("{summary}; failed attempt: {note}");
        }
        findings.push(Finding::new(format!("coverage {name}"), verdict, summary));
    }
    findings
}

fn faults_by_name<'a>(history: &'a RunHistory, name: &'a str) -> impl Iterator<Item = &'a Fault> {
    history.faults.iter().filter(move |fault| fault.nemesis == name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::Header;

    #[test]
    fn a_fault_that_never_took_effect_is_not_a_pass_and_unsupported_ones_are_skipped() {
        let fault = |nemesis: &str, struck_us| Fault {
            nemesis: nemesis.into(),
            nodes: Vec::new(),
            from_us: 1,
            took_effect_us: struck_us,
            to_us: Some(2),
            notes: Vec::new(),
            violation: None,
        };
        let header = Header {
            asked: vec!["kill".into(), "pause".into(), "term".into()],
            skipped: vec![("power".into(), "no compiler".into())],
            ..Header::default()
        };
        let broken = Fault { violation: Some("it served".into()), ..fault("disk", Some(1)) };
        let faults = vec![broken, fault("kill", Some(1)), fault("kill", None), fault("pause", None)];
        let findings = check(&RunHistory { header, faults, ..RunHistory::default() });
        let verdicts: Vec<_> = findings.iter().map(|finding| (finding.checker.as_str(), finding.verdict)).collect();
        assert_eq!(
            verdicts,
            [
                ("coverage power", Verdict::Skipped),
                ("coverage disk", Verdict::Invalid),
                ("coverage kill", Verdict::Valid),
                ("coverage pause", Verdict::Unknown),
                ("coverage term", Verdict::Unknown),
            ]
        );
    }
}
