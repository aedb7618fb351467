// An OPC UA server on loopback, with Eclipse Milo. Its arguments are the KEY=VALUE pairs of a plan: see ../__init__.py.
// Like Ignition, it has only an encrypted endpoint, which is listed at the path /discovery.

import static org.eclipse.milo.opcua.stack.core.types.builtin.unsigned.Unsigned.uint;

import java.nio.file.*;
import java.security.*;
import java.security.cert.X509Certificate;
import java.util.*;
import org.eclipse.milo.opcua.sdk.core.Reference;
import org.eclipse.milo.opcua.sdk.server.*;
import org.eclipse.milo.opcua.sdk.server.items.*;
import org.eclipse.milo.opcua.sdk.server.nodes.*;
import org.eclipse.milo.opcua.stack.core.NodeIds;
import org.eclipse.milo.opcua.stack.core.security.*;
import org.eclipse.milo.opcua.stack.core.types.builtin.*;
import org.eclipse.milo.opcua.stack.core.types.builtin.unsigned.UInteger;
import org.eclipse.milo.opcua.stack.core.types.enumerated.MessageSecurityMode;
import org.eclipse.milo.opcua.stack.core.types.structured.ReadValueId;
import org.eclipse.milo.opcua.stack.core.util.SelfSignedCertificateBuilder;
import org.eclipse.milo.opcua.stack.transport.server.tcp.*;

public class MiloServer {
    static final String URI = "urn:forebay:test:milo";
    static final char[] PASSWORD = "test".toCharArray();
    static final Map<String, String> plan = new HashMap<>();

    static long number(String key, long otherwise) {
        return plan.containsKey(key) ? Long.parseLong(plan.get(key)) : otherwise;
    }

    /** The variables v0, v1, ... of one namespace. Each change goes to the monitored items, as from a driver. */
    static class Counters extends ManagedNamespaceWithLifecycle {
        final Map<NodeId, UaVariableNode> nodes = new LinkedHashMap<>();
        final Set<DataItem> items = new HashSet<>();

        Counters(OpcUaServer server, String uri, String folderName) {
            super(server, uri);
            var folder = new UaFolderNode(
                getNodeContext(), newNodeId(folderName), newQualifiedName(folderName), LocalizedText.english(folderName));
            getLifecycleManager().addStartupTask(() -> {
                getNodeManager().addNode(folder);
                folder.addReference(
                    new Reference(folder.getNodeId(), NodeIds.Organizes, NodeIds.ObjectsFolder.expanded(), false));
                for (int index = 0; index < number("count", 0); index++) {
                    String name = "v" + index;
                    var node = new UaVariableNode.UaVariableNodeBuilder(getNodeContext())
                        .setNodeId(newNodeId(name)).setBrowseName(newQualifiedName(name))
                        .setDisplayName(LocalizedText.english(name)).setDataType(NodeIds.Double).build();
                    getNodeManager().addNode(node);
                    folder.addOrganizes(node);
                    nodes.put(node.getNodeId(), node);
                }
            });
            startup();
        }

        synchronized void set(double first, double stride, long sourceTime) {
            double value = first;
            for (var node : nodes.values()) {
                node.setValue(
                    new DataValue(new Variant(value), StatusCode.GOOD, new DateTime(new Date(sourceTime)), DateTime.now()));
                value += stride;
            }
            items.forEach(this::report);
        }

        void report(DataItem item) {
            item.setValue(nodes.get(item.getReadValueId().getNodeId()).getValue());
        }

        @Override
        public RevisedDataItemParameters onCreateDataItem(ReadValueId id, Double sampling, UInteger queue) {
            return new RevisedDataItemParameters(sampling, uint(Math.min(queue.longValue(), number("queue", Long.MAX_VALUE))));
        }

        @Override
        public synchronized void onDataItemsCreated(List<DataItem> created) {
            items.addAll(created);
            created.forEach(this::report);
        }

        @Override
        public synchronized void onDataItemsDeleted(List<DataItem> deleted) {
            deleted.forEach(items::remove);
        }

        @Override
        public void onDataItemsModified(List<DataItem> modified) {}

        @Override
        public void onMonitoringModeChanged(List<MonitoredItem> changed) {}
    }

    /** Loads the server's key and certificate, which are made at its first start. */
    static KeyStore identity(Path folder) throws Exception {
        Path file = folder.resolve("identity.p12");
        if (Files.exists(file)) return KeyStore.getInstance(file.toFile(), PASSWORD);
        var generator = KeyPairGenerator.getInstance("RSA");
        generator.initialize(2048);
        KeyPair keys = generator.generateKeyPair();
        X509Certificate certificate = new SelfSignedCertificateBuilder(keys)
            .setCommonName("Milo").setApplicationUri(URI).addIpAddress("127.0.0.1").build();
        var store = KeyStore.getInstance("PKCS12");
        store.load(null, null);
        store.setKeyEntry("own", keys.getPrivate(), PASSWORD, new X509Certificate[] {certificate});
        try (var out = Files.newOutputStream(file)) {
            store.store(out, PASSWORD);
        }
        Files.write(folder.resolve("certificate.der"), certificate.getEncoded());
        return store;
    }

    static OpcUaServer configure(Path folder) throws Exception {
        KeyStore identity = identity(folder);
        var certificate = (X509Certificate) identity.getCertificate("own");
        var keys = new KeyPair(certificate.getPublicKey(), (PrivateKey) identity.getKey("own", PASSWORD));
        var endpoint = EndpointConfig.newBuilder()
            .setBindAddress("127.0.0.1").setHostname("127.0.0.1").setBindPort((int) number("port", 0))
            .setCertificate(certificate).addTokenPolicies(OpcUaServerConfig.USER_TOKEN_POLICY_ANONYMOUS);
        var encrypted = endpoint.copy()
            .setSecurityPolicy(SecurityPolicy.Basic256Sha256).setSecurityMode(MessageSecurityMode.SignAndEncrypt);
        var limits = new OpcUaServerConfigLimits() {
            public UInteger getMaxNodesPerRead() {
                return uint(number("operations", 10_000));
            }

            public UInteger getMaxMonitoredItemsPerCall() {
                return getMaxNodesPerRead();
            }
        };
        CertificateValidator trustsAll = (_, _, _) -> {};
        var certificates = DefaultCertificateGroup.forIdentity(
            keys, new X509Certificate[] {certificate}, new MemoryTrustListManager(), new MemoryCertificateQuarantine(), trustsAll);
        var config = OpcUaServerConfig.builder()
            .setApplicationUri(URI).setEndpoints(Set.of(encrypted.build(), endpoint.copy().setPath("/discovery").build()))
            .setCertificateManager(new DefaultCertificateManager(certificates)).setLimits(limits);
        UInteger channelMs = uint(number("channel_ms", 3_600_000));
        var transport = OpcTcpServerTransportConfig.newBuilder()
            .setMinimumSecureChannelLifetime(channelMs).setMaximumSecureChannelLifetime(channelMs);
        return new OpcUaServer(config.build(), _ -> new OpcTcpServerTransport(transport.build()));
    }

    static void step(Path folder, Counters counters) throws Exception {
        if (Files.exists(folder.resolve("hold"))) return;
        long now = System.currentTimeMillis(), value = now % 1_000_000_000;
        Files.writeString(
            folder.resolve("steps"), value + " " + now + "\n", StandardOpenOption.CREATE, StandardOpenOption.APPEND);
        counters.set(value, 1e9, number("source_frozen_at", now + number("source_ahead_ms", 0)));
    }

    public static void main(String[] words) throws Exception {
        for (String word : words) plan.put(word.split("=", 2)[0], word.split("=", 2)[1]);
        Path folder = Path.of(plan.get("folder"));
        OpcUaServer server = configure(folder);
        for (int index = 0; index < number("decoys", 0); index++) {
            new Counters(server, "urn:decoy" + index, "Decoy" + index).set(-1, 0, System.currentTimeMillis());
        }
        var counters = new Counters(server, "urn:line", "Line");
        step(folder, counters);
        server.startup().get();
        while (true) {
            Thread.sleep(number("period_ms", 0));
            step(folder, counters);
        }
    }
}
