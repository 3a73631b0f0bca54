//! Watches the cluster file for changes.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::Context;

use crate::start::file_text;

/// The file is small, and no editor saves more often.
const READ_INTERVAL: Duration = Duration::from_millis(300);

/// The file, or none.
#[derive(Debug)]
pub(super) struct WatchedFile {
    path: Option<PathBuf>,
    text: String,
    /// New content that was read once. It counts only when it is read a second time, because editors may delete a file
    /// briefly while saving.
    unconfirmed: Option<String>,
    last_read: Instant,
}

impl WatchedFile {
    pub(super) fn new(path: Option<PathBuf>) -> Self {
        WatchedFile { path, text: String::new(), unconfirmed: None, last_read: Instant::now() }
    }

    /// The file's name for messages.
    pub(super) fn name(&self) -> String {
        self.path.as_ref().map_or_else(|| "the example".to_owned(), |path| path.display().to_string())
    }

    /// Reads the file for the first time; without a file it returns `default`.
    ///
    /// # Errors
    /// If it cannot be read.
    pub(super) fn read(&mut self, default: &str) -> anyhow::Result<String> {
        self.text = match &self.path {
            Some(path) => file_text::read(path).with_context(|| format!("cannot read {}", path.display()))?,
            None => default.to_owned(),
        };
        Ok(self.text.clone())
    }

    /// The new content if the file has changed, or the error if it has become unreadable. Each is returned once.
    pub(super) fn changed(&mut self) -> Option<anyhow::Result<String>> {
        // Standard input is read only once.
        let path = self.path.as_deref().filter(|path| *path != Path::new("-"))?;
        if self.last_read.elapsed() < READ_INTERVAL {
            return None;
        }
        self.last_read = Instant::now();
        let read = file_text::read(path);
        let now = match &read {
            Ok(text) => text.clone(),
            Err(error) => format!("{error:#}"),
        };
        if now == self.text {
            self.unconfirmed = None;
            return None;
        }
        if self.unconfirmed.as_ref() != Some(&now) {
            self.unconfirmed = Some(now);
            return None;
        }
        self.unconfirmed = None;
        self.text = now;
        Some(read)
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_change_is_reported_once_when_it_is_read_twice() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("cache.yaml");
        fs::write(&path, "a").unwrap();
        let mut file = WatchedFile::new(Some(path.clone()));
        assert_eq!(file.read("").unwrap(), "a");
        let mut look = || {
            file.last_read = Instant::now().checked_sub(READ_INTERVAL).unwrap();
            file.changed().map(|text| text.map_err(|error| format!("{error:#}")))
        };
        assert_eq!(look(), None);
        fs::write(&path, "b").unwrap();
        assert_eq!((look(), look(), look()), (None, Some(Ok("b".to_owned())), None));
        // Deleted for a moment.
        fs::remove_file(&path).unwrap();
        assert_eq!(look(), None);
        fs::write(&path, "b").unwrap();
        assert_eq!((look(), look()), (None, None));
        fs::remove_file(&path).unwrap();
        look();
        assert!(look().is_some_and(|result| result.is_err()), "a deleted file is reported");
        assert_eq!(look(), None);
    }
}
