//! The inspection commands `status`, `top`, `hot`, `keys`, `explain`, `sizing` and `check`. Each queries every node.

use crate::cli::args::SharedArgs;
use crate::cli::check_list;
use crate::cli::fanout::Fanout;
use crate::cli::inspect::args::{InspectCommand, key_bytes};
use crate::cli::inspect::responses::NodeResponses;
use crate::cli::output::Outcome;

mod anonymous;
pub mod args;
mod audit;
mod checks;
mod discovery;
pub(crate) mod explain;
mod hot;
mod keys;
pub(crate) mod preflight;
mod refusals;
mod replicas;
mod responses;
mod sizing;
mod stats;
mod status;
mod terminal;
mod top;
mod voters;
mod writes;
mod zones;

pub(crate) async fn run(shared: &SharedArgs, command: &InspectCommand) -> anyhow::Result<Outcome> {
    let mut fanout = Fanout::new(shared).await?;
    discovery::add_members(&mut fanout).await;
    let output = shared.output;
    match command {
        InspectCommand::Status | InspectCommand::Check => {
            let (nodes, of_replicas) =
                tokio::join!(NodeResponses::statuses(&fanout), replicas::checks(&fanout));
            let of_zones = zones::checks(&fanout, &nodes.answers).await;
            let checks = [shared.found.checks.clone(), checks::of(&nodes), of_zones, of_replicas].concat();
            Ok(match command {
                InspectCommand::Check => check_list::print(&checks, output)?,
                _ => status::print(&nodes, &checks, output)?,
            })
        }
        InspectCommand::Sizing => sizing::sizing(&fanout, output).await,
        InspectCommand::Top(top) => top::top(&fanout, *top, output).await,
        InspectCommand::Hot { group, by, limit } => {
            hot::hot(&fanout, group.as_deref(), *by, usize::from(*limit), output).await
        }
        InspectCommand::Keys(args) => keys::keys(&fanout, args, output).await,
        InspectCommand::Explain { group, key, escaped } => {
            explain::explain(&fanout, group, &key_bytes(key, *escaped)?, output).await
        }
    }
}
