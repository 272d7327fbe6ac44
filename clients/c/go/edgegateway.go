// Package edgegateway is the C library by cgo: a client whose Call has the names and arguments of clients/c/README.md.
//
// Programs in Go have clients/go, which needs no library.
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

// Status is what became of a call, as eg_status.
type Status int

// Error of a call.
type Error struct {
	Status                       Status
	Text, Field, Found, Expected string
}

func (failed *Error) Error() string { return failed.Text }

// Client can be used by any number of goroutines.
type Client struct{ client *C.eg_client }

// Open a client; options as of eg_open.
func Open(options map[string]any) (*Client, error) {
	text, err := json.Marshal(options)
	if err != nil {
		return nil, err
	}
	words := C.CString(string(text))
	defer C.free(unsafe.Pointer(words))
	var client *C.eg_client
	var failed *C.char
	if status := C.eg_open(words, &client, &failed); status != C.EG_OK {
		return nil, errorOf(status, failed)
	}
	return &Client{client}, nil
}

// Close it; no other call may be under way.
func (client *Client) Close() { C.eg_close(client.client) }

// Call fills the answer, as json.Unmarshal does. In a *any, *[]any or *map[string]any, integers beyond ±2⁵³ are int64 or
// uint64 instead of float64.
func (client *Client) Call(name string, arguments, answer any) error {
	text, err := json.Marshal(arguments)
	if err != nil {
		return err
	}
	what, words := C.CString(name), C.CString(string(text))
	defer C.free(unsafe.Pointer(what))
	defer C.free(unsafe.Pointer(words))
	var found, failed *C.char
	if status := C.eg_call(client.client, what, words, &found, &failed); status != C.EG_OK {
		return errorOf(status, failed)
	}
	defer C.eg_free(found)
	return decode(C.GoString(found), answer)
}

func errorOf(status C.eg_status, text *C.char) error {
	defer C.eg_free(text)
	failed := &Error{Status: Status(status)}
	if err := json.Unmarshal([]byte(C.GoString(text)), failed); err != nil {
		return err
	}
	return failed
}
