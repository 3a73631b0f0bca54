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

/// Converts another program's output to a single log line.
#[must_use]
pub fn one_line(text: &[u8]) -> String {
    String::from_utf8_lossy(text).trim().chars().map(|c| if c.is_control() { ' ' } else { c }).collect()
}

fn chain<'a>(error: &'a (dyn Error + 'static)) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    std::iter::successors(Some(error), |e: &&(dyn Error + 'static)| (*e).source()).take(MAX_CAUSES)
}
