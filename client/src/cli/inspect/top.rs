//! The `top` command: rates per group or node, live in a terminal and otherwise as one sample.

use std::io::{IsTerminal, Write, stdin, stdout};
use std::pin::pin;
use std::time::Duration;

use clap::ValueEnum;
use futures::{StreamExt, stream};
use groupcache_proto::inspect::StatusResponse;
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::cli::fanout::Fanout;
use crate::cli::inspect::args::{Order, Rows, TopArgs};
use crate::cli::inspect::responses::NodeResponses;
use crate::cli::inspect::stats::{Stats, rates};
use crate::cli::inspect::terminal::Terminal;
use crate::cli::output::{Outcome, Output};
use crate::cli::platform::{self, Resizes};
use crate::cli::screen::{Screen, amount, size};

/// The bytes of the keys Ctrl-C and Ctrl-D.
const CTRL_C: u8 = 3;
const CTRL_D: u8 = 4;

pub(super) async fn top(fanout: &Fanout<'_>, mut args: TopArgs, output: Output) -> anyhow::Result<Outcome> {
    let mut now = NodeResponses::statuses(fanout).await.require_any()?;
    let interval = args.interval;
    if output == Output::Json || !stdout().is_terminal() || !stdin().is_terminal() {
        let before = now.answers;
        let now = read_after(interval, fanout).await.require_any()?;
        if output == Output::Json {
            let rows: Value =
                rows(&before, &now.answers, args).iter().map(|row| row.as_json("_per_second")).collect();
            let field = if args.by == Rows::Node { "nodes" } else { "groups" };
            writeln!(stdout(), "{}", json!({ field: rows, "unanswered": now.failures_json() }))?;
        } else {
            add_table(Screen::new(), &before, &now, args).print()?;
        }
        return Ok(now.outcome());
    }
    let mut terminate = platform::terminations()?;
    let mut resizes = Resizes::listen()?;
    let mut terminal = Terminal::open()?;
    let mut before = Vec::new();
    let mut readings = pin!(stream::repeat(()).then(|()| read_after(interval, fanout)));
    loop {
        let mut screen = Screen::new();
        let order =
            if before.is_empty() { "Measuring".to_owned() } else { format!("Sorted by {}", name(args.sort)) };
        screen.line(&format!("{order}. Sort: g h l f p b. Groups or nodes: v. Quit: q."));
        terminal.show(&add_table(screen, &before, &now, args))?;
        tokio::select! {
            Some(reading) = readings.next() => before = std::mem::replace(&mut now, reading).answers,
            key = terminal.keys.recv() => match key {
                None | Some(b'q' | CTRL_C | CTRL_D) => return Ok(Outcome::Done),
                Some(key) => press(&mut args, key),
            },
            () = resizes.next() => {}
            _ = terminate.recv() => return Ok(Outcome::Done),
        }
    }
}

async fn read_after(interval: Duration, fanout: &Fanout<'_>) -> NodeResponses<StatusResponse> {
    sleep(interval).await;
    NodeResponses::statuses(fanout).await
}

fn name(order: Order) -> String {
    format!("{order:?}").to_lowercase()
}

fn press(args: &mut TopArgs, key: u8) {
    if key == b'v' {
        args.by = if args.by == Rows::Group { Rows::Node } else { Rows::Group };
    }
    let chosen = Order::value_variants().iter().find(|order| name(**order).starts_with(char::from(key)));
    args.sort = *chosen.unwrap_or(&args.sort);
}

fn rows(before: &[StatusResponse], now: &[StatusResponse], args: TopArgs) -> Vec<Stats> {
    let mut rows = rates(before, now, args.by);
    rows.sort_by(|one, other| weight(other, args.sort).total_cmp(&weight(one, args.sort)));
    rows
}

/// Rows with a higher weight come first.
fn weight(row: &Stats, order: Order) -> f64 {
    match order {
        Order::Gets => row.gets,
        Order::Hits => row.hit_ratio().map_or(-1.0, |ratio| 1.0 - ratio),
        Order::Loads => row.loads,
        Order::Failures => row.failures,
        Order::P99 => row.load_time(99).as_ref().map_or(0.0, Duration::as_secs_f64),
        Order::Bytes => row.bytes as f64,
    }
}

fn add_table(
    mut screen: Screen,
    before: &[StatusResponse],
    now: &NodeResponses<StatusResponse>,
    args: TopArgs,
) -> Screen {
    now.show_failures(&mut screen);
    now.show_unasked(&mut screen);
    let first = if args.by == Rows::Node { "NODE" } else { "GROUP" };
    screen.space();
    let titles = [first, ">GETS/S", ">HITS", ">LOADS/S", ">FAILED/S", ">LOAD P50", ">LOAD P99", ">BYTES"];
    screen.table(titles, rows(before, &now.answers, args).into_iter().map(cells));
    screen
}

fn cells(row: Stats) -> [String; 8] {
    let [hits, p50, p99] = row.cells();
    [row.name, amount(row.gets), hits, amount(row.loads), amount(row.failures), p50, p99, size(row.bytes)]
}
