// Package edgegateway wraps the C library with cgo. Client.Call takes the names and arguments in clients/c/README.md.
//
// Go programs can use clients/go instead, which needs no C library.
package edgegateway

/*
#cgo CFLAGS: -I${SRCDIR}/..
#cgo LDFLAGS: -ledge_gateway_c
#include <stdlib.h>
#include "edge_gateway.h"
*/
import "C"

import (
	"encoding/json"
	"unsafe"
)

// Status is the outcome of a call, an eg_status.
type Status int

// Error is the error that a failed call returns.
type Error struct {
	Status                       Status
	Text, Field, Found, Expected string
}

func (callErr *Error) Error() string { return callErr.Text }

// Client is a client of the C library. It is safe for concurrent use.
type Client struct{ client *C.eg_client }

// Open creates a client. The options are those of eg_open.
func Open(options map[string]any) (*Client, error) {
	text, err := json.Marshal(options)
	if err != nil {
		return nil, err
	}
	cOptions := C.CString(string(text))
	defer C.free(unsafe.Pointer(cOptions))
	var client *C.eg_client
	var cError *C.char
	if status := C.eg_open(cOptions, &client, &cError); status != C.EG_OK {
		return nil, errorOf(status, cError)
	}
	return &Client{client}, nil
}

// Close closes the client. No other call may be in progress.
func (client *Client) Close() { C.eg_close(client.client) }

// Call executes a call and decodes its response into result, like json.Unmarshal. In a *any, *[]any or
// *map[string]any, integers beyond ±2⁵³ are int64 or uint64 instead of float64.
func (client *Client) Call(name string, arguments, result any) error {
	text, err := json.Marshal(arguments)
	if err != nil {
		return err
	}
	cName, cArguments := C.CString(name), C.CString(string(text))
	defer C.free(unsafe.Pointer(cName))
	defer C.free(unsafe.Pointer(cArguments))
	var cResult, cError *C.char
	if status := C.eg_call(client.client, cName, cArguments, &cResult, &cError); status != C.EG_OK {
		return errorOf(status, cError)
	}
	defer C.eg_free(cResult)
	return decode(C.GoString(cResult), result)
}

func errorOf(status C.eg_status, text *C.char) error {
	defer C.eg_free(text)
	callErr := &Error{Status: Status(status)}
	if err := json.Unmarshal([]byte(C.GoString(text)), callErr); err != nil {
		return err
	}
	return callErr
}
