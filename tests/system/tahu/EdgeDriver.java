import java.util.ArrayList;
import java.util.Date;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import org.eclipse.paho.client.mqttv3.MqttMessage;
import org.eclipse.tahu.edge.EdgeClient;
import org.eclipse.tahu.edge.api.MetricHandler;
import org.eclipse.tahu.message.SparkplugBPayloadDecoder;
import org.eclipse.tahu.message.SparkplugBPayloadEncoder;
import org.eclipse.tahu.message.model.*;
import org.eclipse.tahu.model.MetricDataTypeMap;
import org.eclipse.tahu.mqtt.*;

/**
 * Tahu edge nodes of the group Plant, each with a device "plc". Arguments: PORT NODE[=PRIMARY_HOST]...
 * Commands: "count N" publishes the next N values of Counter; "speed N" updates one member of a nested template.
 */
public final class EdgeDriver implements MetricHandler, ClientCallback {
    private interface Job {
        void run() throws Exception;
    }

    private final EdgeNodeDescriptor id;
    private final EdgeClient client;
    private final BlockingQueue<Job> jobs = new LinkedBlockingQueue<>();
    private final MetricDataTypeMap types = new MetricDataTypeMap();
    private long counter;
    private volatile long bdSeq = -1;

    public static void main(String[] args) throws Exception {
        Driver.quietLog();
        List<EdgeDriver> nodes = new ArrayList<>();
        for (int at = 1; at < args.length; at++) {
            String[] names = args[at].split("=");
            nodes.add(new EdgeDriver(args[0], names[0], names.length > 1 ? names[1] : null));
        }
        Driver.serve(words -> nodes.forEach(node -> node.jobs.add(() -> node.run(words[0], Long.parseLong(words[1])))));
    }

    private EdgeDriver(String port, String name, String primaryHost) throws Exception {
        id = new EdgeNodeDescriptor("Plant", name);
        client = new EdgeClient(this, id, List.of("plc"), primaryHost, true, 0L, Driver.broker(port, name, getDeathTopic()), this, null);
        types.addMetricDataType("Node Control/Rebirth", MetricDataType.Boolean);
        types.addMetricDataType("Setpoint", MetricDataType.Int64);
        new Thread(client).start();
        new Thread(this::work).start();
    }

    /** Runs the jobs under the client's lock, on which its own thread would otherwise spin while connected. */
    private void work() {
        try {
            var lock = EdgeClient.class.getDeclaredField("clientLock");
            lock.setAccessible(true);
            while (true) {
                synchronized (lock.get(client)) {
                    while (client.isConnected()) {
                        Job job = jobs.poll(50, TimeUnit.MILLISECONDS);
                        if (job != null) {
                            job.run();
                        }
                    }
                }
                Thread.sleep(50);
            }
        } catch (Exception e) {
            e.printStackTrace();
            Runtime.getRuntime().halt(1);
        }
    }

    private void run(String command, long number) throws Exception {
        if (command.equals("speed")) {
            publish(template("Pump", "PumpType", template("Motor", "MotorType", integer("Rpm", number))));
        }
        for (long done = 0; command.equals("count") && done < number && client.isConnectedToPrimaryHost(); done++) {
            publish(integer("Counter", ++counter));
        }
        Driver.report("done", id);
    }

    private void publish(Metric metric) {
        Driver.report("published", id + "/plc", metric);
        client.publishDeviceData("plc", payload(metric));
    }

    public void publishBirthSequence() {
        try {
            var node = new SparkplugBPayloadMap.SparkplugBPayloadMapBuilder().setTimestamp(new Date()).createPayload();
            node.addMetric(integer("bdSeq", bdSeq));
            node.addMetric(motor("MotorType", null));
            node.addMetric(template("PumpType", null, motor("Motor", "MotorType")));
            client.publishNodeBirth(node);
            Metric pump = template("Pump", "PumpType", motor("Motor", "MotorType"));
            client.publishDeviceBirth("plc", payload(integer("Counter", counter), integer("Setpoint", 0), pump));
            Driver.report("online", id);
        } catch (Exception e) {
            e.printStackTrace();
        }
    }

    public void messageArrived(MqttServerName server, MqttServerUrl url, MqttClientId clientId, String topic, MqttMessage message) {
        jobs.add(() -> {
            if (topic.startsWith("spBv1.0/STATE/")) {
                client.handleStateMessage(topic.split("/")[2], Driver.JSON.readValue(message.getPayload(), StatePayload.class));
            } else if (topic.contains("CMD/")) {
                for (Metric metric : new SparkplugBPayloadDecoder().buildFromByteArray(message.getPayload(), types).getMetrics()) {
                    Driver.report("command", id, metric);
                    if ("Node Control/Rebirth".equals(metric.getName())) {
                        client.handleRebirthRequest(true);
                    }
                }
            }
        });
    }

    public Topic getDeathTopic() {
        return new Topic("spBv1.0", id, MessageType.NDEATH);
    }

    public byte[] getDeathPayloadBytes() throws Exception {
        bdSeq = (bdSeq + 1) % 256;
        return new SparkplugBPayloadEncoder().getBytes(payload(integer("bdSeq", bdSeq)), false);
    }

    public boolean hasMetric(SparkplugDescriptor source, String name) { return true; }
    public void shutdown() { }
    public void connectionLost(MqttServerName server, MqttServerUrl url, MqttClientId clientId, Throwable cause) { }
    public void connectComplete(boolean again, MqttServerName server, MqttServerUrl url, MqttClientId clientId) { }

    private static Metric integer(String name, long value) throws Exception {
        return new Metric.MetricBuilder(name, MetricDataType.Int64, value).timestamp(new Date()).createMetric();
    }

    private static Metric motor(String name, String type) throws Exception {
        return template(name, type, integer("Rpm", 1450), integer("Amps", 12));
    }

    /** An instance of a type, or with null a definition. */
    private static Metric template(String name, String type, Metric... members) throws Exception {
        var value = new Template("1", type, type == null, new ArrayList<>(List.of(members)), new ArrayList<>());
        return new Metric.MetricBuilder(name, MetricDataType.Template, value).timestamp(new Date()).createMetric();
    }

    private static SparkplugBPayload payload(Metric... metrics) {
        var builder = new SparkplugBPayload.SparkplugBPayloadBuilder().setTimestamp(new Date());
        return builder.addMetrics(new ArrayList<>(List.of(metrics))).createPayload();
    }
}
