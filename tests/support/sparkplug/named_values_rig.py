"""A collector of Sparkplug values at a broker in memory."""

from types import SimpleNamespace

from gateway.broker.services.resend.job import ResendJob
from gateway.common.base.limits import Collector
from gateway.common.base.stamp import LINE_VALUES, NO_STAMP, with_values
from gateway.common.base.value_options import DEFAULTS
from tests.support.core.core_rig import broker, connect
from tests.support.sparkplug.messages import T0
from tests.support.sparkplug.value_rig import install


class NamedValuesRig:
    """A broker in memory whose collector gets Sparkplug data as values."""

    def __init__(self, place=LINE_VALUES, sparkplug=True, filters=("#",), **limits):
        stamp = with_values(NO_STAMP, DEFAULTS, place, sparkplug)
        self.b = b = broker(declared=[Collector("historian", "historian", (), stamp=stamp)], **limits)
        b.utc_offset_ms, b.era = T0 - b.now, "boot 1"
        self.restart()
        collector = connect(b, "historian", expiry=10**6)
        for filter in filters:
            collector.subscribe(filter, qos=1)
        collector.disconnect()

    def restart(self):
        self.b.crash()
        self.asked = []
        install(self.b, request_rebirth=self.asked.append, request_definitions=lambda node, _: self.asked.append(node))
        self.node = connect(self.b, "node", clean=True, expiry=0)

    def send(self, *messages, **options):
        for name, payload in messages:
            self.node.put(name, payload, **options)

    def payloads(self):
        collector = connect(self.b, "historian", expiry=10**6)
        found = [packet.payload for packet in collector.take_all()]
        collector.disconnect()
        return found

    def lines(self):
        return b"".join(self.payloads()).decode().splitlines()

    def values(self):
        """Return the name and number of each point, or the word "error" for a message that is kept whole."""
        return [
            "error" if " payload" in line else line.split("metric=")[1].split(",")[0].replace(" value", "")
            for line in self.lines()
        ]

    async def resend(self, since=0):
        turn = SimpleNamespace(router=self.b.router, now=lambda: self.b.now, touch=lambda: self.b.advance(10))
        job = ResendJob(
            SimpleNamespace(turn=turn, history=None, recorder=None, revisions=None, note_resent=lambda *_: None),
            1,
            ["historian"],
            since,
            T0 + 10**8,
            1,
        )
        await job.run()
        assert not job.state["error"]
