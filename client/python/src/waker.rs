//! Wakes a Python thread or event loop through a pipe, without the GIL.

use std::io::{self, PipeReader, PipeWriter, Read, Write};
use std::mem;
use std::os::fd::{AsRawFd, RawFd};
use std::sync::Arc;

use parking_lot::Mutex;
use pyo3::prelude::*;

use crate::process_local::ProcessLocal;

/// The ids of the calls that have an event. The pipe holds one byte while there are any, so it never fills up.
pub(crate) struct ReadyCalls {
    ids: Mutex<Vec<u64>>,
    reader: PipeReader,
    writer: PipeWriter,
}

impl ReadyCalls {
    pub(crate) fn push(&self, id: u64) {
        let mut ids = self.ids.lock();
        let was_empty = ids.is_empty();
        ids.push(id);
        drop(ids);
        if was_empty {
            // It cannot fail while this owns both ends.
            let _ = (&self.writer).write_all(&[0]);
        }
    }
}

/// Python's end of the pipe.
#[pyclass(frozen)]
pub(crate) struct Waker {
    pub(crate) ready: ProcessLocal<Arc<ReadyCalls>>,
}

#[pymethods]
impl Waker {
    #[new]
    fn new() -> PyResult<Self> {
        let (reader, writer) = io::pipe()?;
        Ok(Waker { ready: ProcessLocal::new(Arc::new(ReadyCalls { ids: Mutex::default(), reader, writer })) })
    }

    fn fileno(&self) -> PyResult<RawFd> {
        Ok(self.ready.get()?.reader.as_raw_fd())
    }

    fn is_inherited(&self) -> bool {
        self.ready.is_inherited()
    }

    /// Forgets the ready calls. Call it after reading the byte from the pipe.
    fn clear(&self) -> PyResult<()> {
        self.ready.get()?.ids.lock().clear();
        Ok(())
    }

    /// Returns the ready calls. Call it when the pipe is readable.
    fn take(&self) -> PyResult<Vec<u64>> {
        let ready = self.ready.get()?;
        // After a spurious wake-up, the read would block.
        if ready.ids.lock().is_empty() {
            return Ok(Vec::new());
        }
        (&ready.reader).read_exact(&mut [0])?;
        Ok(mem::take(&mut ready.ids.lock()))
    }
}
