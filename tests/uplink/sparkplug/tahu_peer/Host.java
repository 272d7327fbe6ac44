import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Proxy;
import java.util.List;
import org.eclipse.tahu.host.HostApplication;
import org.eclipse.tahu.host.api.MultiHostApplicationEventHandler;
import org.eclipse.tahu.message.SparkplugBPayloadDecoder;
import org.eclipse.tahu.message.model.Metric;
import org.eclipse.tahu.model.MqttServerDefinition;
import org.eclipse.tahu.mqtt.MqttClientId;
import org.eclipse.tahu.mqtt.MqttServerName;
import org.eclipse.tahu.mqtt.MqttServerUrl;

/** Runs the host `scada` at the broker URL in the argument, and prints `> CALLBACK [METRIC VALUE IS_HISTORICAL]`. */
void main(String[] arguments) throws Exception {
    InvocationHandler print = (_, callback, parameters) -> {
        var last = parameters == null ? null : parameters[parameters.length - 1];
        var details = last instanceof Metric m ? " %s %s %s".formatted(m.getName(), m.getValue(), m.isHistorical()) : "";
        IO.println("> " + callback.getName() + details);
        return null;
    };
    var type = MultiHostApplicationEventHandler.class;
    var handler = type.cast(Proxy.newProxyInstance(type.getClassLoader(), new Class<?>[] {type}, print));
    var broker = new MqttServerDefinition(
        new MqttServerName("broker"), new MqttClientId("tahu", false), new MqttServerUrl(arguments[0]), null, null, 30, null);
    new HostApplication(handler, "scada", List.of("spBv1.0/#"), List.of(broker), null, new SparkplugBPayloadDecoder(), true)
        .start(true);
    Thread.currentThread().join();
}
