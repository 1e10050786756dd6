//! Suggests the known name that is closest to a mistyped name.

/// Returns the name in `known` that is closest to `name`, or `None` if no name is close enough.
pub fn nearest<'a>(name: &str, known: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let letters = |text: &str| {
        let mut letters: Vec<char> = text.chars().map(|letter| letter.to_ascii_lowercase()).collect();
        letters.sort_unstable();
        letters
    };
    let distance = |known: &str| strsim::levenshtein(&name.to_ascii_lowercase(), &known.to_ascii_lowercase());
    // On a tie, prefer the name with the same letters, because transpositions are the most common typo.
    let nearest = known.map(|known| (distance(known), letters(name) != letters(known), known)).min();
    let nearest = nearest.map(|(distance, _, known)| (distance, known));
    nearest.filter(|(distance, known)| *distance <= known.len().max(name.len()).div_ceil(2)).map(|(_, known)| known)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_typo_suggests_the_intended_key() {
        let keys = ["policy", "priority_levels", "queue_depth"];
        assert_eq!(nearest("polcy", keys.into_iter()), Some("policy"));
        assert_eq!(nearest("queue_depht", keys.into_iter()), Some("queue_depth"));
        assert_eq!(nearest("max_rsp", ["max_rpm", "max_rps"].into_iter()), Some("max_rps"));
        assert_eq!(nearest("POLICY", keys.into_iter()), Some("policy"));
        assert_eq!(nearest("zzzzzzzz", keys.into_iter()), None);
    }
}
