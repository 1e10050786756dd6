//! Writes metric families directly in the Prometheus text format.
//!
//! A catalog with thousands of models has tens of thousands of series. A registry would spend a second of CPU time per
//! scrape to sort, copy and format them.

use std::fmt::Display;
use std::io::Write;

/// A writer for one metric family in the Prometheus text format. A family without any series is omitted from the
/// output, as a Prometheus registry would omit it.
pub(crate) struct Family<'a> {
    out: &'a mut Vec<u8>,
    name: &'static str,
    help: &'static str,
    kind: &'static str,
    is_header_written: bool,
}

impl<'a> Family<'a> {
    pub(crate) fn gauge(out: &'a mut Vec<u8>, name: &'static str, help: &'static str) -> Self {
        Self { out, name, help, kind: "gauge", is_header_written: false }
    }

    pub(crate) fn counter(out: &'a mut Vec<u8>, name: &'static str, help: &'static str) -> Self {
        Self { out, name, help, kind: "counter", is_header_written: false }
    }

    pub(crate) fn histogram(out: &'a mut Vec<u8>, name: &'static str, help: &'static str) -> Self {
        Self { out, name, help, kind: "histogram", is_header_written: false }
    }

    /// Writes one sample line with the given labels and value.
    pub(crate) fn write_series(&mut self, labels: &[(&str, &str)], value: impl Display) {
        self.write_part("", labels, value);
    }

    /// Writes one sample line whose name has a suffix, such as the `_bucket` of a histogram.
    pub(crate) fn write_part(&mut self, suffix: &str, labels: &[(&str, &str)], value: impl Display) {
        let Self { name, help, kind, .. } = *self;
        if !std::mem::replace(&mut self.is_header_written, true) {
            self.append(format_args!("# HELP {name} {help}\n# TYPE {name} {kind}\n"));
        }
        self.out.extend_from_slice(name.as_bytes());
        self.out.extend_from_slice(suffix.as_bytes());
        let mut before = b'{';
        for (label, text) in labels {
            self.out.push(std::mem::replace(&mut before, b','));
            self.out.extend_from_slice(label.as_bytes());
            self.out.extend_from_slice(b"=\"");
            escape(self.out, text);
            self.out.push(b'"');
        }
        self.append(format_args!("}} {value}\n"));
    }

    fn append(&mut self, text: std::fmt::Arguments<'_>) {
        self.out.write_fmt(text).expect("memory takes it");
    }
}

/// Writes a label value, escaped for the Prometheus text format.
fn escape(out: &mut Vec<u8>, text: &str) {
    let is_plain = |byte: &u8| !matches!(byte, b'\\' | b'"' | b'\n');
    if text.as_bytes().iter().all(is_plain) {
        return out.extend_from_slice(text.as_bytes());
    }
    for &byte in text.as_bytes() {
        match byte {
            b'\n' => out.extend_from_slice(b"\\n"),
            b'\\' | b'"' => out.extend_from_slice(&[b'\\', byte]),
            byte => out.push(byte),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use prometheus::{Encoder, GaugeVec, Opts, Registry, TextEncoder};

    #[test]
    fn a_family_is_formatted_like_a_registry_family() {
        let series = [("tokens", "a\"b\\c\nd", 0.65), ("tokens", "plain", 1.0)];
        let registry = Registry::new();
        let gauges = GaugeVec::new(Opts::new("name", "what it is"), &["dimension", "model"]).unwrap();
        registry.register(Box::new(gauges.clone())).unwrap();
        let mut ours = Vec::new();
        let mut family = Family::gauge(&mut ours, "name", "what it is");
        for (dimension, model, value) in series {
            gauges.with_label_values(&[dimension, model]).set(value);
            family.write_series(&[("dimension", dimension), ("model", model)], value);
        }
        let mut theirs = Vec::new();
        TextEncoder::new().encode(&registry.gather(), &mut theirs).unwrap();
        assert_eq!(String::from_utf8(ours).unwrap(), String::from_utf8(theirs).unwrap());
    }
}
