// A client that has what protoc made of the schema: STEPS ADDRESS ID SECRET. See ../test_strangers.py.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"reflect"

	"edgegateway/schema"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
)

func must[Answer any](answer Answer, err error) Answer {
	if err != nil {
		panic(err)
	}
	return answer
}

func say(method string, answer proto.Message) {
	text := must(protojson.MarshalOptions{UseProtoNames: true}.Marshal(answer))
	fmt.Printf("[%q, %s]\n", method, text)
}

func main() {
	connection := must(grpc.NewClient(os.Args[2], grpc.WithTransportCredentials(insecure.NewCredentials())))
	defer connection.Close()
	asked := &schema.GetTokenRequest{Id: &os.Args[3], Secret: &os.Args[4]}
	token := must(schema.NewApplicationServiceClient(connection).GetToken(context.Background(), asked)).GetToken()
	ctx := metadata.AppendToOutgoingContext(context.Background(), "authorization", "Bearer "+token)

	storage := schema.NewStorageServiceClient(connection)
	var steps [][]json.RawMessage
	if err := json.Unmarshal(must(os.ReadFile(os.Args[1])), &steps); err != nil {
		panic(err)
	}
	for _, step := range steps {
		var name string
		if err := json.Unmarshal(step[0], &name); err != nil {
			panic(err)
		}
		method := reflect.ValueOf(storage).MethodByName(name)
		request := reflect.New(method.Type().In(1).Elem())
		if err := protojson.Unmarshal(step[1], request.Interface().(proto.Message)); err != nil {
			panic(err)
		}
		found := method.Call([]reflect.Value{reflect.ValueOf(ctx), request})
		if !found[1].IsNil() {
			panic(found[1].Interface())
		}
		say(name, found[0].Interface().(proto.Message))
	}
	heard := must(storage.Watch(ctx, &schema.WatchRequest{FromRevision: proto.Int64(1)}))
	answer := must(heard.Recv())
	for len(answer.Changes) == 0 {
		answer = must(heard.Recv())
	}
	say("Watch", answer)
}
