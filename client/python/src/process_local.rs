//! Keeps a forked child from using or dropping what belongs to a thread of its parent.

use std::cell::RefCell;
use std::{mem, process};

use pyo3::exceptions::PyRuntimeError;
use pyo3::prelude::*;

thread_local! {
    static PROCESS: RefCell<(forkguard::Guard, u32)> = RefCell::new((forkguard::new(), process::id()));
}

/// The id of this process. A call needs it about ten times, so the kernel is asked only after a fork.
#[pyfunction]
pub(crate) fn process_id() -> u32 {
    PROCESS.with_borrow_mut(|(guard, pid)| {
        if guard.detected_fork() {
            *pid = process::id();
        }
        *pid
    })
}

/// A value that a forked child leaks. Its destructor could wait for a thread that the child lacks, or change the epoll
/// instance that it shares with its parent.
pub(crate) struct ProcessLocal<T> {
    value: Option<T>,
    pid: u32,
}

impl<T> ProcessLocal<T> {
    pub(crate) fn new(value: T) -> Self {
        ProcessLocal { value: Some(value), pid: process_id() }
    }

    pub(crate) fn is_inherited(&self) -> bool {
        self.pid != process_id()
    }

    pub(crate) fn get(&self) -> PyResult<&T> {
        match &self.value {
            Some(value) if !self.is_inherited() => Ok(value),
            _ => Err(PyRuntimeError::new_err("a call to the cache cannot continue in a forked child")),
        }
    }
}

impl<T> Drop for ProcessLocal<T> {
    fn drop(&mut self) {
        if self.is_inherited() {
            mem::forget(self.value.take());
        }
    }
}
