import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.List;
import org.eclipse.tahu.message.model.Metric;
import org.eclipse.tahu.message.model.Template;
import org.eclipse.tahu.message.model.Topic;
import org.eclipse.tahu.model.MqttServerDefinition;
import org.eclipse.tahu.mqtt.MqttClientId;
import org.eclipse.tahu.mqtt.MqttServerName;
import org.eclipse.tahu.mqtt.MqttServerUrl;

/** The protocol of both drivers: commands are lines on stdin, and events are JSON lines on stdout. */
final class Driver {
    static final ObjectMapper JSON = new ObjectMapper();
    static final MqttServerName SERVER = new MqttServerName("broker");
    private static final int KEEP_ALIVE_S = 5;

    interface Commands {
        void run(String[] words) throws Exception;
    }

    /** Limits Tahu's log, which shares stdout, to its warnings. */
    static void quietLog() {
        var root = (ch.qos.logback.classic.Logger) org.slf4j.LoggerFactory.getLogger("ROOT");
        root.setLevel(ch.qos.logback.classic.Level.WARN);
    }

    static List<MqttServerDefinition> broker(String port, String clientId, Topic death) throws Exception {
        var url = MqttServerUrl.getMqttServerUrlSafe("tcp://127.0.0.1:" + port);
        var id = new MqttClientId(clientId, false);
        return List.of(new MqttServerDefinition(SERVER, id, url, null, null, KEEP_ALIVE_S, death));
    }

    static void report(String event, Object source) {
        System.out.println(line(event, source));
    }

    static void report(String event, Object source, Metric metric) {
        ObjectNode line = line(event, source).put("name", metric.getName());
        line.put("historical", Boolean.TRUE.equals(metric.getIsHistorical()));
        line.put("timestamp", metric.getTimestamp() == null ? 0 : metric.getTimestamp().getTime());
        System.out.println(line.putPOJO("value", valueOf(metric)));
    }

    static void serve(Commands commands) throws Exception {
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            commands.run(line.split(" "));
        }
        Runtime.getRuntime().halt(0);
    }

    private static ObjectNode line(String event, Object source) {
        return JSON.createObjectNode().put("event", event).put("source", source.toString());
    }

    private static Object valueOf(Metric metric) {
        if (!(metric.getValue() instanceof Template)) {
            return metric.getValue();
        }
        ObjectNode members = JSON.createObjectNode();
        ((Template) metric.getValue()).getMetrics().forEach(member -> members.putPOJO(member.getName(), valueOf(member)));
        return members;
    }
}
