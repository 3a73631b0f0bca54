//! Who loads the missing keys of a group.

use std::sync::Arc;

use crate::caller::CallerLoader;
use crate::loader::Loader;

/// Who loads the missing keys of a group. This decides its kind.
#[derive(Clone)]
pub enum Loading {
    /// Nobody: a key-value group, which holds only what is written to it.
    None,
    /// A loader in this process.
    ByLoader(Arc<dyn Loader>),
    /// The applications that ask for the keys.
    ByCallers {
        /// Where they offer their getters.
        callers: CallerLoader,
        /// `callers`, or a loader that wraps it.
        loader: Arc<dyn Loader>,
    },
}

impl Loading {
    /// Loading by the getters that are offered to `callers`.
    #[must_use]
    pub fn by_callers(callers: Arc<CallerLoader>) -> Self {
        Loading::ByCallers { callers: CallerLoader::clone(&callers), loader: callers }
    }

    /// The loader that the group calls.
    #[must_use]
    pub fn loader(&self) -> Option<&Arc<dyn Loader>> {
        match self {
            Loading::None => None,
            Loading::ByLoader(loader) | Loading::ByCallers { loader, .. } => Some(loader),
        }
    }

    /// Where callers offer their getters.
    #[must_use]
    pub fn callers(&self) -> Option<&CallerLoader> {
        match self {
            Loading::ByCallers { callers, .. } => Some(callers),
            Loading::None | Loading::ByLoader(_) => None,
        }
    }

    /// Replaces the loader with one that wraps it.
    #[must_use]
    pub fn wrap(self, wrap: impl FnOnce(Arc<dyn Loader>) -> Arc<dyn Loader>) -> Self {
        match self {
            Loading::None => Loading::None,
            Loading::ByLoader(loader) => Loading::ByLoader(wrap(loader)),
            Loading::ByCallers { callers, loader } => Loading::ByCallers { callers, loader: wrap(loader) },
        }
    }
}
