"""A primary host on pysparkplug, which prints lines like tahu/HostDriver.java. Arguments: PORT HOST_ID."""

import json
import sys

from pysparkplug import Client, Message, MessageType, QoS, State, Topic, get_current_timestamp

port, host_id, since = int(sys.argv[1]), sys.argv[2], get_current_timestamp()


def state(online):
    topic = Topic(message_type=MessageType.STATE, sparkplug_host_id=host_id)
    return Message(topic, State(timestamp=since, online=online), QoS.AT_LEAST_ONCE, True)


def report(_client, message):
    topic = message.topic
    source = "/".join(filter(None, (topic.group_id, topic.edge_node_id, topic.device_id)))
    event = "birth" if "BIRTH" in str(topic) else "data"
    for metric in getattr(message.payload, "metrics", ()):
        row = {"name": metric.name, "value": metric.value, "timestamp": metric.timestamp}
        print(json.dumps({"event": event, "source": source, **row, "historical": metric.is_historical}), flush=True)


client = Client(host_id)
client.set_will(state(False))
client.subscribe(Topic(group_id="g", message_type="#"), QoS.AT_MOST_ONCE, report)
client.connect("127.0.0.1", port=port, blocking=True, callback=lambda _: client.publish(state(True)))
