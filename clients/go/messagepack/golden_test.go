package messagepack

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"os"
	"strings"
	"testing"

	"edgegateway/schema"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
)

func unhex(t *testing.T, text string) []byte {
	data, err := hex.DecodeString(text)
	if err != nil {
		t.Fatal(err)
	}
	return data
}

func TestGoldenMessages(t *testing.T) {
	text, err := os.ReadFile("../../../proto/golden/messages.json")
	if err != nil {
		t.Fatal(err)
	}
	var cases []struct {
		Name, Type, Protobuf, Also string
		JSON                       json.RawMessage
		MessagePack                string `json:"message_pack"`
	}
	if err := json.Unmarshal(text, &cases); err != nil || len(cases) == 0 {
		t.Fatal(len(cases), err)
	}
	for _, golden := range cases {
		t.Run(golden.Name, func(t *testing.T) {
			messageType, err := protoregistry.GlobalTypes.FindMessageByName(protoreflect.FullName(golden.Type))
			if err != nil {
				t.Fatal(err)
			}
			expected := messageType.New().Interface()
			if err := protojson.Unmarshal(golden.JSON, expected); err != nil {
				t.Fatal(err)
			}
			data := unhex(t, golden.MessagePack)
			if actual := Marshal(expected); !bytes.Equal(actual, data) {
				t.Errorf("wrote %x, expected %x", actual, data)
			}
			for _, encoded := range [][]byte{data, unhex(t, golden.Also)} {
				actual := messageType.New().Interface()
				if len(encoded) == 0 {
					continue
				}
				if err := Unmarshal(encoded, actual); err != nil || !proto.Equal(actual, expected) {
					t.Errorf("read %v (%v), expected %v", actual, err, expected)
				}
			}
			actual := messageType.New().Interface()
			if err := proto.Unmarshal(unhex(t, golden.Protobuf), actual); err != nil || !proto.Equal(actual, expected) {
				t.Errorf("protobuf: read %v (%v), expected %v", actual, err, expected)
			}
		})
	}
}

func TestMalformedInputErrors(t *testing.T) {
	for text, prefix := range map[string]string{
		"":                                "found 0 bytes at the end, expected 1",
		"c1":                              "found the byte 0xc1 at 0",
		"8080":                            "found 1 bytes after the message",
		"8101d9056162":                    "found 4 bytes at the end, expected more",
		"810105":                          "StorageAddress.key: found int64, expected string",
		"8101a1ff":                        "found a string at 3 that is not UTF-8",
		strings.Repeat("91", depthMax+20): "found more than 64",
	} {
		err := Unmarshal(unhex(t, text), &schema.StorageAddress{})
		if err == nil || !strings.HasPrefix(err.Error(), prefix) {
			t.Errorf("%s: found %v, expected %s", text, err, prefix)
		}
	}
}
