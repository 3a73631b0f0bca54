//! Runs the commands in a documentation page, and compares their output with the page.

use std::fmt::Write;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};

/// The info string of a block that shows the output of the last command of the block before it.
const OUTPUT_FENCE: &str = "text output";

/// The folder of the workspace.
#[must_use]
pub fn workspace() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// A file of the workspace.
///
/// # Errors
/// When it does not exist.
pub fn file(path: &str) -> Result<String> {
    fs::read_to_string(workspace().join(path)).with_context(|| format!("reading {path}"))
}

/// The commands of all blocks whose code fence has this info string, as one bash script. It stops at the first command
/// that fails, or whose output differs from the `text output` block after it.
///
/// # Errors
/// When the page has no such block.
pub fn script(page: &str, fence: &str) -> Result<String> {
    let steps = steps(page, fence);
    if steps.is_empty() {
        bail!("the page has no block that begins with ```{fence}");
    }
    // A program that the page starts in the background would keep the output open after a failure, and the caller would
    // wait for it forever.
    let mut script = String::from(
        "set -euo pipefail\n\
         trap 'kill $(jobs -p) 2>/dev/null || true' EXIT\n\
         expect() { [ \"$1\" = \"$2\" ] || { printf 'the page shows %q, but the output is %q: %s\\n' \"$2\" \"$1\" \"$3\"; exit 1; }; }\n",
    );
    for Step { command, expected } in steps {
        // Writing to a string cannot fail.
        if expected.is_empty() {
            writeln!(script, "{command}").ok();
        } else {
            let expected = quote(&expected.join("\n"));
            let quoted_command = quote(command);
            writeln!(script, "output=$({command}); expect \"$output\" {expected} {quoted_command}").ok();
        }
    }
    Ok(script)
}

/// One line of a block, and the lines of output that the page shows for it.
struct Step<'a> {
    command: &'a str,
    expected: Vec<&'a str>,
}

fn steps<'a>(page: &'a str, fence: &str) -> Vec<Step<'a>> {
    let mut steps: Vec<Step<'a>> = Vec::new();
    let mut current_block: Option<&str> = None;
    let mut previous_block: Option<&str> = None;
    for line in page.lines() {
        if let Some(info) = line.strip_prefix("```") {
            match current_block.take() {
                Some(closed) => previous_block = Some(closed),
                None => current_block = Some(info.trim_end()),
            }
        } else if current_block == Some(fence) {
            steps.push(Step { command: line, expected: Vec::new() });
        } else if current_block == Some(OUTPUT_FENCE)
            && previous_block == Some(fence)
            && let Some(step) = steps.last_mut()
        {
            step.expected.push(line.trim());
        }
    }
    steps
}

fn quote(text: &str) -> String {
    format!("'{}'", text.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;
    use crate::program;

    fn run(page: &str) -> program::ProgramOutput {
        program::run(Command::new("bash").args(["-c", &script(page, "sh local").unwrap()]), None).unwrap()
    }

    #[test]
    fn the_output_of_a_command_is_compared_with_the_page() {
        let page = "text\n```sh local\nname=CRAB\necho \"it's $name\"\n```\n\n```text output\nit's CRAB\n```\n\
                    ```sh\nfalse\n```\n```text output\nof a block that is not run\n```\n";

        assert!(run(page).success, "{:?}", run(page));
        let broken = run(&page.replace("it's CRAB", "its CRAB"));
        assert!(!broken.success && broken.stdout.contains("echo"), "{broken:?}");
    }

    #[test]
    fn a_command_that_fails_ends_the_page() {
        assert!(!run("```sh local\nfalse\necho on\n```\n").success);
        // This would take ten minutes if the program in the background continued.
        assert!(!run("```sh local\nsleep 600 &\nfalse\n```\n").success);
        assert!(script("no block", "sh local").is_err());
    }
}
