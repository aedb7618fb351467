"""The machines of the manual's example line."""

import time

from sparkplug.datatypes import DataType
from sparkplug.model import Metric, Payload
from sparkplug.payload import encode
from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire
from tests.support.peers.databases import WAIT_S


class Robot:
    """The Sparkplug node Plant/robot, which is online from its creation until ``close``."""

    def __init__(self, port, boot=0, **login):
        birth_number = Metric("bdSeq", None, None, DataType.Int64, boot)
        will = mqtt.Will("spBv1.0/Plant/NDEATH/robot", encode(Payload(None, [birth_number])), 1, False)
        self._wire = Wire.connect(port, "robot", will=will, keepalive=3600, timeout=WAIT_S, **login)
        birth = Payload(time.time_ns() // 10**6, [birth_number, Metric("Speed", 1, None, DataType.Double, 1.5)], seq=0)
        self._wire.publish("spBv1.0/Plant/NBIRTH/robot", encode(birth), qos=0)
        self._wire.ping()

    def close(self):
        self._wire.close()
