"""The node Plant/lib on pysparkplug, with a UInt32 as its QoS metric: PORT. It prints the values of each command."""

import json
import sys
import time

from pysparkplug import DataType, EdgeNode, Metric, get_current_timestamp


def command(_node, message):
    print(json.dumps({metric.name: metric.value for metric in message.payload.metrics}), flush=True)


controls = [
    Metric(get_current_timestamp(), "Node Control/Rebirth", DataType.BOOLEAN, value=False),
    Metric(get_current_timestamp(), "Node Control/QoS", DataType.UINT32, value=0),
]
EdgeNode("Plant", "lib", controls, cmd_callback=command).connect("127.0.0.1", port=int(sys.argv[1]))
while True:
    time.sleep(1)
