import com.beanit.openiec61850.*;
import java.net.InetAddress;
import java.util.*;

/**
 * A relay made of OpenIEC61850: `Server FILE PORT`.
 *
 * <p>Each input line `REFERENCE FC VALUE TIME_MS` sets an attribute and the `t` of its data object. The
 * program prints each `ctlVal` that it receives.
 */
public class Server implements ServerEventListener {
  public static void main(String[] arguments) throws Exception {
    ServerModel parsed = SclParser.parse(arguments[0]).get(0);
    int port = Integer.parseInt(arguments[1]);
    ServerSap server = new ServerSap(port, 0, InetAddress.getLoopbackAddress(), parsed, null);
    server.startListening(new Server());
    ServerModel model = server.getModelCopy();
    System.out.println("ready");
    for (Scanner input = new Scanner(System.in); input.hasNext(); ) {
      String reference = input.next();
      Fc constraint = Fc.fromString(input.next());
      BasicDataAttribute attribute = (BasicDataAttribute) model.findModelNode(reference, constraint);
      set(attribute, input.next());
      String[] parts = reference.split("\\.");
      BdaTimestamp time = (BdaTimestamp) model.findModelNode(parts[0] + "." + parts[1] + ".t", constraint);
      time.setDate(new Date(Long.parseLong(input.next())), true, false, false, 10);
      server.setValues(List.of(time, attribute));
      System.out.println("done");
    }
    server.stop();
  }

  static void set(BasicDataAttribute attribute, String value) {
    if (attribute instanceof BdaBoolean flag) flag.setValue(Boolean.parseBoolean(value));
    else if (attribute instanceof BdaFloat32 number) number.setFloat(Float.parseFloat(value));
    else if (attribute instanceof BdaQuality quality) quality.setValidity(BdaQuality.Validity.valueOf(value));
    else ((BdaDoubleBitPos) attribute).setDoubleBitPos(BdaDoubleBitPos.DoubleBitPos.valueOf(value));
  }

  @Override
  public List<ServiceError> write(List<BasicDataAttribute> attributes) {
    for (BasicDataAttribute attribute : attributes) {
      if (attribute.getName().equals("ctlVal")) {
        System.out.println(attribute.getReference() + " " + ((BdaBoolean) attribute).getValue());
      }
    }
    return null;
  }

  @Override
  public void serverStoppedListening(ServerSap server) {}
}
