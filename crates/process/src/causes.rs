//! The causes of errors, in one line: libraries often report "transport error", with the reason only in `source()`.

use std::error::Error;

/// Maximum length of a chain of causes.
const MAX_CAUSES: usize = 16;

/// All causes of an error, outermost first, without repetitions.
#[must_use]
pub fn causes(error: &(dyn Error + 'static)) -> String {
    let mut texts: Vec<String> = Vec::new();
    for cause in chain(error) {
        let text = cause.to_string();
        if !text.is_empty() && !texts.iter().any(|before| before.contains(&text)) {
            texts.push(text);
        }
    }
    texts.join(": ")
}

/// The first cause of type `T`.
#[must_use]
pub fn find_cause<'a, T: Error + 'static>(error: &'a (dyn Error + 'static)) -> Option<&'a T> {
    chain(error).find_map(<dyn Error + 'static>::downcast_ref)
}

/// Converts another program's output to a single log line that cannot reorder the text around it.
#[must_use]
pub fn one_line(text: &[u8]) -> String {
    String::from_utf8_lossy(text).trim().replace(|c: char| c.is_control() || moves_text(c), " ")
}

/// Line separators and Unicode's bidirectional controls.
fn moves_text(c: char) -> bool {
    matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

fn chain<'a>(error: &'a (dyn Error + 'static)) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    std::iter::successors(Some(error), |e: &&(dyn Error + 'static)| (*e).source()).take(MAX_CAUSES)
}
