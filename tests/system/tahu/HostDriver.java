import java.util.Date;
import java.util.List;
import org.eclipse.tahu.host.HostApplication;
import org.eclipse.tahu.host.api.MultiHostApplicationEventHandler;
import org.eclipse.tahu.message.SparkplugBPayloadDecoder;
import org.eclipse.tahu.message.model.*;
import org.eclipse.tahu.mqtt.MqttServerName;
import org.eclipse.tahu.util.TopicUtil;

/** Tahu's host application. Arguments: PORT HOST_ID. Command: "write TOPIC METRIC INTEGER". */
public final class HostDriver implements MultiHostApplicationEventHandler {
    public static void main(String[] args) throws Exception {
        Driver.quietLog();
        var brokers = Driver.broker(args[0], args[1], null);
        var decoder = new SparkplugBPayloadDecoder();
        var host = new HostApplication(new HostDriver(), args[1], List.of("spBv1.0/#"), brokers, null, decoder, true) {
            @Override
            public void publishCommand(MqttServerName server, Topic topic, SparkplugBPayload payload) throws Exception {
                Driver.report("command", topic.getEdgeNodeDescriptor(), payload.getMetrics().get(0));
                super.publishCommand(server, topic, payload);
            }
        };
        host.start(true);
        Driver.serve(words -> {
            var payload = new SparkplugBPayload.SparkplugBPayloadBuilder().setTimestamp(new Date());
            payload.addMetric(new Metric.MetricBuilder(words[2], MetricDataType.Int64, Long.valueOf(words[3])).createMetric());
            host.publishCommand(Driver.SERVER, TopicUtil.parseTopic(words[1]), payload.createPayload());
        });
    }

    public void onBirthMetric(MqttServerName server, SparkplugDescriptor source, Metric metric) {
        Driver.report("birth", source, metric);
    }
    public void onDataMetric(MqttServerName server, SparkplugDescriptor source, Metric metric) {
        Driver.report("data", source, metric);
    }
    public void onNodeBirthComplete(MqttServerName server, EdgeNodeDescriptor node) { Driver.report("online", node); }
    public void onNodeDeathComplete(MqttServerName server, EdgeNodeDescriptor node) { Driver.report("offline", node); }
    public void onConnect(MqttServerName server) { Driver.report("connected", ""); }

    public void onDisconnect(MqttServerName server) { }
    public void onMessage(MqttServerName server, SparkplugDescriptor source, Message message) { }
    public void onStale(MqttServerName server, SparkplugDescriptor source, Metric metric) { }
    public void onNodeBirthArrived(MqttServerName server, EdgeNodeDescriptor node, Message message) { }
    public void onNodeDataArrived(MqttServerName server, EdgeNodeDescriptor node, Message message) { }
    public void onNodeDataComplete(MqttServerName server, EdgeNodeDescriptor node) { }
    public void onNodeDeath(MqttServerName server, EdgeNodeDescriptor node, Message message) { }
    public void onDeviceBirthArrived(MqttServerName server, DeviceDescriptor device, Message message) { }
    public void onDeviceBirthComplete(MqttServerName server, DeviceDescriptor device) { }
    public void onDeviceDataArrived(MqttServerName server, DeviceDescriptor device, Message message) { }
    public void onDeviceDataComplete(MqttServerName server, DeviceDescriptor device) { }
    public void onDeviceDeath(MqttServerName server, DeviceDescriptor device, Message message) { }
    public void onDeviceDeathComplete(MqttServerName server, DeviceDescriptor device) { }
}
