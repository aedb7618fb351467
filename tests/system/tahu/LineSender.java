import java.io.BufferedReader;
import java.io.InputStreamReader;
import org.eclipse.paho.client.mqttv3.IMqttDeliveryToken;
import org.eclipse.paho.client.mqttv3.MqttAsyncClient;
import org.eclipse.paho.client.mqttv3.MqttCallbackExtended;
import org.eclipse.paho.client.mqttv3.MqttConnectOptions;
import org.eclipse.paho.client.mqttv3.MqttException;
import org.eclipse.paho.client.mqttv3.MqttMessage;
import org.eclipse.paho.client.mqttv3.persist.MemoryPersistence;

/**
 * Paho Java, which Tahu is built on, publishes each line of its standard input, and then stays connected.
 * Arguments: PORT CLIENT_ID TOPIC QOS KEEP_ALIVE clean|persistent. It prints "connected" and "closed" for each connection.
 */
public final class LineSender implements MqttCallbackExtended {
    private static final int RECONNECT_MS_MAX = 1000;

    public static void main(String[] arguments) throws Exception {
        var client = new MqttAsyncClient("tcp://127.0.0.1:" + arguments[0], arguments[1], new MemoryPersistence());
        var options = new MqttConnectOptions();
        options.setMqttVersion(MqttConnectOptions.MQTT_VERSION_3_1_1);
        options.setKeepAliveInterval(Integer.parseInt(arguments[4]));
        options.setCleanSession(arguments[5].equals("clean"));
        options.setAutomaticReconnect(true);
        options.setMaxReconnectDelay(RECONNECT_MS_MAX);
        client.setCallback(new LineSender());
        client.connect(options).waitForCompletion();
        var lines = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = lines.readLine()) != null; ) {
            publish(client, arguments[2], line.getBytes(), Integer.parseInt(arguments[3]));
        }
        Thread.currentThread().join();
    }

    /** Waits until the library takes the message. It refuses one while it is offline, or its window is full. */
    private static void publish(MqttAsyncClient client, String topic, byte[] payload, int qos) throws Exception {
        while (true) {
            try {
                client.publish(topic, payload, qos, false);
                return;
            } catch (MqttException refusal) {
                boolean isOffline = refusal.getReasonCode() == MqttException.REASON_CODE_CLIENT_NOT_CONNECTED;
                if (!isOffline && refusal.getReasonCode() != MqttException.REASON_CODE_MAX_INFLIGHT) {
                    throw refusal;
                }
                Thread.sleep(10);
            }
        }
    }

    @Override
    public void connectComplete(boolean isReconnect, String server) {
        System.out.println("connected");
    }

    @Override
    public void connectionLost(Throwable cause) {
        System.out.println("closed");
    }

    @Override
    public void messageArrived(String topic, MqttMessage message) {}

    @Override
    public void deliveryComplete(IMqttDeliveryToken token) {}
}
