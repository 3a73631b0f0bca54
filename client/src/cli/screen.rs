//! Human-readable output: wrapped text and tables that fit the terminal, with control characters removed.

use std::io::{self, Write, stdout};
use std::time::Duration;

use unicode_width::{UnicodeWidthChar, UnicodeWidthStr};

use crate::cli::platform::terminal_width;

/// The space between two columns.
const GAP: usize = 2;

/// The maximum padding when output is not a terminal. Cells are not truncated there, and one long key must not widen
/// every row.
const MAX_PADDED: usize = 64;

/// Narrower terminals are treated as this wide.
const MIN_WIDTH: usize = 20;

/// Lines that are printed together.
pub(crate) struct Screen {
    width: usize,
    pub(crate) lines: Vec<String>,
}

impl Screen {
    /// Creates a screen as wide as the terminal, falling back to `COLUMNS` and then to unlimited width.
    pub(crate) fn new() -> Self {
        let width = terminal_width().or_else(|| std::env::var("COLUMNS").ok()?.parse().ok());
        Screen { width: width.unwrap_or(usize::MAX).max(MIN_WIDTH), lines: Vec::new() }
    }

    /// Adds a sentence.
    pub(crate) fn line(&mut self, text: &str) {
        self.item("", text);
    }

    /// Adds a sentence after an empty line.
    pub(crate) fn heading(&mut self, text: &str) {
        self.space();
        self.line(text);
    }

    /// Adds an empty line, except at the top.
    pub(crate) fn space(&mut self) {
        if !self.lines.is_empty() {
            self.lines.push(String::new());
        }
    }

    /// Adds text after a marker, with a hanging indent.
    pub(crate) fn item(&mut self, mark: &str, text: &str) {
        let text = without_controls(text);
        let mut rest = &*text;
        let mut mark = mark.to_owned();
        loop {
            let fitting = beginning(rest, self.width - mark.len());
            if fitting.len() == rest.len() {
                return self.lines.push(mark + rest);
            }
            let ends_with_word = rest[fitting.len()..].starts_with(' ');
            let end = fitting.rfind(' ').filter(|at| *at > 0 && !ends_with_word).unwrap_or(fitting.len());
            let indent = " ".repeat(mark.len());
            self.lines.push(std::mem::replace(&mut mark, indent) + &rest[..end]);
            rest = rest[end..].trim_start();
        }
    }

    /// Adds a table. If it is too wide, trailing columns are dropped and the first is truncated. Columns whose title
    /// starts with `>` are right-aligned.
    pub(crate) fn table<const N: usize>(
        &mut self,
        titles: [&str; N],
        rows: impl IntoIterator<Item = [String; N]>,
    ) {
        let head = titles.map(|title| title.trim_start_matches('>').to_owned());
        let rows = [head].into_iter().chain(rows).map(|row| row.map(|cell| without_controls(&cell)));
        let rows: Vec<[String; N]> = rows.collect();
        let mut widths: Vec<usize> =
            (0..N).map(|at| rows.iter().map(|row| row[at].width()).max().unwrap_or(0)).collect();
        while widths[0].min(self.width / 3) + width_after_first(&widths) > self.width {
            widths.pop();
        }
        widths[0] = widths[0].min(self.width - width_after_first(&widths));
        for row in rows {
            let mut cells = Vec::new();
            for (column, width) in widths.iter().enumerate() {
                cells.push(self.fitted(&row[column], *width, titles[column].starts_with('>')));
            }
            self.lines.push(cells.join(&" ".repeat(GAP)).trim_end().to_owned());
        }
    }

    /// A cell, cut or padded to the width of its column.
    fn fitted(&self, cell: &str, width: usize, is_right_aligned: bool) -> String {
        let cell =
            if cell.width() > width { format!("{}…", beginning(cell, width - 1)) } else { cell.to_owned() };
        let padded_width = if self.width == usize::MAX { width.min(MAX_PADDED) } else { width };
        let padding = " ".repeat(padded_width.saturating_sub(cell.width()));
        if is_right_aligned { padding + &cell } else { cell + &padding }
    }

    pub(crate) fn print(&self) -> io::Result<()> {
        writeln!(stdout(), "{}", self.lines.join("\n"))
    }
}

/// The width of all columns but the first, with the gaps before them.
fn width_after_first(widths: &[usize]) -> usize {
    widths[1..].iter().map(|width| width + GAP).sum()
}

/// Text of another program, without the characters that control a terminal, break a line or reorder text.
pub(crate) fn without_controls(text: &str) -> String {
    text.replace(|c: char| c.is_control() || moves_text(c), " ")
}

/// Line separators and Unicode's bidirectional controls.
fn moves_text(c: char) -> bool {
    matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Returns the longest prefix of `text` that fits in `columns`.
fn beginning(text: &str, columns: usize) -> &str {
    let mut used = 0;
    let end = text.find(|character: char| {
        used += character.width().unwrap_or(0);
        used > columns
    });
    &text[..end.unwrap_or(text.len())]
}

/// A number with about three digits: `0.25`, `17`, `3.4k`.
pub(crate) fn amount(number: f64) -> String {
    scaled(number, 1000.0, &["", "k", "M", "G"])
}

/// A size: `512B`, `1.5MiB`.
pub(crate) fn size(bytes: u64) -> String {
    scaled(bytes as f64, 1024.0, &["B", "KiB", "MiB", "GiB"])
}

/// A duration: `0.35ms`, `12s`, `5min`.
pub(crate) fn time(duration: Duration) -> String {
    match duration.as_secs() {
        0..120 => scaled(duration.as_secs_f64() * 1000.0, 1000.0, &["ms", "s"]),
        seconds @ 120..7200 => format!("{}min", seconds / 60),
        seconds => format!("{}h", seconds / 3600),
    }
}

/// A duration in milliseconds, as [`time`] shows it.
pub(crate) fn millis(milliseconds: u64) -> String {
    time(Duration::from_millis(milliseconds))
}

/// A dash for a value that is missing.
pub(crate) fn or_dash(text: Option<String>) -> String {
    text.unwrap_or_else(|| "-".to_owned())
}

fn scaled(mut number: f64, factor: f64, units: &[&str]) -> String {
    let mut unit = 0;
    while number >= factor && unit + 1 < units.len() {
        number /= factor;
        unit += 1;
    }
    let precision = if number < 1.0 {
        100.0
    } else if number < 100.0 {
        10.0
    } else {
        1.0
    };
    format!("{}{}", (number * precision).round() / precision, units[unit])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_narrow_table_loses_its_last_columns_and_the_end_of_its_first() {
        let mut screen = Screen { width: 24, lines: Vec::new() };
        let row = ["🦀".repeat(20), "5".to_owned(), "a\x1bb".to_owned(), "far right".to_owned()];
        screen.table(["KEY", ">GETS", "OWNER", "LAST"], [row]);
        assert_eq!(screen.lines, ["KEY          GETS  OWNER", "🦀🦀🦀🦀🦀…     5  a b"]);
    }

    #[test]
    fn sentences_wrap_at_spaces_and_within_long_words() {
        let mut screen = Screen { width: 20, lines: Vec::new() };
        screen.item("> ", &format!("a sentence that is too long {}", "x".repeat(20)));
        assert_eq!(screen.lines, ["> a sentence that is", "  too long", "  xxxxxxxxxxxxxxxxxx", "  xx"]);
    }

    #[test]
    fn foreign_text_cannot_reorder_a_line() {
        let mut screen = Screen { width: 80, lines: Vec::new() };
        screen.line("no\u{202e}such\u{2067}user\u{200f}שלום");
        assert_eq!(screen.lines, ["no such user שלום"]);
    }

    #[test]
    fn numbers_have_about_three_digits() {
        assert_eq!([0.0, 0.254, 17.0, 3_449.0, 2e6].map(amount), ["0", "0.25", "17", "3.4k", "2M"]);
        assert_eq!([512, 3 << 19].map(size), ["512B", "1.5MiB"]);
        assert_eq!([3, 1_250, 300_000].map(millis), ["3ms", "1.3s", "5min"]);
    }
}
