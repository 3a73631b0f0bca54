//! Rule: commands in pages can be pasted into interactive zsh, which has no comments and fails on a glob without a
//! match.

use groupcache_tools::markdown::{Block, blocks};

use crate::tidy::tree::Tree;
use crate::tidy::violation::Violation;

pub(crate) fn check(tree: &Tree) -> Vec<Violation> {
    let mut violations = Vec::new();
    for page in tree.files.iter().filter(|file| file.path.ends_with(".md")) {
        for block in blocks(&page.text) {
            let mut quote = None;
            for (line, command) in commands(&block) {
                let (problem, remedy) = match special_character(command, &mut quote) {
                    Some('#') => ("zsh runs this comment as part of the command", "move it into the prose"),
                    Some(_) => ("zsh treats an unquoted `?` or `[` as a glob", "quote the argument"),
                    None => continue,
                };
                violations.push(Violation::new(&page.path, line, problem, remedy));
            }
        }
    }
    violations
}

/// The lines of a block that a shell parses, with their numbers. Output and here-documents are left out.
fn commands<'a>(block: &'a Block<'_>) -> Vec<(usize, &'a str)> {
    let prompt = match block.language.split(' ').next() {
        Some("sh") => "",
        Some("console") => "$ ",
        _ => return Vec::new(),
    };
    let mut found = Vec::new();
    let mut delimiter: Option<&str> = None;
    for (index, line) in block.text.lines().enumerate() {
        if delimiter.is_some() {
            delimiter = delimiter.filter(|end| *end != line);
        } else if let Some(command) = line.strip_prefix(prompt) {
            let word = command.split_once("<<").and_then(|(_, rest)| rest.split_whitespace().next());
            delimiter = word.filter(|word| !word.starts_with('<')).map(|word| word.trim_matches(['\'', '"']));
            found.push((block.line + 1 + index, command));
        }
    }
    found
}

/// The first unquoted character that starts a comment or a glob. `quote` carries an open quote to the next line.
fn special_character(command: &str, quote: &mut Option<char>) -> Option<char> {
    let mut found = None;
    let mut previous = ' ';
    let mut characters = command.chars().peekable();
    while let Some(character) = characters.next() {
        match (*quote, character) {
            (Some(open), _) if open == character => *quote = None,
            (None | Some('"'), '\\') => {
                characters.next();
            }
            (None, '\'' | '"') => *quote = Some(character),
            (None, '#') if previous.is_whitespace() => return found.or(Some(character)),
            // `$?` is the exit status, and `[ ` and `[[ ` start a test.
            (None, '?') if previous != '$' => found = found.or(Some(character)),
            (None, '[') if !matches!(characters.peek(), Some(' ' | '[')) => found = found.or(Some(character)),
            _ => {}
        }
        previous = character;
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    fn violations(language: &str, text: &str) -> Vec<Violation> {
        let page = format!("text\n```{language}\n{text}\n```\n");
        check(&Tree::of(&[("docs/a.md", &page)]))
    }

    #[test]
    fn comments_and_unquoted_globs_are_found() {
        for text in ["ls # it's a list", "#=> output", "curl host/a?b=c", "helm --set a[0]=b"] {
            let found = violations("sh local", &format!("true\n{text}\necho '?'"));

            assert_eq!(found.len(), 1, "{text}");
            assert!(found[0].to_string().starts_with("docs/a.md:4:"), "{}", found[0]);
        }
    }

    #[test]
    fn quoted_text_and_shell_syntax_are_allowed() {
        for text in ["curl 'a?b' \"c[0] # d\" e\\? f#g", "[ -f a ] || echo $?", "echo 'a\n# b'"] {
            assert_eq!(violations("sh", text), [], "{text}");
        }
    }

    #[test]
    fn only_commands_are_checked() {
        assert_eq!(violations("yaml", "a: [b] # c"), []);
        assert_eq!(violations("console", "$ ls # a\n# output").len(), 1);
        assert_eq!(violations("sh", "cat <<'END'\na: [b]\nEND\nls # a").len(), 1);
    }
}
