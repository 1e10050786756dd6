//! Parts a text into passages, which the model reads one by one. Where one ends depends on its own lines alone, so that an edit leaves the others
//! as they were read.

use std::ops::Range;

/// Units: bytes.
const PASSAGE_MAX: usize = 400;
/// A line so long that ends within a sentence was wrapped.
const WRAPPED_MIN: usize = 50;

/// Lines, those of a wrapped sentence together, and long ones in sentences; without the numbers and signs that they begin with.
pub(crate) fn passages(text: &str) -> Vec<Range<usize>> {
    let (mut all, mut begin, mut end) = (Vec::new(), 0, 0);
    for line in text.split_inclusive('\n') {
        end += line.len();
        let line = line.trim_end();
        let is_wrapped = line.len() >= WRAPPED_MIN
            && line.ends_with(char::is_alphabetic)
            && line.matches(' ').count() >= 7
            && text[end..].starts_with(char::is_alphabetic);
        if !is_wrapped {
            part(text, begin..end, &mut all);
            begin = end;
        }
    }
    all
}

fn part(text: &str, mut rest: Range<usize>, all: &mut Vec<Range<usize>>) {
    while let Some(first) = text[rest.clone()].find(char::is_alphabetic) {
        let begin = rest.start + first;
        let line = text[begin..rest.end].trim_end();
        let most = &line[..line.floor_char_boundary(PASSAGE_MAX)];
        let length = if most.len() == line.len() { line.len() } else { cut(most) };
        all.push(begin..begin + length);
        rest.start = begin + length;
    }
}

/// Behind the last sentence, or else where no name is torn.
fn cut(text: &str) -> usize {
    // A point behind a capital or a short word is that of an initial or a title.
    let ends_sentence = |at: &usize| text[..*at].chars().rev().take(4).all(char::is_lowercase);
    let sentence = text.rmatch_indices(". ").map(|(at, _)| at).find(ends_sentence).map(|at| at + 1);
    let other = || text.rmatch_indices(['。', '\n', ';', ',']).next().map(|(at, sign)| at + sign.len());
    let is_before_small_word = |at: &usize| text[at + 1..].starts_with(char::is_lowercase);
    let space = || text.rmatch_indices(' ').map(|(at, _)| at).find(is_before_small_word).or_else(|| text.rfind(' '));
    sentence.or_else(other).or_else(space).unwrap_or(text.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parts(text: &str) -> Vec<&str> {
        passages(text).into_iter().map(|at| &text[at]).collect()
    }

    #[test]
    fn lines_stand_alone_unless_they_are_wrapped() {
        let wrapped = "We write to you today about the account that was opened by Maria\nOkafor in May.";
        assert_eq!(parts(&format!("  12\tTo: Ann\r\n\n---\n{wrapped}\nBye")), ["To: Ann", wrapped, "Bye"]);
    }

    #[test]
    fn no_letter_of_a_long_line_is_left_out() {
        for piece in ["Dr. Ann Lee wrote again. ", "Ann Lee ", "東京", "x", "a,"] {
            let text = piece.repeat(700);
            let parts = parts(&text);
            assert!(parts.iter().all(|part| part.len() <= PASSAGE_MAX));
            let letters = |text: &str| text.chars().filter(|letter| letter.is_alphabetic()).count();
            assert_eq!(letters(&parts.concat()), letters(&text));
        }
        assert!(parts(&"Dr. Ann Lee wrote again. ".repeat(50)).iter().all(|part| part.ends_with("again.")));
    }
}
