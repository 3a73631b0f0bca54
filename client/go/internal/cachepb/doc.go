// Package cachepb has the messages of the package groupcache.v1. `cargo xtask codegen` generates them.
//
// They are registered under another protobuf package and file name. Otherwise a program that also has its own stubs of
// that package would panic at startup.
package cachepb

// Names on the wire, which the generated code does not have because of that.
const (
	Service           = "groupcache.v1.CacheService"
	SessionService    = "groupcache.v1.SessionService"
	PartialDetailType = "groupcache.v1.PartialDetail"
	ErrorDomain       = "groupcache.dev"
)

// The reasons of failures.
const (
	ReasonBadKey        = "BAD_KEY"
	ReasonBadRequest    = "BAD_REQUEST"
	ReasonBusy          = "BUSY"
	ReasonDeadline      = "DEADLINE"
	ReasonGroupFull     = "GROUP_FULL"
	ReasonLoaderFailed  = "LOADER_FAILED"
	ReasonNoRoom        = "NO_ROOM"
	ReasonNotANumber    = "NOT_A_NUMBER"
	ReasonNotCached     = "NOT_CACHED"
	ReasonNotReady      = "NOT_READY"
	ReasonOutdated      = "OUTDATED"
	ReasonPartial       = "PARTIAL"
	ReasonTooLarge      = "TOO_LARGE"
	ReasonUnknownGroup  = "UNKNOWN_GROUP"
	ReasonValueTooLarge = "VALUE_TOO_LARGE"
)
