import com.hivemq.configuration.service.InternalConfigurations;
import com.hivemq.embedded.EmbeddedExtension;
import com.hivemq.embedded.EmbeddedHiveMQ;
import java.nio.file.Path;
import org.eclipse.sparkplug.tck.SparkplugHiveMQExtension;

/** Runs HiveMQ with the TCK as its extension. Arguments: the folders for the configuration and for all else. */
public class Launcher {
    public static void main(String[] arguments) throws Exception {
        EmbeddedExtension kit = EmbeddedExtension.builder()
                .withId("tck")
                .withName("Sparkplug TCK")
                .withVersion("3")
                .withPriority(0)
                .withStartPriority(1000)
                .withExtensionMain(new SparkplugHiveMQExtension())
                .build();
        EmbeddedHiveMQ broker = EmbeddedHiveMQ.builder()
                .withConfigurationFolder(Path.of(arguments[0]))
                .withDataFolder(Path.of(arguments[1], "data"))
                .withExtensionsFolder(Path.of(arguments[1], "extensions"))
                .withEmbeddedExtension(kit)
                .build();
        broker.start().join();
        InternalConfigurations.AUTH_DENY_UNAUTHENTICATED_CONNECTIONS.set(false);
        System.out.println("launcher ready");
        Thread.currentThread().join();
    }
}
