//! Machine-readable error reasons, which distinguish failures that have the same gRPC code.

/// The domain of the reasons in an `ErrorInfo`.
pub const DOMAIN: &str = "groupcache.dev";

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
    /// The loader failed. Other nodes would ask the same loader.
    LoaderFailed = "LOADER_FAILED",
}
