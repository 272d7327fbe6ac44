package edgegateway

import (
	"fmt"

	"google.golang.org/protobuf/proto"
)

// No gateway accepts larger sizes, so the client checks them before sending anything.
const (
	valueBytesMax   = 256 << 10
	requestBytesMax = 4 << 20
)

func tooLarge(field string, size int, expected string) error {
	callErr := newError(Invalid, "%s: found %d bytes, expected %s", field, size, expected)
	callErr.Field, callErr.Found, callErr.Expected = field, fmt.Sprintf("%d bytes", size), expected
	return callErr
}

// checkValue fails if the value has to be uploaded as an object. field is the write's path in the request.
func checkValue(value []byte, field string) error {
	if len(value) > valueBytesMax {
		return tooLarge(field+".value", len(value), fmt.Sprintf("at most %d: store larger data as an object", valueBytesMax))
	}
	return nil
}

// checkRequest fails if gRPC would reject the message as too large.
func checkRequest(request proto.Message) error {
	if size := proto.Size(request); size > requestBytesMax {
		return tooLarge("request", size, fmt.Sprintf("at most %d", requestBytesMax))
	}
	return nil
}
