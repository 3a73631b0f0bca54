//! Snapshots on disk: the one that this node stores, and the ledger mounted into its pod. Reads are validated and
//! writes are atomic.

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use groupcache_process::log_limiter::LogLimiter;
use groupcache_proto::cluster::SignedSnapshot;
use groupcache_proto::convert;
use groupcache_ring::Snapshot;
use prost::Message;
use tokio::sync::watch;

use crate::membership::{AdoptedSnapshot, Membership, REPEAT_WARNING_AFTER};

/// Name of the file that this node writes.
const FILE_NAME: &str = "snapshot.pb";

/// Larger files are rejected: 1024 members and 64 groups need far less.
const MAX_FILE_BYTES: u64 = 16 << 20;

/// Interval for rereading a mounted ledger while there is no snapshot. The kubelet updates it within about a minute.
const READ_INTERVAL: Duration = Duration::from_secs(5);

/// A snapshot on disk.
#[derive(Clone, Debug)]
pub struct SnapshotFile {
    path: PathBuf,
}

impl SnapshotFile {
    /// The snapshot that this node stores in `folder`, which is created if missing.
    #[must_use]
    pub fn stored_in(folder: &Path) -> Self {
        SnapshotFile { path: folder.join(FILE_NAME) }
    }

    /// The snapshot in this file.
    #[must_use]
    pub fn at(path: impl Into<PathBuf>) -> Self {
        SnapshotFile { path: path.into() }
    }

    /// Offers the file's snapshot to `membership`, and logs the outcome.
    pub fn offer_to(&self, membership: &Membership) {
        let file = self.path.display();
        match self.read() {
            Ok(Some(signed)) => {
                let outcome = membership.offer(signed);
                tracing::info!(%file, outcome = outcome.as_str(), "read the initial snapshot");
            }
            Ok(None) => tracing::debug!(%file, "there is no initial snapshot"),
            Err(error) => tracing::warn!(%file, %error, "the snapshot in this file cannot be used"),
        }
    }

    /// Keeps offering the file's snapshot until the node has adopted one, from this file or from a push.
    pub async fn offer_until_adopted(self, membership: Arc<Membership>) {
        while membership.in_force().is_none() {
            tokio::time::sleep(READ_INTERVAL).await;
            let file = self.clone();
            let membership = Arc::clone(&membership);
            // It fails only while the runtime shuts down.
            let _ = tokio::task::spawn_blocking(move || file.offer_to(&membership)).await;
        }
    }

    /// Reads the snapshot; `None` if there is no file.
    ///
    /// # Errors
    /// If the file cannot be read, or is damaged.
    pub fn read(&self) -> io::Result<Option<SignedSnapshot>> {
        let bytes = match fs::metadata(&self.path) {
            Ok(found) if found.len() > MAX_FILE_BYTES => {
                return Err(io::Error::other(format!("it is larger than {MAX_FILE_BYTES} bytes")));
            }
            Ok(_) => fs::read(&self.path)?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error),
        };
        let signed = SignedSnapshot::decode(bytes.as_slice()).map_err(io::Error::other)?;
        convert::open(&signed).map_err(io::Error::other)?;
        Ok(Some(signed))
    }

    /// The membership in it; `None` if there is none, or it cannot be used, which is logged.
    #[must_use]
    pub fn membership(&self) -> Option<Snapshot> {
        let parse = |signed: SignedSnapshot| convert::membership(&convert::open(&signed).ok()?).ok();
        let read = self.read();
        if let Err(error) = &read {
            tracing::warn!(file = %self.path.display(), %error, "the snapshot in this file cannot be used");
        }
        read.ok().flatten().and_then(parse)
    }

    /// Replaces the stored snapshot.
    ///
    /// # Errors
    /// If it cannot be written; the previous one is still there.
    pub fn write(&self, signed: &SignedSnapshot) -> io::Result<()> {
        if let Some(folder) = self.path.parent() {
            fs::create_dir_all(folder)?;
        }
        let temporary = self.path.with_extension("new");
        let mut file = fs::File::create(&temporary)?;
        file.write_all(&signed.encode_to_vec())?;
        // Without this, a crash of the host could leave an empty file under the final name.
        file.sync_all()?;
        fs::rename(&temporary, &self.path)
    }

    /// Stores each adopted snapshot. If the disk is slow, intermediate ones are skipped.
    pub async fn store_changes(self, mut in_force: watch::Receiver<Option<Arc<AdoptedSnapshot>>>) {
        let log_limiter = LogLimiter::new(REPEAT_WARNING_AFTER);
        while in_force.changed().await.is_ok() {
            let Some(snapshot) = in_force.borrow_and_update().clone() else { continue };
            let file = self.clone();
            let written = tokio::task::spawn_blocking(move || file.write(&snapshot.signed)).await;
            let error = match written {
                Ok(Ok(())) => continue,
                Ok(Err(error)) => error.to_string(),
                Err(error) => error.to_string(),
            };
            if log_limiter.is_due(&error) {
                tracing::warn!(file = %self.path.display(), error, "the membership could not be stored, so this node does not know it after a restart");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use groupcache_proto::cluster::Configuration;
    use groupcache_ring::{Member, Version};

    use super::*;
    use crate::membership::ThisProcess;
    use crate::metrics::SnapshotMetrics;

    #[test]
    fn a_snapshot_is_read_back_and_damage_is_detected() {
        let folder = tempfile::tempdir().unwrap();
        let file = SnapshotFile::stored_in(&folder.path().join("created-if-missing"));
        assert_eq!(file.read().unwrap(), None);
        let signed = SignedSnapshot { key_id: "k".into(), ..Default::default() };
        file.write(&signed).unwrap();
        assert_eq!(file.read().unwrap(), Some(signed));
        fs::write(&file.path, [0xFF; 64]).unwrap();
        assert!(file.read().is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn a_ledger_that_is_mounted_late_is_found() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("snapshot");
        let me = ThisProcess::new("a", "");
        let membership =
            Arc::new(Membership::new(me, 1 << 20, SnapshotMetrics::default(), Box::new(|_, _| ())));
        let ledger = SnapshotFile::at(&path);
        ledger.offer_to(&membership);
        assert!(membership.in_force().is_none());

        let reading = tokio::spawn(ledger.offer_until_adopted(Arc::clone(&membership)));
        let members = vec![Member::active("a", "a:8081")];
        let snapshot =
            Snapshot::new("uid", Version::new(1, 1), Version::PROVISIONAL, vec![], members).unwrap();
        let wire = convert::snapshot_to_wire(&snapshot, Configuration::default());
        fs::write(&path, convert::unsigned(&wire).encode_to_vec()).unwrap();
        reading.await.unwrap();
        assert_eq!(membership.version(), Version::new(1, 1));
    }
}
