//! Saves the kernel settings that kubelet changes, before the first cluster starts, and restores them after the last.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::cluster::plan::Paths;
use crate::cluster::registry;

/// The settings below /proc/sys that kubelet changes when it starts.
const SETTINGS: [&str; 6] = [
    "kernel/panic",
    "kernel/panic_on_oops",
    "kernel/keys/root_maxbytes",
    "kernel/keys/root_maxkeys",
    "vm/overcommit_memory",
    "vm/panic_on_oom",
];

type Values = BTreeMap<String, String>;

/// Saves the current settings. If another cluster is running, kubelet has already changed them: then the values that
/// were saved for that cluster are copied.
///
/// # Errors
/// When the file cannot be written.
pub(crate) fn save(name: &str) -> Result<()> {
    let others = registry::names().into_iter().filter(|other| other != name);
    let values = others.filter_map(|other| read(&other)).next().unwrap_or_else(current);
    fs::write(file(name), serde_json::to_vec_pretty(&values)?).context("saving the kernel settings")
}

/// Restores the saved settings, unless another cluster is running.
///
/// # Errors
/// When a setting that changed cannot be written.
pub(crate) fn restore(name: &str) -> Result<()> {
    if registry::names().into_iter().any(|other| other != name) {
        return Ok(());
    }
    let Some(values) = read(name) else { return Ok(()) };
    for (setting, before) in changed(&values, &current()) {
        let path = Path::new("/proc/sys").join(&setting);
        fs::write(&path, &before).with_context(|| format!("restoring {} to {before}", path.display()))?;
    }
    Ok(())
}

/// The settings that have changed, with their earlier values.
fn changed(before: &Values, now: &Values) -> Values {
    let differs = |(setting, value): &(&String, &String)| now.get(*setting) != Some(*value);
    before.iter().filter(differs).map(|(setting, value)| (setting.clone(), value.clone())).collect()
}

fn current() -> Values {
    let read = |setting: &str| fs::read_to_string(Path::new("/proc/sys").join(setting)).ok();
    let settings = SETTINGS.iter().filter_map(|setting| Some(((*setting).to_owned(), read(setting)?)));
    settings.map(|(setting, value)| (setting, value.trim().to_owned())).collect()
}

fn read(name: &str) -> Option<Values> {
    serde_json::from_slice(&fs::read(file(name)).ok()?).ok()
}

fn file(name: &str) -> PathBuf {
    Paths::new(name).state.join("kernel-settings.json")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_changed_settings_are_restored() {
        let values =
            |panic: &str| Values::from([("kernel/panic".into(), panic.into()), ("vm/x".into(), "1".into())]);

        assert_eq!(changed(&values("0"), &values("10")), Values::from([("kernel/panic".into(), "0".into())]));
        assert!(changed(&values("0"), &values("0")).is_empty());
    }
}
