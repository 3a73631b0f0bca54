//! Finds the code blocks of a page.

/// A fenced code block of a page.
pub struct Block<'a> {
    /// The line of the opening fence.
    pub line: usize,
    /// The word after the fence.
    pub language: &'a str,
    /// The lines between the fences.
    pub text: String,
}

/// The fenced blocks of a page, in order.
pub fn blocks(text: &str) -> Vec<Block<'_>> {
    let mut found: Vec<Block<'_>> = Vec::new();
    let mut inside = false;
    for (index, line) in text.lines().enumerate() {
        match line.strip_prefix("```") {
            Some(_) if inside => inside = false,
            Some(language) => {
                inside = true;
                found.push(Block { line: index + 1, language: language.trim(), text: String::new() });
            }
            None if inside => {
                if let Some(block) = found.last_mut() {
                    block.text.push_str(line);
                    block.text.push('\n');
                }
            }
            None => {}
        }
    }
    found
}
