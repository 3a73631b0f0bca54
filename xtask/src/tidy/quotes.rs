//! Rule: code blocks in certain pages are exact copies of files in this repository, or of a paragraph of a Go
//! function.

use groupcache_tools::markdown::{Block, blocks};

use crate::tidy::tree::Tree;
use crate::tidy::violation::Violation;

/// The pages, and the languages of their blocks, to which the rule applies.
const PAGES: [&str; 7] = [
    "README.md",
    "docs/existing-api.md",
    "docs/from-go.md",
    "docs/grpc.md",
    "docs/postgres-removals.md",
    "docs/reference/loaders.md",
    "docs/your-own-loader.md",
];
const LANGUAGES: [&str; 4] = ["go", "python", "yaml", "json"];

pub(crate) fn check(tree: &Tree) -> Vec<Violation> {
    let pages = tree.files.iter().filter(|file| PAGES.contains(&file.path.as_str()));
    let blocks = pages.flat_map(|page| blocks(&page.text).into_iter().map(move |block| (page, block)));
    blocks
        .filter(|(_, block)| LANGUAGES.contains(&block.language))
        .filter(|(_, block)| !tree.files.iter().any(|file| file.text == block.text))
        .filter(|(_, block)| !is_paragraph_of_go_function(block, tree))
        .map(|(page, block)| {
            let problem = format!("this {} block matches no file in the repository", block.language);
            Violation::new(
                &page.path,
                block.line,
                problem,
                "copy the text of the file into the page, or the text of the page into the file",
            )
        })
        .collect()
}

fn is_paragraph_of_go_function(block: &Block<'_>, tree: &Tree) -> bool {
    let paragraph = format!("\n\n\t{}\n\n", block.text.trim_end().replace('\n', "\n\t"));
    let mut sources = tree.files.iter().filter(|file| file.path.starts_with("client/go/"));
    block.language == "go" && sources.any(|file| file.text.contains(&paragraph))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn violations(file: &str) -> usize {
        let page = "text\n```yaml\nname: a\n```\n```sh\nrm it\n```\n";
        check(&Tree::of(&[(PAGES[0], page), ("examples/a.yaml", file)])).len()
    }

    #[test]
    fn a_block_that_differs_from_its_file_is_found() {
        assert_eq!(violations("name: a\n"), 0);
        assert_eq!(violations("name: b\n"), 1);
    }

    #[test]
    fn a_go_block_may_be_a_whole_paragraph_of_a_function() {
        let source = "func f() {\n\ta()\n\n\tb()\n\tc()\n\n\td()\n}\n";
        let violations = |page| check(&Tree::of(&[(PAGES[0], page), ("client/go/a.go", source)])).len();

        assert_eq!(violations("```go\nb()\nc()\n```\n"), 0);
        assert_eq!(violations("```go\nb()\n```\n"), 1);
    }

    #[test]
    fn other_pages_may_have_any_blocks() {
        assert_eq!(check(&Tree::of(&[("CONTRIBUTING.md", "```yaml\na: b\n```\n")])), []);
    }
}
