// Decodes LeaseResponses.

package wire

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"groupcache.example/client/go/internal/cachepb"
)

// Field numbers of LeaseResponse and Loan.
const (
	leaseInvalidations = 1
	leaseRenewal       = 2
	leaseLoans         = 3
	leaseID            = 4

	loanCallID   = 1
	loanIndex    = 2
	loanSequence = 3
	loanTTL      = 4
	loanTags     = 5
)

// Lease is a LeaseResponse.
type Lease struct {
	// Present is false if the message has no LeaseResponse.
	Present       bool
	ID            []byte
	Invalidations []*cachepb.Invalidation
	Renewal       *cachepb.Renewal
	Loans         []Loan
}

// Loan allows the client to keep the result for one key of a call.
type Loan struct {
	CallID    uint64
	Index     uint64
	Sequence  uint64
	TTLMillis uint64
	Tags      []string
}

func (l *Lease) decode(message []byte) error {
	l.Present = true
	field := fieldScanner{rest: message}
	var err error
	for err == nil && field.next() {
		switch field.number {
		case leaseInvalidations:
			invalidation := new(cachepb.Invalidation)
			l.Invalidations = append(l.Invalidations, invalidation)
			err = proto.Unmarshal(field.bytes, invalidation)
		case leaseRenewal:
			l.Renewal = new(cachepb.Renewal)
			err = proto.Unmarshal(field.bytes, l.Renewal)
		case leaseID:
			l.ID = slices.Clone(field.bytes)
		case leaseLoans:
			l.Loans = append(l.Loans, Loan{})
			err = l.Loans[len(l.Loans)-1].decode(field.bytes)
		}
	}
	return cmp.Or(err, field.err)
}

func (l *Loan) decode(message []byte) error {
	field := fieldScanner{rest: message}
	for field.next() {
		switch field.number {
		case loanCallID:
			l.CallID = field.varint
		case loanIndex:
			l.Index = field.varint
		case loanSequence:
			l.Sequence = field.varint
		case loanTTL:
			l.TTLMillis = field.varint
		case loanTags:
			l.Tags = append(l.Tags, string(field.bytes))
		}
	}
	return field.err
}
