package edgegateway

import (
	"errors"
	"fmt"
	"io"

	"edgegateway/schema"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Kind is the reason why a call failed. Test it with errors.Is(err, edgegateway.NotFound).
type Kind string

const (
	// Invalid means that the request is invalid. Error.Field names the offending field.
	Invalid Kind = "invalid"
	// NotFound means that there is no such key, version or lease.
	NotFound Kind = "not found"
	// Changed means that another client has changed the key in the meantime. Read it again before retrying.
	Changed Kind = "changed meanwhile"
	// Denied means that the application is not permitted to do this, or its ID or secret is not recognised.
	Denied Kind = "denied"
	// Full means that a quota or rate limit was exceeded, or the disk is full.
	Full Kind = "full"
	// Unavailable means that no gateway responded in time. The request had no effect.
	Unavailable Kind = "unavailable"
	// Unknown means that the request may have been applied. Read the current state before retrying.
	Unknown Kind = "unknown: it may have happened"
	// Compacted means that the changes from that revision are no longer retained. Read the keys again and watch from
	// the new revision.
	Compacted Kind = "compacted"
	// Damaged means that the content was corrupted in transfer.
	Damaged Kind = "damaged"
)

func (kind Kind) Error() string { return string(kind) }

// Error is the error that a failed call returns.
type Error struct {
	Kind Kind
	Text string
	// Field is the offending field of the request, such as "write.key"; Found and Expected describe its actual and
	// expected value. Each is empty if unknown.
	Field, Found, Expected string

	cause              error
	isNotAuthenticated bool
	isTimeout          bool
}

func (callErr *Error) Error() string { return callErr.Text }

// Is reports whether target is the error's Kind.
func (callErr *Error) Is(target error) bool { return target == callErr.Kind }

// Unwrap returns the context's error if the call failed because its context ended.
func (callErr *Error) Unwrap() error { return callErr.cause }

func newError(kind Kind, format string, args ...any) *Error {
	return &Error{Kind: kind, Text: fmt.Sprintf(format, args...)}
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

// kindByCode classifies errors from gRPC itself, or from a peer that is not a gateway.
var kindByCode = map[codes.Code]Kind{
	codes.InvalidArgument:   Invalid,
	codes.Unimplemented:     Invalid,
	codes.NotFound:          NotFound,
	codes.PermissionDenied:  Denied,
	codes.Unauthenticated:   Denied,
	codes.ResourceExhausted: Full,
}

// errorOf converts a gRPC error to an *Error. Its Kind is Unknown if the request may have been applied.
func errorOf(err error) *Error {
	if sdkErr, ok := errors.AsType[*Error](err); ok {
		return sdkErr
	}
	if errors.Is(err, io.EOF) {
		return newError(Unknown, "the gateway ended the stream")
	}
	grpcStatus := status.Convert(err)
	callErr := &Error{Text: grpcStatus.Message(), Kind: kindByCode[grpcStatus.Code()]}
	if callErr.Text == "" {
		callErr.Text = grpcStatus.Code().String()
	}
	callErr.isNotAuthenticated = grpcStatus.Code() == codes.Unauthenticated
	for _, detail := range grpcStatus.Details() {
		if fault, isFault := detail.(*schema.Fault); isFault && !callErr.isNotAuthenticated {
			callErr.setFault(fault)
		}
	}
	if callErr.Kind == "" {
		callErr.Kind = Unknown
	}
	return callErr
}

// errorOfStatus converts a gateway's error status to an *Error.
func errorOfStatus(status *schema.ErrorStatus) *Error {
	callErr := &Error{Text: status.GetMessage()}
	for _, detail := range status.GetDetails() {
		fault := &schema.Fault{}
		if detail.UnmarshalTo(fault) == nil {
			callErr.setFault(fault)
		}
	}
	if callErr.Kind == "" {
		callErr.Kind = Unknown
	}
	return callErr
}

func (callErr *Error) setFault(fault *schema.Fault) {
	callErr.Kind = kindByReason[fault.GetReason()]
	callErr.Field, callErr.Found, callErr.Expected = fault.GetField(), fault.GetFound(), fault.GetExpected()
}
