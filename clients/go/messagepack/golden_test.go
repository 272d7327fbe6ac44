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

func TestAllReadAndWriteTheSameBytes(t *testing.T) {
	text, err := os.ReadFile("../../../proto/golden/messages.json")
	if err != nil {
		t.Fatal(err)
	}
	var all []struct {
		Name, Type, Protobuf, Also string
		JSON                       json.RawMessage
		MessagePack                string `json:"message_pack"`
	}
	if err := json.Unmarshal(text, &all); err != nil || len(all) == 0 {
		t.Fatal(len(all), err)
	}
	for _, golden := range all {
		t.Run(golden.Name, func(t *testing.T) {
			kind, err := protoregistry.GlobalTypes.FindMessageByName(protoreflect.FullName(golden.Type))
			if err != nil {
				t.Fatal(err)
			}
			wanted := kind.New().Interface()
			if err := protojson.Unmarshal(golden.JSON, wanted); err != nil {
				t.Fatal(err)
			}
			data := unhex(t, golden.MessagePack)
			if found := Marshal(wanted); !bytes.Equal(found, data) {
				t.Errorf("wrote %x, expected %x", found, data)
			}
			for _, one := range [][]byte{data, unhex(t, golden.Also)} {
				found := kind.New().Interface()
				if len(one) == 0 {
					continue
				}
				if err := Unmarshal(one, found); err != nil || !proto.Equal(found, wanted) {
					t.Errorf("read %v (%v), expected %v", found, err, wanted)
				}
			}
			found := kind.New().Interface()
			if err := proto.Unmarshal(unhex(t, golden.Protobuf), found); err != nil || !proto.Equal(found, wanted) {
				t.Errorf("protobuf: read %v (%v), expected %v", found, err, wanted)
			}
		})
	}
}

func TestWhatIsNoMessageIsToldWhy(t *testing.T) {
	for text, says := range map[string]string{
		"":                                "found 0 bytes at the end, expected 1",
		"c1":                              "found the byte 0xc1 at 0",
		"8080":                            "found 1 bytes behind the message",
		"8101d9056162":                    "found 4 bytes at the end, expected more",
		"810105":                          "StorageAddress.key: found int64, expected string",
		"8101a1ff":                        "found a text at 3 that is not UTF-8",
		strings.Repeat("91", depthMax+20): "found more than 64",
	} {
		err := Unmarshal(unhex(t, text), &schema.StorageAddress{})
		if err == nil || !strings.HasPrefix(err.Error(), says) {
			t.Errorf("%s: found %v, expected %s", text, err, says)
		}
	}
}
