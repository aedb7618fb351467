"""The node Plant/pysparkplug on pysparkplug at its defaults: PORT. It counts, online or not, and prints each value."""

import itertools
import json
import sys
import time
from contextlib import suppress

from pysparkplug import DataType, Device, EdgeNode, Metric, MQTTError, get_current_timestamp

node = EdgeNode("Plant", "pysparkplug", [])
node.register(Device("plc", [Metric(get_current_timestamp(), "Counter", DataType.INT64, value=0)]))
node.connect("127.0.0.1", port=int(sys.argv[1]))
while not node._connected:
    time.sleep(0.1)
for count in itertools.count(1):
    time.sleep(0.1)
    now = get_current_timestamp()
    print(json.dumps({"event": "published", "timestamp": now, "value": count}), flush=True)
    with suppress(MQTTError):  # it is offline
        node.update_device("plc", [Metric(now, "Counter", DataType.INT64, value=count)])
