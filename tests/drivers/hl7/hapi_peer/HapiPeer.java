import ca.uhn.hl7v2.AcknowledgmentCode;
import ca.uhn.hl7v2.DefaultHapiContext;
import ca.uhn.hl7v2.HL7Exception;
import ca.uhn.hl7v2.app.Connection;
import ca.uhn.hl7v2.app.HL7Service;
import ca.uhn.hl7v2.hoh.llp.Hl7OverHttpLowerLayerProtocol;
import ca.uhn.hl7v2.hoh.util.ServerRoleEnum;
import ca.uhn.hl7v2.llp.LLPException;
import ca.uhn.hl7v2.model.Message;
import ca.uhn.hl7v2.protocol.ReceivingApplication;
import ca.uhn.hl7v2.util.StandardSocketFactory;
import ca.uhn.hl7v2.util.Terser;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.net.ServerSocket;
import java.net.SocketAddress;
import java.util.Map;
import java.util.concurrent.TimeUnit;

/**
 * "receive LIBRARY PORT" prints READY and the control id of each message that it acknowledges.
 * "send LIBRARY PORT NAME COUNT" sends NAME0, NAME1, …, retries each until it is acknowledged, and prints "NAME0 AA"
 * for each. LIBRARY is hapi, or hapi-enhanced, which requests both acknowledgements of enhanced mode and accepts the
 * first to arrive. Two more arguments of "send" replace MSH-9 and the fields after MSH-12. Other receivers: hapi-commit
 * responds with CA, hapi-anonymous leaves MSA-2 empty, and hapi-late rejects a message whose id ends in 0 after two
 * seconds. A name that starts with hapi-http sends or receives HL7 over HTTP.
 */
public class HapiPeer {
  static final int WAIT_MS = 1000;

  public static void main(String[] arguments) throws Exception {
    DefaultHapiContext context = new DefaultHapiContext();
    int port = Integer.parseInt(arguments[2]);
    if (arguments[1].startsWith("hapi-http")) {
      ServerRoleEnum role = arguments[0].equals("receive") ? ServerRoleEnum.SERVER : ServerRoleEnum.CLIENT;
      context.setLowerLayerProtocol(new Hl7OverHttpLowerLayerProtocol(role));
    }
    if (arguments[0].equals("receive")) {
      receive(context, port, arguments[1]);
    } else {
      String type = arguments.length > 5 ? arguments[5] : "ADT^A01^ADT_A01";
      String ackFields = arguments.length > 6 ? arguments[6] : arguments[1].equals("hapi-enhanced") ? "|||AL|AL" : "";
      send(context, port, arguments[3], Integer.parseInt(arguments[4]), type, ackFields);
    }
  }

  static void send(DefaultHapiContext context, int port, String name, int count, String type, String ackFields)
      throws Exception {
    Connection connection = null;
    for (int number = 0; number < count; number++) {
      Message message =
          context.getPipeParser().parse(
              "MSH|^~\\&|" + name + "|WARD|LAB|CLINIC|20260101||" + type + "|" + name + number + "|P|2.5" + ackFields
                  + "\rEVN||20260101\rPID|||886420133||DOE^JANE\rPV1||I\r");
      for (Message ack = null; ack == null; ) {
        try {
          if (connection == null) {
            connection = context.newClient("127.0.0.1", port, false);
            connection.getInitiator().setTimeout(WAIT_MS, TimeUnit.MILLISECONDS);
          }
          ack = connection.getInitiator().sendAndReceive(message);
          System.out.println(new Terser(ack).get("/MSA-2") + " " + new Terser(ack).get("/MSA-1"));
        } catch (HL7Exception | LLPException | IOException error) {
          if (connection != null) {
            connection.close();
          }
          connection = null;
          Thread.sleep(50);
        }
      }
    }
    System.exit(0);
  }

  static void receive(DefaultHapiContext context, int port, String library) throws Exception {
    context.setSocketFactory(new LoopbackSockets());
    HL7Service server = context.newServer(port, false);
    server.registerApplication(new Receiver(library));
    server.startAndWait();
    System.out.println("READY");
  }

  static class Receiver implements ReceivingApplication<Message> {
    final String library;

    Receiver(String library) {
      this.library = library;
    }

    @Override
    public Message processMessage(Message message, Map<String, Object> metadata) throws HL7Exception {
      String id = new Terser(message).get("/MSH-10");
      System.out.println(id);
      try {
        if (library.equals("hapi-late") && id.endsWith("0")) {
          Thread.sleep(2000);
          return message.generateACK(AcknowledgmentCode.AE, new HL7Exception("unknown patient"));
        }
        Message ack =
            message.generateACK(library.equals("hapi-commit") ? AcknowledgmentCode.CA : AcknowledgmentCode.AA, null);
        if (library.equals("hapi-anonymous")) {
          new Terser(ack).set("/MSA-2", "");
        }
        return ack;
      } catch (IOException | InterruptedException error) {
        throw new HL7Exception(error);
      }
    }

    @Override
    public boolean canProcess(Message message) {
      return true;
    }
  }

  /** Binds to loopback. By default, HAPI listens on all interfaces. */
  static class LoopbackSockets extends StandardSocketFactory {
    @Override
    public ServerSocket createServerSocket() throws IOException {
      return new ServerSocket() {
        @Override
        public void bind(SocketAddress address) throws IOException {
          super.bind(new InetSocketAddress("127.0.0.1", ((InetSocketAddress) address).getPort()));
        }
      };
    }
  }
}
