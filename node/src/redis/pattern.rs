//! Glob patterns, as in KEYS and SCAN: `*`, `?`, `[a-z]`, `[^a]`, and `\\` to escape a character.

/// True if the whole text matches the pattern. The time is bounded by the product of their lengths.
pub(super) fn matches(pattern: &[u8], text: &[u8]) -> bool {
    let mut at = 0;
    let mut text_at = 0;
    // The backtracking point: just after the last `*`, which then consumes one more character.
    let mut last_star: Option<(usize, usize)> = None;
    while text_at < text.len() {
        if pattern.get(at) == Some(&b'*') {
            at += 1;
            last_star = Some((at, text_at));
            continue;
        }
        if let Some(length) = match_one(&pattern[at..], text[text_at]) {
            at += length;
            text_at += 1;
            continue;
        }
        let Some((after_star, began)) = last_star else { return false };
        last_star = Some((after_star, began + 1));
        (at, text_at) = (after_star, began + 1);
    }
    pattern[at..].iter().all(|byte| *byte == b'*')
}

/// The length of the pattern's literal prefix.
pub(super) fn literal_length(pattern: &[u8]) -> usize {
    pattern.iter().take_while(|byte| !b"*?[\\".contains(byte)).count()
}

/// The length of the pattern's first element, if it matches this character.
fn match_one(pattern: &[u8], byte: u8) -> Option<usize> {
    match pattern {
        [] => None,
        [b'?', ..] => Some(1),
        [b'\\', escaped, ..] => (*escaped == byte).then_some(2),
        [b'[', rest @ ..] => match_class(rest, byte).map(|length| length + 1),
        [plain, ..] => (*plain == byte).then_some(1),
    }
}

/// Like [`match_one`], for the character class after a `[`. Without a `]` it extends to the end of the pattern.
fn match_class(class: &[u8], byte: u8) -> Option<usize> {
    let is_negated = class.first() == Some(&b'^');
    let mut at = usize::from(is_negated);
    let mut is_listed = false;
    loop {
        match &class[at..] {
            [] | [b']', ..] => {
                let end = (at + 1).min(class.len());
                return (is_listed != is_negated).then_some(end);
            }
            [b'\\', escaped, ..] => {
                is_listed |= *escaped == byte;
                at += 2;
            }
            [from, b'-', to, ..] if *to != b']' => {
                is_listed |= (from.min(to)..=from.max(to)).contains(&&byte);
                at += 3;
            }
            [plain, ..] => {
                is_listed |= *plain == byte;
                at += 1;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_as_in_redis() {
        for (pattern, matching, other) in [
            ("*", &["", "a", "*"][..], &[][..]),
            ("a*c*", &["ac", "abcd", "a*cc"], &["a", "ba", "abd"]),
            ("h?llo", &["hello", "h?llo"], &["hllo", "heello"]),
            ("h[ae]llo", &["hello", "hallo"], &["hillo", "h[ae]llo"]),
            ("h[^e]llo", &["hallo"], &["hello"]),
            ("[a-c]1", &["b1"], &["d1", "-1"]),
            ("[c-a]1", &["b1"], &["d1"]),
            ("[a\\]]1", &["]1", "a1"], &["\\1"]),
            ("\\*x", &["*x"], &["ax", "\\*x"]),
            ("session:*:[0-9]", &["session:a:b:7"], &["session:a:b:x"]),
            ("", &[""], &["a"]),
            ("a[b", &["ab"], &["ac"]),
        ] {
            let is_match = |text: &&str| matches(pattern.as_bytes(), text.as_bytes());
            assert!(matching.iter().all(is_match) && !other.iter().any(is_match), "{pattern}");
        }
        // Takes exponential time with naive backtracking.
        assert!(!matches("a*".repeat(50).as_bytes(), &[b'b'; 5000]));
        assert!(!matches(("*a".repeat(50) + "b").as_bytes(), &[b'a'; 5000]));
    }
}
