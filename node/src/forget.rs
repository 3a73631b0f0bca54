//! `groupcache-node forget`: lets a `--join` ring continue without nodes that are gone for good.

use std::path::PathBuf;

use anyhow::Context;
use groupcache_member::join::Join;
use groupcache_member::join::forget::forget;

use crate::start::file_text;

/// The flags of the command.
#[derive(Clone, Debug, clap::Args)]
pub struct ForgetArgs {
    /// All members that do not respond, or former members that crashed. Make sure that they have terminated: members
    /// that are only cut off continue as a second ring, which Removes do not reach.
    #[arg(required = true, value_name = "NAME", value_delimiter = ',')]
    names: Vec<String>,

    /// The cluster ports of some members, of which at least one is running.
    #[arg(long, required = true, value_name = "HOST:PORT,...", value_delimiter = ',')]
    join: Vec<String>,

    /// The file with the key that the members share.
    #[arg(long, value_name = "FILE")]
    key_file: PathBuf,
}

/// Runs the command.
///
/// # Errors
/// If a flag is invalid, or the ring does not accept that these members are gone.
pub async fn run(ForgetArgs { names, join, key_file }: ForgetArgs) -> anyhow::Result<()> {
    let key = file_text::read(&key_file).with_context(|| format!("reading {}", key_file.display()))?;
    // The names may be copied from a message, where commas and spaces separate them.
    let names: Vec<String> =
        names.iter().flat_map(|name| name.split_whitespace()).map(str::to_owned).collect();
    eprintln!("Asking the other members. If they agree, the ring can take over a minute to recover.");
    let ring = forget(&Join::new(join, &key, None)?, &names).await?;
    println!("The ring continues without {}. Its voters are {}.", names.join(", "), ring.voters().join(", "));
    Ok(())
}
