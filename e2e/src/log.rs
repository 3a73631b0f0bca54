//! The log file of a child process, in the folder that all scenarios of a run share.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};

/// The end of a log file. Earlier output is skipped, because a scenario that is retried or repeated would otherwise
/// read the addresses and results of its last attempt.
#[derive(Clone, Debug)]
pub struct Log {
    path: PathBuf,
    start: u64,
}

impl Log {
    /// Opens a file for appending. The log has what is written from now on.
    pub(crate) fn append(path: PathBuf) -> io::Result<(Self, File)> {
        let file = File::options().create(true).append(true).open(&path)?;
        let start = file.metadata()?.len();
        Ok((Self { path, start }, file))
    }

    /// The path of the file.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Opens the log for reading.
    ///
    /// # Errors
    /// When the file has been deleted.
    pub fn open(&self) -> io::Result<File> {
        let mut file = File::open(&self.path)?;
        file.seek(SeekFrom::Start(self.start))?;
        Ok(file)
    }

    /// The output so far; empty if it cannot be read.
    #[must_use]
    pub fn text(&self) -> String {
        let mut text = String::new();
        if let Ok(mut file) = self.open() {
            file.read_to_string(&mut text).ok();
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    #[test]
    fn the_output_of_an_earlier_attempt_is_kept_but_not_read() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("loader.log");
        let (first, mut file) = Log::append(path.clone()).unwrap();
        file.write_all(b"first\n").unwrap();
        let (second, mut file) = Log::append(path).unwrap();
        file.write_all(b"second\n").unwrap();

        assert_eq!(first.text(), "first\nsecond\n");
        assert_eq!(second.text(), "second\n");
    }
}
