package edgegateway

import (
	"errors"
	"fmt"
	"io"

	"edgegateway/schema"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Kind is why a call failed: `errors.Is(err, edgegateway.NotFound)`.
type Kind string

const (
	// Invalid: something in the request cannot be. Error.Field says what.
	Invalid Kind = "invalid"
	// NotFound: there is no such key, version or lease.
	NotFound Kind = "not found"
	// Changed: somebody else changed the key meanwhile. Read it again, then decide anew.
	Changed Kind = "changed meanwhile"
	// Denied: the application may not do this, or nobody knows its id and secret.
	Denied Kind = "denied"
	// Full: a quota, a rate or the disk.
	Full Kind = "full"
	// Unavailable: no gateway answered in time. Nothing happened.
	Unavailable Kind = "unavailable"
	// Unknown: no gateway said how it went. Read what is there before you do it again.
	Unknown Kind = "unknown: it may have happened"
	// Compacted: the changes from that revision on are no longer kept. Read the keys again, and watch from there.
	Compacted Kind = "compacted"
	// Damaged: content did not arrive as it was sent.
	Damaged Kind = "damaged"
)

func (kind Kind) Error() string { return string(kind) }

// Error is what failed calls return.
type Error struct {
	Kind Kind
	Text string
	// Of the request, such as "write.key", with what it has and what it should have; empty where that is not known.
	Field, Found, Expected string

	cause              error
	isNotAuthenticated bool
	isSilent           bool
}

func (failed *Error) Error() string { return failed.Text }

// Is compares with a Kind.
func (failed *Error) Is(target error) bool { return target == failed.Kind }

// Unwrap gives the error of a context that ended.
func (failed *Error) Unwrap() error { return failed.cause }

func failure(kind Kind, format string, words ...any) *Error {
	return &Error{Kind: kind, Text: fmt.Sprintf(format, words...)}
}

var kindByReason = map[schema.Reason]Kind{
	schema.Reason_REASON_INVALID:     Invalid,
	schema.Reason_REASON_NOT_FOUND:   NotFound,
	schema.Reason_REASON_CHANGED:     Changed,
	schema.Reason_REASON_DENIED:      Denied,
	schema.Reason_REASON_FULL:        Full,
	schema.Reason_REASON_UNAVAILABLE: Unavailable,
	schema.Reason_REASON_UNKNOWN:     Unknown,
	schema.Reason_REASON_COMPACTED:   Compacted,
}

// Where what answered is no gateway, or gRPC itself.
var kindByCode = map[codes.Code]Kind{
	codes.InvalidArgument:   Invalid,
	codes.Unimplemented:     Invalid,
	codes.NotFound:          NotFound,
	codes.PermissionDenied:  Denied,
	codes.Unauthenticated:   Denied,
	codes.ResourceExhausted: Full,
}

// errorOf says what gRPC means. Where nobody knows whether it happened: Unknown.
func errorOf(err error) *Error {
	var known *Error
	if errors.As(err, &known) {
		return known
	}
	if errors.Is(err, io.EOF) {
		return failure(Unknown, "the gateway ended the stream")
	}
	said := status.Convert(err)
	failed := &Error{Text: said.Message(), Kind: kindByCode[said.Code()]}
	if failed.Text == "" {
		failed.Text = said.Code().String()
	}
	failed.isNotAuthenticated = said.Code() == codes.Unauthenticated
	for _, detail := range said.Details() {
		if fault, isFault := detail.(*schema.Fault); isFault && !failed.isNotAuthenticated {
			failed.take(fault)
		}
	}
	if failed.Kind == "" {
		failed.Kind = Unknown
	}
	return failed
}

// errorOfStatus is as errorOf, for what a gateway says itself.
func errorOfStatus(status *schema.ErrorStatus) *Error {
	failed := &Error{Text: status.GetMessage()}
	for _, detail := range status.GetDetails() {
		fault := &schema.Fault{}
		if detail.UnmarshalTo(fault) == nil {
			failed.take(fault)
		}
	}
	if failed.Kind == "" {
		failed.Kind = Unknown
	}
	return failed
}

func (failed *Error) take(fault *schema.Fault) {
	failed.Kind = kindByReason[fault.GetReason()]
	failed.Field, failed.Found, failed.Expected = fault.GetField(), fault.GetFound(), fault.GetExpected()
}
