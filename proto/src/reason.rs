//! Machine-readable error reasons, which distinguish failures that have the same gRPC code.

use std::collections::HashMap;

use crate::cache::SourceStatus;

/// The domain of the reasons in an `ErrorInfo`.
pub const DOMAIN: &str = "groupcache.dev";

/// The group is full and forbids eviction; nothing was changed. It is not a [`Reason`], because a new variant would
/// break applications that match all of them.
pub const GROUP_FULL: &str = "GROUP_FULL";

/// The node, or the key's owner, is short of CPU and shed the call; nothing was changed. Like [`GROUP_FULL`], it is not
/// a [`Reason`].
pub const BUSY: &str = "BUSY";

macro_rules! reasons {
    ($($(#[$doc:meta])* $name:ident = $text:literal,)*) => {
        /// Why a node failed a call.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Reason {
            $($(#[$doc])* $name,)*
        }

        impl Reason {
            /// The reason in an `ErrorInfo`.
            #[must_use]
            pub const fn as_str(self) -> &'static str {
                match self {
                    $(Reason::$name => $text,)*
                }
            }

            /// Parses the reason in an `ErrorInfo`. `None` for a reason of a newer release.
            #[must_use]
            pub fn parse(text: &str) -> Option<Self> {
                match text {
                    $($text => Some(Reason::$name),)*
                    _ => None,
                }
            }
        }
    };
}

reasons! {
    /// The key is invalid.
    BadKey = "BAD_KEY",
    /// Another part of the request is invalid.
    BadRequest = "BAD_REQUEST",
    /// The token does not allow the call.
    NotAllowed = "NOT_ALLOWED",
    /// The group's settings forbid a Flush.
    FlushForbidden = "FLUSH_FORBIDDEN",
    /// There is no token, or an unknown one.
    Unauthenticated = "UNAUTHENTICATED",
    /// There is no such group.
    UnknownGroup = "UNKNOWN_GROUP",
    /// Some nodes did not acknowledge an invalidation or write.
    Partial = "PARTIAL",
    /// The value exceeds the group's limit.
    ValueTooLarge = "VALUE_TOO_LARGE",
    /// The fill token is no longer valid.
    TokenLapsed = "TOKEN_LAPSED",
    /// The fill token belongs to another key.
    TokenForeign = "TOKEN_FOREIGN",
    /// A newer version of the source is known.
    Outdated = "OUTDATED",
    /// The current value does not satisfy the write's precondition.
    Condition = "CONDITION",
    /// The value is not a 64-bit integer, or the sum would overflow.
    NotANumber = "NOT_A_NUMBER",
    /// The owner of the key can never store the value of a Set.
    CannotSet = "CANNOT_SET",
    /// The cluster has Go processes, which do not support the call.
    Unsupported = "UNSUPPORTED",
    /// The memory budget for requests is exhausted.
    NoRoom = "NO_ROOM",
    /// The value has a content encoding.
    Encoded = "ENCODED",
    /// The total size of the response's values is too large.
    TooLarge = "TOO_LARGE",
    /// The node has no membership yet.
    NotReady = "NOT_READY",
    /// The deadline passed.
    Deadline = "DEADLINE",
    /// Too many loads are running.
    Overloaded = "OVERLOADED",
    /// The call may not load, and the key is not cached.
    NotCached = "NOT_CACHED",
    /// The loader failed. Other nodes would ask the same loader.
    LoaderFailed = "LOADER_FAILED",
}

impl SourceStatus {
    /// The fields that are set, as the metadata of an `ErrorInfo`.
    #[must_use]
    pub fn into_metadata(self) -> HashMap<String, String> {
        let fields = [
            ("about_key", self.about_key.then(|| "true".to_owned())),
            ("is_private", self.is_private.then(|| "true".to_owned())),
            ("http_status", (self.http_status != 0).then(|| self.http_status.to_string())),
            ("location", Some(self.location).filter(|location| !location.is_empty())),
        ];
        fields.into_iter().filter_map(|(name, text)| Some((name.to_owned(), text?))).collect()
    }

    /// Reads the metadata of an `ErrorInfo`.
    #[must_use]
    pub fn from_metadata(mut metadata: HashMap<String, String>) -> Self {
        SourceStatus {
            about_key: metadata.get("about_key").is_some_and(|text| text == "true"),
            is_private: metadata.get("is_private").is_some_and(|text| text == "true"),
            http_status: metadata.get("http_status").and_then(|text| text.parse().ok()).unwrap_or_default(),
            location: metadata.remove("location").unwrap_or_default(),
        }
    }
}
