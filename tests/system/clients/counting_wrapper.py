"""An mqtt-spb-wrapper edge node that publishes a counter at QoS 1, online or not. Arguments: PORT GROUP NODE
INTERVAL_MS.
"""

import contextlib
import itertools
import sys
import time

from mqtt_spb_wrapper import MqttSpbEntityEdgeNode

port, group, name, interval_ms = sys.argv[1:5]
node = MqttSpbEntityEdgeNode(group, name)
node.data.set_value("Counter", 0)
node.on_connect = lambda _code: node.publish_birth()
node.connect("127.0.0.1", int(port), client_id=name)
node._mqtt._keepalive = 2  # from the next connection on; the library has no option, and a probe outlasts it
for count in itertools.count(1):
    time.sleep(int(interval_ms) / 1000)
    node.data.set_value("Counter", count)
    with contextlib.suppress(RuntimeError):  # paho's, when the connection has just ended
        node.publish_data(qos=1)
