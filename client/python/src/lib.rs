//! The extension module `groupcache._native`, which runs the Rust client for the Python package.
//!
//! The client has its own thread, which never touches the interpreter. So it acknowledges invalidations while Python is
//! busy, and cannot crash an interpreter that exits. In turn, no function here waits for the network or releases the
//! GIL: Python starts a call, waits on a pipe, and polls the call for a load to run or for its result.

mod call;
mod client;
mod failure;
mod late_results;
mod process_local;
mod request;
mod runtime;
mod settings;
mod values;
mod waker;
mod warnings;

use pyo3::prelude::*;

// The GIL ensures that no other Python thread is inside this module during a fork.
#[pymodule(gil_used = true)]
fn _native(module: &Bound<'_, PyModule>) -> PyResult<()> {
    module.add_function(wrap_pyfunction!(process_local::process_id, module)?)?;
    module.add_class::<call::Call>()?;
    module.add_class::<call::Done>()?;
    module.add_class::<call::Load>()?;
    module.add_class::<client::Client>()?;
    module.add_class::<failure::Failure>()?;
    module.add_class::<request::Request>()?;
    module.add_class::<settings::Options>()?;
    module.add_class::<settings::Settings>()?;
    module.add_class::<values::Loaded>()?;
    module.add_class::<values::Lookup>()?;
    module.add_class::<waker::Waker>()
}
