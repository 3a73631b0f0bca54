//! Pinned defaults: those that a cluster stays on while a canary tests new ones.

/// The defaults that a cluster is pinned to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PinnedDefaults {
    /// The image.
    pub image: String,
    /// A message that says what the new defaults are waiting for.
    pub until: String,
    /// Whether pods must not be replaced either, because the new operator release has changed their template.
    pub pins_pods: bool,
}

impl PinnedDefaults {
    /// Why ready pods must not be replaced yet, if that is the case.
    #[must_use]
    pub fn pods_wait(&self) -> Option<&str> {
        self.pins_pods.then_some(self.until.as_str())
    }
}
