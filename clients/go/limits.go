package edgegateway

import (
	"fmt"

	"google.golang.org/protobuf/proto"
)

// No gateway accepts more, so this is checked before anything is sent.
const (
	valueBytesMax   = 256 << 10
	requestBytesMax = 4 << 20
)

func tooLarge(field string, size int, expected string) error {
	failed := failure(Invalid, "%s: found %d bytes, expected %s", field, size, expected)
	failed.Field, failed.Found, failed.Expected = field, fmt.Sprintf("%d bytes", size), expected
	return failed
}

// checkValue fails if the value has to be uploaded as an object. place names the write in its request.
func checkValue(value []byte, place string) error {
	if len(value) > valueBytesMax {
		return tooLarge(place+".value", len(value), fmt.Sprintf("at most %d: more is an object", valueBytesMax))
	}
	return nil
}

// checkRequest fails if gRPC would refuse the message for its size.
func checkRequest(request proto.Message) error {
	if size := proto.Size(request); size > requestBytesMax {
		return tooLarge("request", size, fmt.Sprintf("at most %d", requestBytesMax))
	}
	return nil
}
