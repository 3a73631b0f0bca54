// Package cachepb has the messages of cache.proto. `cargo xtask codegen` generates them.
//
// They are registered under another protobuf package and file name. Otherwise a program that also has its own stubs of
// cache.proto would panic at startup.
package cachepb

// Names on the wire, which the generated code does not have because of that.
const (
	Service           = "groupcache.v1.CacheService"
	PartialDetailType = "groupcache.v1.PartialDetail"
	ErrorDomain       = "groupcache.dev"
)

// The reasons of failures.
const (
	ReasonBadKey        = "BAD_KEY"
	ReasonBadRequest    = "BAD_REQUEST"
	ReasonDeadline      = "DEADLINE"
	ReasonLoaderFailed  = "LOADER_FAILED"
	ReasonNotANumber    = "NOT_A_NUMBER"
	ReasonNotReady      = "NOT_READY"
	ReasonOutdated      = "OUTDATED"
	ReasonPartial       = "PARTIAL"
	ReasonTooLarge      = "TOO_LARGE"
	ReasonUnknownGroup  = "UNKNOWN_GROUP"
	ReasonValueTooLarge = "VALUE_TOO_LARGE"
)
