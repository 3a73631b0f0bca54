//! The sections of `docs/reference/flags.md`, generated from the declarations of the flags.

use std::fmt::Write;

use clap::{Arg, Command};

use crate::generated_page;

const TABLE_HEAD: &str = "| Flag | Variable | Default | Description |\n|---|---|---|---|\n";

/// Checks in a test that the section with the command's name has its flags, and those of its subcommands.
///
/// # Panics
/// If the section differs, or the page cannot be read or written.
pub fn check(command: &Command) {
    let name = command.get_bin_name().unwrap_or(command.get_name());
    generated_page::check("docs/reference/flags.md", name, |page| with_section(page, name, command));
}

/// The page with everything between this heading and the next replaced.
fn with_section(page: &str, name: &str, command: &Command) -> Option<String> {
    let heading = format!("\n## {name}\n");
    let start = page.find(&heading)? + heading.len();
    let end = page[start..].find("\n## ").map_or(page.len(), |end| start + end);
    let mut section = String::new();
    write_command(&mut section, name, command).ok()?;
    Some(format!("{}{section}{}", &page[..start], &page[end..]))
}

fn write_command(text: &mut String, name: &str, command: &Command) -> std::fmt::Result {
    if let Some(about) = command.get_about() {
        writeln!(text, "\n{}", sentences(&about.to_string()))?;
    }
    // As in `--help`: arguments first, then the flags by their heading.
    let mut args: Vec<&Arg> = command.get_arguments().filter(|arg| !arg.is_hide_set()).collect();
    let headings: Vec<Option<&str>> = args.iter().map(|arg| arg.get_help_heading()).collect();
    args.sort_by_key(|arg| {
        (!arg.is_positional(), headings.iter().position(|heading| *heading == arg.get_help_heading()))
    });
    if !args.is_empty() {
        write!(text, "\n{TABLE_HEAD}")?;
    }
    for arg in args {
        writeln!(text, "| `{}` | {} | {} | {} |", usage(arg), variable(arg), default(arg), description(arg))?;
    }
    for subcommand in command.get_subcommands().filter(|subcommand| !subcommand.is_hide_set()) {
        let name = format!("{name} {}", subcommand.get_name());
        writeln!(text, "\n### {name}")?;
        write_command(text, &name, subcommand)?;
    }
    Ok(())
}

/// The flag with the name of its value, or the name of a positional argument.
fn usage(arg: &Arg) -> String {
    let mut words = Vec::new();
    if let Some(short) = arg.get_short() {
        words.push(format!("-{short},"));
    }
    if let Some(long) = arg.get_long() {
        words.push(format!("--{long}"));
    }
    if arg.get_action().takes_values() {
        words.extend(arg.get_value_names().into_iter().flatten().map(ToString::to_string));
    }
    words.join(" ").replace('|', "\\|")
}

fn variable(arg: &Arg) -> String {
    match arg.get_env() {
        Some(name) => format!("`{}`", name.display()),
        None => String::new(),
    }
}

fn default(arg: &Arg) -> String {
    let values: Vec<_> = arg.get_default_values().iter().map(|value| value.to_string_lossy()).collect();
    let values = values.join(",");
    if values.is_empty() || arg.is_hide_default_value_set() {
        return String::new();
    }
    format!("`{values}`")
}

fn description(arg: &Arg) -> String {
    let help = arg.get_long_help().or(arg.get_help()).map(ToString::to_string).unwrap_or_default();
    let mut text = sentences(&help);
    if arg.get_action().takes_values() {
        let choices: Vec<String> =
            arg.get_possible_values().iter().map(|choice| format!("`{}`", choice.get_name())).collect();
        if !choices.is_empty() {
            text = format!("{text} One of {}.", choices.join(", "));
        }
    }
    text.replace('|', "\\|")
}

/// A help text on one line, with the final period that clap removes.
fn sentences(help: &str) -> String {
    let line = help.split_whitespace().collect::<Vec<_>>().join(" ");
    format!("{}.", line.trim_end_matches('.'))
}

#[cfg(test)]
mod tests {
    use clap::ArgAction;

    use super::*;

    #[test]
    fn only_the_section_of_the_command_is_replaced() {
        let get =
            Command::new("get").about("Read a key").arg(Arg::new("key").value_name("KEY").help("The key"));
        let output = Arg::new("output").short('o').long("output").value_name("FORMAT").help("Text | JSON");
        let command = Command::new("tool")
            .arg(output.env("TOOL_OUTPUT").default_value("text").value_parser(["text", "json"]))
            .arg(Arg::new("quiet").long("quiet").action(ArgAction::SetTrue).help("Print\nnothing."))
            .arg(Arg::new("internal").long("internal").hide(true))
            .subcommand(get);
        let page = "# Flags\n\n## tool\n\nOld.\n\n### tool old\n\n## other\n\nKept.\n";

        let expected = format!(
            "# Flags\n\n## tool\n\n{TABLE_HEAD}\
             | `-o, --output FORMAT` | `TOOL_OUTPUT` | `text` | Text \\| JSON. One of `text`, `json`. |\n\
             | `--quiet` |  |  | Print nothing. |\n\
             \n### tool get\n\nRead a key.\n\n{TABLE_HEAD}| `KEY` |  |  | The key. |\n\
             \n## other\n\nKept.\n"
        );
        assert_eq!(with_section(page, "tool", &command), Some(expected));
    }
}
