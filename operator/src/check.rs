//! `--check`: checks that an installed operator works, for `helm test`.

use std::io::{self, Write};
use std::time::Duration;

use anyhow::{Context, bail};
use groupcache_crds::CacheCluster;
use k8s_openapi::api::coordination::v1::Lease;
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt};
use tokio::time::Instant;

use crate::args::Args;
use crate::lease;
use crate::observe::definition;

/// How long to wait for a leader to renew the Lease. Longer than a dead leader's Lease lasts.
const LEADER_TIMEOUT: Duration = Duration::from_secs(45);
/// The time between two reads of the Lease.
const PAUSE: Duration = Duration::from_millis(500);

/// Checks an installation, and prints a line for each successful check.
///
/// # Errors
/// The first check that fails.
pub async fn run(args: &Args) -> anyhow::Result<()> {
    let client = Client::try_default().await.context("cannot find the API server")?;
    let version = client.apiserver_version().await.context("the API server is not responding")?;
    print_line(&format!("the API server is reachable: {}", version.git_version))?;

    let definition = definition::read(&client).await?;
    if let Some(text) = definition::missing_fields_text(&definition::missing_fields(&definition)) {
        bail!(text);
    }
    print_line("the CustomResourceDefinition has all fields of this release")?;

    let namespaces = args.namespaces();
    if namespaces.is_empty() {
        check_list(&Api::all(client.clone()), "in all namespaces").await?;
    }
    for namespace in namespaces {
        check_list(&Api::namespaced(client.clone(), namespace), &format!("in {namespace}")).await?;
    }

    let leases = Api::namespaced(client, &args.lease_namespace);
    let leader = wait_for_leader(&leases, &args.lease_name).await?;
    print_line(&format!("{leader} leads"))?;
    Ok(())
}

async fn check_list(clusters: &Api<CacheCluster>, place: &str) -> anyhow::Result<()> {
    let result = clusters.list_metadata(&ListParams::default().limit(1)).await;
    result.with_context(|| format!("the operator may not list CacheClusters {place}"))?;
    Ok(print_line(&format!("CacheClusters can be listed {place}"))?)
}

/// Waits until the holder renews the Lease. Its timestamps are ignored, because they come from another host's clock.
async fn wait_for_leader(leases: &Api<Lease>, name: &str) -> anyhow::Result<String> {
    let started = Instant::now();
    let mut last = None;
    loop {
        let lease = leases.get_opt(name).await.with_context(|| format!("cannot read the Lease {name}"))?;
        let record = lease.as_ref().map(|lease| (lease::holder(lease).to_owned(), lease.resource_version()));
        if let (Some((last_holder, last_version)), Some((holder, version))) = (&last, &record)
            && last_holder == holder
            && last_version != version
            && !holder.is_empty()
        {
            return Ok(holder.clone());
        }
        if started.elapsed() >= LEADER_TIMEOUT {
            match record {
                Some((holder, _)) if !holder.is_empty() => {
                    bail!("{holder} holds the Lease {name} and did not renew it within {LEADER_TIMEOUT:?}")
                }
                _ => bail!(
                    "no operator took the Lease {name} within {LEADER_TIMEOUT:?}: is an operator running?"
                ),
            }
        }
        last = record.or(last);
        tokio::time::sleep(PAUSE).await;
    }
}

fn print_line(line: &str) -> io::Result<()> {
    writeln!(io::stdout(), "{line}")
}

#[cfg(test)]
mod tests {
    /// These parts of the chart are compared as text, because an API server accepts it without them, too.
    #[test]
    fn the_chart_tests_the_image_of_nodes_and_spreads_operators_by_revision() {
        let chart = |file: &str| {
            let path =
                format!("{}/../charts/groupcache-operator/templates/{file}", env!("CARGO_MANIFEST_DIR"));
            std::fs::read_to_string(path).expect("a template")
        };
        let start = r#"image: {{ include "groupcache-operator.image" (list .Values.nodeImage .Chart) | quote }}
      args: [--version]"#;
        assert!(chart("tests/check.yaml").contains(start), "`helm test` does not start the nodes' image");
        // During an upgrade, the pods that end soon would otherwise count.
        assert!(chart("deployment.yaml").contains("matchLabelKeys: [pod-template-hash]"));
    }
}
