//! Runs the model checker on one scenario, or repeats all searches with known results.

use std::io::{IsTerminal, Write};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};
use clap::Parser;
use groupcache_model::catalogue;
use groupcache_model::finding::{BOUNDS, Finding, NEEDED, NO_COUNTEREXAMPLE, PAIRS};
use groupcache_model::key_value;
use groupcache_model::lending;
use groupcache_model::model::Model;
use groupcache_model::rules::{Rule, Rules};
use groupcache_model::scenario::Scenario;
use groupcache_model::search::{Outcome, Verdict};
use groupcache_model::suspension;

/// Searches the invalidation protocol for a Get that returns a removed value, or key-value writes for a violation.
///
/// The exit code is 0 if there is none (with --all, if all results are as expected), 1 if there is one, and 2 for
/// invalid arguments.
#[derive(Parser)]
struct Arguments {
    /// The scenario to search; see --list
    #[arg(long, default_value = "one-view", value_name = "NAME")]
    scenario: String,
    /// Rules to disable, separated by commas; see --list
    #[arg(long, value_delimiter = ',', value_name = "RULE")]
    without: Vec<String>,
    /// Number of concurrent flights [default: that of the scenario]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=3))]
    flights: Option<u8>,
    /// Number of restarts [default: that of the scenario]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(0..=3))]
    restarts: Option<u8>,
    /// Nodes that send heartbeats at any time, for example ABC
    #[arg(long, value_name = "NODES")]
    free: Option<String>,
    /// Nodes that can be the coordinator of the Remove
    #[arg(long, value_name = "NODES")]
    coordinators: Option<String>,
    /// Allow lease renewals for the nodes in --free to arrive late
    #[arg(long)]
    late_leases: bool,
    /// Number of ticks after which fences expire
    #[arg(long, value_name = "TICKS", value_parser = clap::value_parser!(u8).range(1..=7))]
    fence_expiry: Option<u8>,
    /// Stop after this number of states; each takes about 50 bytes of memory
    #[arg(long, default_value_t = 20_000_000, value_name = "N")]
    states: usize,
    /// Continue from states without old values, and count how often the Remove succeeds
    #[arg(long)]
    to_the_end: bool,
    /// List the scenarios and the rules
    #[arg(long)]
    list: bool,
    /// Search every invalidation scenario with all rules, and then repeat the known counterexample of each rule
    #[arg(long)]
    all: bool,
    /// Search every invalidation scenario without the rules of --without, or without one rule at a time
    #[arg(long)]
    matrix: bool,
}

fn main() -> ExitCode {
    match run(&Arguments::parse()) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("{error:#}");
            ExitCode::from(2)
        }
    }
}

fn run(arguments: &Arguments) -> Result<bool> {
    if let Some(scenario) = key_value::catalogue::named(&arguments.scenario) {
        return search_key_value(scenario, arguments);
    }
    if let Some(scenario) = lending::named(&arguments.scenario) {
        return search_lending(scenario, arguments);
    }
    if let Some(scenario) = suspension::named(&arguments.scenario) {
        return search_suspension(scenario, arguments);
    }
    let off = arguments.without.iter().map(|name| rule(name)).collect::<Result<Vec<_>>>()?;
    if arguments.list {
        list();
        return Ok(true);
    }
    if arguments.all {
        return Ok(search_all(arguments.states));
    }
    if arguments.matrix {
        return Ok(search_matrix(&off, arguments.states));
    }
    let scenario = scenario(arguments)?;
    let model = Model { scenario, rules: Rules::without(&off), to_the_end: arguments.to_the_end };
    let (outcome, elapsed) = search(&model, arguments.states);
    println!("{}", row(&scenario, &off, &outcome, elapsed));
    if let Verdict::Violated(violation, trace) = &outcome.verdict {
        for (number, line) in model.explain(trace, violation).iter().enumerate() {
            println!("{:>4}  {line}", number + 1);
        }
        return Ok(false);
    }
    if arguments.to_the_end {
        println!(
            "the Remove succeeds in {} steps, {} of them after fences",
            outcome.successes, outcome.after_fences
        );
    }
    Ok(true)
}

fn search_key_value(scenario: &key_value::catalogue::Scenario, arguments: &Arguments) -> Result<bool> {
    let rule = |name: &String| {
        key_value::rules::Rule::named(name)
            .ok_or_else(|| anyhow!("unknown key-value rule {name:?}: --list shows the rules"))
    };
    let off = arguments.without.iter().map(rule).collect::<Result<Vec<_>>>()?;
    let outcome = scenario.search(&off, arguments.states);
    println!("{}: {outcome}", scenario.name);
    Ok(outcome.violation.is_none())
}

fn search_lending(scenario: &lending::Scenario, arguments: &Arguments) -> Result<bool> {
    let rule = |name: &String| {
        lending::rules::Rule::named(name)
            .ok_or_else(|| anyhow!("unknown near cache rule {name:?}: --list shows the rules"))
    };
    let off = arguments.without.iter().map(rule).collect::<Result<Vec<_>>>()?;
    let outcome = scenario.search(&off, arguments.states);
    println!("{}: {outcome}", scenario.name);
    Ok(outcome.violation.is_none())
}

fn search_suspension(scenario: &suspension::Scenario, arguments: &Arguments) -> Result<bool> {
    let rule = |name: &String| {
        suspension::rules::Rule::named(name)
            .ok_or_else(|| anyhow!("unknown suspension rule {name:?}: --list shows the rules"))
    };
    let off = arguments.without.iter().map(rule).collect::<Result<Vec<_>>>()?;
    let outcome = scenario.search(&off, arguments.states);
    println!("{}: {outcome}", scenario.name);
    Ok(outcome.violation.is_none())
}

/// The selected scenario, with the overrides from the other arguments.
fn scenario(arguments: &Arguments) -> Result<Scenario> {
    let mut scenario = catalogue::named(&arguments.scenario)
        .ok_or_else(|| anyhow!("unknown scenario {:?}: --list shows the scenarios", arguments.scenario))?;
    scenario.flights = arguments.flights.map_or(scenario.flights, usize::from);
    scenario.restarts = arguments.restarts.unwrap_or(scenario.restarts);
    scenario.fence_expiry = arguments.fence_expiry.unwrap_or(scenario.fence_expiry);
    scenario.late_leases |= arguments.late_leases;
    if let Some(free) = &arguments.free {
        scenario.free = nodes(&scenario, free)?;
    }
    if let Some(coordinators) = &arguments.coordinators {
        scenario.coordinators = nodes(&scenario, coordinators)?;
    }
    Ok(scenario)
}

/// Parses node letters into a set of the scenario's nodes.
fn nodes(scenario: &Scenario, letters: &str) -> Result<u8> {
    letters.chars().try_fold(0, |set, letter| {
        let node = "ABCD"[..scenario.nodes].find(letter.to_ascii_uppercase());
        let node = node.ok_or_else(|| {
            anyhow!("{} has no node {letter:?}: write the letters of its nodes, such as ABC", scenario.name)
        })?;
        Ok(set | 1 << node)
    })
}

fn rule(name: &str) -> Result<Rule> {
    Rule::named(name).ok_or_else(|| anyhow!("unknown rule {name:?}: --list shows the rules"))
}

fn list() {
    println!("Scenarios:");
    for scenario in catalogue::ALL {
        println!("  {:<18} {}", scenario.name, scenario.text);
    }
    println!("Rules:");
    for rule in Rule::ALL {
        println!("  {:<18} {}", rule.name(), rule.text());
    }
    println!("Suspension scenarios:");
    for scenario in suspension::ALL {
        println!("  {:<18} {}", scenario.name, scenario.text);
    }
    println!("Suspension rules:");
    for rule in suspension::rules::Rule::ALL {
        println!("  {:<18} {}", format!("{rule:?}"), rule.text());
    }
    println!("Near cache scenarios:");
    for scenario in lending::ALL {
        println!("  {:<18} {}", scenario.name, scenario.text);
    }
    println!("Near cache rules:");
    for rule in lending::rules::Rule::ALL {
        println!("  {:<18} {}", format!("{rule:?}"), rule.text());
    }
    println!("Key-value scenarios:");
    for scenario in key_value::catalogue::ALL {
        println!("  {:<18} {}", scenario.name, scenario.text);
    }
    println!("Key-value rules:");
    for rule in key_value::rules::Rule::ALL {
        println!("  {:<18} {}", format!("{rule:?}"), rule.text());
    }
}

/// Repeats all searches with known results; returns false if a result differs.
fn search_all(states: usize) -> bool {
    let mut as_expected = true;
    println!("All rules enabled:");
    for scenario in catalogue::ALL.iter().filter(|scenario| scenario.is_valid()) {
        let model = Model { scenario: *scenario, rules: Rules::FULL, to_the_end: false };
        let (outcome, elapsed) = search(&model, states);
        println!("{}", row(scenario, &[], &outcome, elapsed));
        as_expected &= !matches!(outcome.verdict, Verdict::Violated(..));
    }
    let parts: [(&str, &[Finding]); 4] = [
        ("Without one rule:", NEEDED),
        ("Without both rules of a pair, of which one is enough:", PAIRS),
        ("All rules enabled, but B is below W:", BOUNDS),
        ("Without one rule, no counterexample known:", NO_COUNTEREXAMPLE),
    ];
    for (title, findings) in parts {
        println!("{title}");
        for finding in findings {
            let model =
                Model { scenario: finding.scenario, rules: Rules::without(finding.off), to_the_end: false };
            let (outcome, elapsed) = search(&model, states);
            let found = outcome.steps();
            let warning = if found == finding.steps { "" } else { "  UNEXPECTED" };
            println!("{}{warning}", row(&finding.scenario, finding.off, &outcome, elapsed));
            as_expected &= found == finding.steps;
        }
    }
    as_expected
}

/// Searches every scenario without these rules, or without each single rule; returns false if a guarantee is violated.
fn search_matrix(off: &[Rule], states: usize) -> bool {
    let singles: Vec<&[Rule]> = if off.is_empty() { Rule::ALL.chunks(1).collect() } else { vec![off] };
    let mut all_hold = true;
    for off in singles {
        for scenario in catalogue::ALL.iter().filter(|scenario| scenario.is_valid()) {
            let model = Model { scenario: *scenario, rules: Rules::without(off), to_the_end: false };
            let (outcome, elapsed) = search(&model, states);
            println!("{}", row(scenario, off, &outcome, elapsed));
            all_hold &= !matches!(outcome.verdict, Verdict::Violated(..));
        }
    }
    all_hold
}

/// Runs one search and reports its progress every second.
fn search(model: &Model, states: usize) -> (Outcome, Duration) {
    let started = Instant::now();
    let is_terminal = std::io::stderr().is_terminal();
    let mut last = started;
    let mut found = 0;
    let outcome = model.search(states, |progress| {
        let since = last.elapsed();
        if since >= Duration::from_secs(1) {
            let rate = (progress.found - found) as f64 / since.as_secs_f64() / 1e3;
            let start = if is_terminal { "\r" } else { "" };
            let end = if is_terminal { "  " } else { "\n" };
            eprint!(
                "{start}  {}: {} states, {} to expand, depth {}, {rate:.0} k states/s{end}",
                model.scenario.name,
                progress.found,
                progress.found - progress.expanded,
                progress.depth,
            );
            // Failing to print progress must not stop the search.
            let _ = std::io::stderr().flush();
            last = Instant::now();
            found = progress.found;
        }
    });
    if is_terminal {
        eprint!("\r\x1b[K");
    }
    (outcome, started.elapsed())
}

fn row(scenario: &Scenario, off: &[Rule], outcome: &Outcome, elapsed: Duration) -> String {
    let names: Vec<&str> = off.iter().map(|rule| rule.name()).collect();
    let without = if names.is_empty() { "all rules".to_owned() } else { format!("no {}", names.join(", ")) };
    let verdict = match outcome.verdict {
        Verdict::Exhausted => "holds, exhausted".to_owned(),
        Verdict::Truncated => "holds, truncated".to_owned(),
        Verdict::Violated(_, ref trace) => format!("VIOLATED in {} steps", trace.len()),
    };
    format!(
        "  {:<18} {without:<26} {verdict:<20} {:>10} states, depth {:>2}, {:>6.1} s",
        scenario.name,
        outcome.states,
        outcome.depth,
        elapsed.as_secs_f64()
    )
}
