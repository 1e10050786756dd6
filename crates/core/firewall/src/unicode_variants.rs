//! Numbers as people and programs write them: Word, pages of banks and French typography put other spaces and dashes between digits, Japanese
//! forms have wide digits. A pattern says the plain ones, and finds them all.

use regex_syntax::hir::{Class, ClassUnicode, ClassUnicodeRange, Hir, HirKind};
use std::borrow::Cow;

/// What stands for a space: no-break, figure, punctuation, thin, hair, narrow, ideographic; and a tab.
const SPACES: [char; 8] = ['\u{a0}', '\u{2007}', '\u{2008}', '\u{2009}', '\u{200a}', '\u{202f}', '\u{3000}', '\t'];
/// What stands for a dash: hyphen, no-break hyphen, figure dash, en and em dash, minus, wide.
const DASHES: [char; 7] = ['\u{2010}', '\u{2011}', '\u{2012}', '\u{2013}', '\u{2014}', '\u{2212}', '\u{ff0d}'];
/// From a digit to its wide form.
const WIDE: u32 = 0xfee0;

/// A plain sign takes one byte, and any other up to three.
pub(crate) const BYTES: usize = 3;

/// The plain sign that another one stands for.
fn plain_sign(sign: char) -> char {
    match sign {
        _ if SPACES.contains(&sign) => ' ',
        _ if DASHES.contains(&sign) => '-',
        '\u{ff10}'..='\u{ff19}' => char::from_u32(u32::from(sign) - WIDE).unwrap_or(sign),
        other => other,
    }
}

/// A match in plain signs, as checks of digits read it.
pub(crate) fn plain(text: &str) -> Cow<'_, str> {
    if text.is_ascii() && !text.contains('\t') { text.into() } else { text.chars().map(plain_sign).collect() }
}

/// A pattern that finds what a plain one does in every spelling.
pub(crate) fn in_all(hir: &Hir) -> Hir {
    match hir.kind() {
        HirKind::Class(Class::Unicode(class)) => Hir::class(Class::Unicode(with_others(class))),
        HirKind::Literal(literal) => match std::str::from_utf8(&literal.0) {
            Ok(text) => Hir::concat(text.chars().map(sign).collect()),
            Err(_) => hir.clone(),
        },
        HirKind::Repetition(repetition) => {
            let mut repetition = repetition.clone();
            repetition.sub = Box::new(in_all(&repetition.sub));
            Hir::repetition(repetition)
        }
        HirKind::Capture(capture) => in_all(&capture.sub),
        HirKind::Concat(parts) => Hir::concat(parts.iter().map(in_all).collect()),
        HirKind::Alternation(parts) => Hir::alternation(parts.iter().map(in_all).collect()),
        HirKind::Empty | HirKind::Look(_) | HirKind::Class(Class::Bytes(_)) => hir.clone(),
    }
}

fn sign(sign: char) -> Hir {
    let class = ClassUnicode::new([ClassUnicodeRange::new(sign, sign)]);
    Hir::class(Class::Unicode(with_others(&class)))
}

fn with_others(class: &ClassUnicode) -> ClassUnicode {
    let has = |sign: char| class.iter().any(|range| (range.start()..=range.end()).contains(&sign));
    let mut all = class.clone();
    let others = SPACES.iter().filter(|_| has(' ')).chain(DASHES.iter().filter(|_| has('-')));
    others.for_each(|&other| all.push(ClassUnicodeRange::new(other, other)));
    for digit in ('0'..='9').filter(|&digit| has(digit)) {
        let wide = char::from_u32(u32::from(digit) + WIDE).unwrap_or(digit);
        all.push(ClassUnicodeRange::new(wide, wide));
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_spelling_reads_as_the_plain_one() {
        let written = "4111\u{a0}1111\u{202f}1111\u{2011}1111 \u{ff14}\u{ff12}\t7";
        assert_eq!(plain(written), "4111 1111 1111-1111 42 7");
        assert!(matches!(plain("4111 1111"), Cow::Borrowed(_)));
    }
}
