import com.google.gson.JsonArray;
import com.google.gson.JsonElement;
import com.google.gson.JsonParser;
import com.google.protobuf.Message;
import com.google.protobuf.MessageOrBuilder;
import com.google.protobuf.util.JsonFormat;
import edgegateway.v1.ApplicationServiceGrpc;
import edgegateway.v1.ApplicationServiceOuterClass.GetTokenRequest;
import edgegateway.v1.StorageServiceGrpc;
import edgegateway.v1.StorageServiceOuterClass.WatchRequest;
import edgegateway.v1.StorageServiceOuterClass.WatchResponse;
import io.grpc.ManagedChannel;
import io.grpc.ManagedChannelBuilder;
import io.grpc.Metadata;
import io.grpc.stub.MetadataUtils;
import java.lang.reflect.Method;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Arrays;
import java.util.Iterator;

/** A client that has what protoc made of the schema: STEPS ADDRESS ID SECRET. See ../../../../../test_strangers.py. */
public final class Stranger {
  private static void say(String method, MessageOrBuilder answer) throws Exception {
    var known = JsonFormat.TypeRegistry.newBuilder().add(edgegateway.v1.Error.getDescriptor().getMessageTypes()).build();
    var printer = JsonFormat.printer().usingTypeRegistry(known);
    String text = printer.preservingProtoFieldNames().omittingInsignificantWhitespace().print(answer);
    System.out.println("[\"" + method + "\", " + text + "]");
  }

  public static void main(String[] words) throws Exception {
    ManagedChannel channel = ManagedChannelBuilder.forTarget(words[1]).usePlaintext().build();
    GetTokenRequest asked = GetTokenRequest.newBuilder().setId(words[2]).setSecret(words[3]).build();
    String token = ApplicationServiceGrpc.newBlockingStub(channel).getToken(asked).getToken();
    Metadata who = new Metadata();
    who.put(Metadata.Key.of("authorization", Metadata.ASCII_STRING_MARSHALLER), "Bearer " + token);
    var storage =
        StorageServiceGrpc.newBlockingStub(channel)
            .withInterceptors(MetadataUtils.newAttachHeadersInterceptor(who));

    for (JsonElement step : JsonParser.parseString(Files.readString(Path.of(words[0]))).getAsJsonArray()) {
      JsonArray parts = step.getAsJsonArray();
      String name = parts.get(0).getAsString();
      String called = Character.toLowerCase(name.charAt(0)) + name.substring(1);
      Method method =
          Arrays.stream(storage.getClass().getMethods()).filter(one -> one.getName().equals(called)).findFirst().get();
      Message.Builder request = (Message.Builder) method.getParameterTypes()[0].getMethod("newBuilder").invoke(null);
      JsonFormat.parser().merge(parts.get(1).toString(), request);
      say(name, (Message) method.invoke(storage, request.build()));
    }
    Iterator<WatchResponse> heard = storage.watch(WatchRequest.newBuilder().setFromRevision(1).build());
    WatchResponse answer = heard.next();
    while (answer.getChangesCount() == 0) {
      answer = heard.next();
    }
    say("Watch", answer);
    channel.shutdownNow();
  }
}
