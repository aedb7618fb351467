"""Under traffic, a JSON meter and a Sparkplug node get names and a scale, and are then replaced."""

import json
from collections import Counter

from tests.support.sparkplug import spb_bytes as spb
from tests.system.outputs.stored_values import wait_for_mark
from tests.system.outputs.traffic import Traffic, kill_and_start, lose_and_repair, write_history

TABLE = "name,address,scale,unit,store\nPressure,ai1,0.01,bar,\nrssi,rssi,,,no\n"
SERIES = {"plant/SN1/data", "uns/hall/robot1/_/Pressure"}


class Devices:
    """Each value is made from its time. ``serial`` is None while the devices are being swapped."""

    def __init__(self):
        self.serial, self.is_born, self._seq = 1, False, 0

    def messages(self, utc_ms):
        serial, raw = self.serial, utc_ms % 1000
        if serial is None:
            return []
        meter = (f"plant/SN{serial}/data", json.dumps({"ai1": raw, "rssi": -60, "timestamp": utc_ms}).encode())
        if self.is_born:
            self._seq = (self._seq + 1) % 256
            return [meter, (f"spBv1.0/hall/NDATA/robot{serial}", spb.data(self._seq, raw, utc_ms))]
        self.is_born, self._seq = True, 0
        birth = spb.nbirth(0, 0, utc_ms, spb.metric("ai1", raw, 1), spb.metric("rssi", 60, 2))
        return [meter, (f"spBv1.0/hall/NBIRTH/robot{serial}", birth)]


def assert_only_ends_were_added(database, before):
    """The nodes do not return after the kill, so the gateway ends their series a minute later."""
    rows = Counter(database.rows())
    assert not before - rows
    assert [row for row in rows - before if row.value is not None or row in before] == []


def test_each_tag_has_one_unbroken_series_from_its_naming_on(site, database):
    site.add_output(database, "-t 'spBv1.0/#' --json")
    site.run("source add meter --topic 'plant/SN1/#' --silence never")
    site.run("source add robot --node hall/robot1 --silence never")
    devices = Devices()
    traffic = Traffic(site, devices.messages)
    traffic.goes_on()
    site.config.write_text(site.config.read_text().replace("silence =", f"tags = {json.dumps(TABLE)}\nsilence ="))
    site.ask("reload")
    named = traffic.goes_on()

    devices.serial = None
    traffic.goes_on(1)
    site.run("source replace meter --topic 'plant/SN2/#'")
    site.run("source replace robot --node hall/robot2")
    devices.is_born, devices.serial = False, 2
    named += traffic.goes_on()
    traffic.end()
    site.until(lambda: sum(row.value is None for row in database.rows()) == 4, "ai1 and rssi of both have ended")
    site.drains()

    before = Counter(database.rows())
    pressures = [row for row in before.elements() if row.name == "Pressure"]
    assert {row.source for row in pressures} == SERIES
    assert {row.unit for row in pressures} == {"bar"}
    for source in SERIES:
        own = [row for row in pressures if row.source == source]
        # A first row has the last reading before the change, and the time of the change.
        firsts = [round(100 * row.value) for row in own if round(100 * row.value) != row.time_ms % 1000]
        earlier = [row.value for row in before if (row.source, row.name) == (source.replace("Pressure", "ai1"), "ai1")]
        assert len(firsts) <= 1 and set(firsts) <= set(earlier), sorted(own)
        times = [row.time_ms for row in own]
        assert len(times) == len(set(times)) and set(times) >= set(named)
    assert not [row for row in before if row.name != "Pressure" and row.time_ms > named[0]]

    write_history(site)
    kill_and_start(site)
    site.drains()
    assert_only_ends_were_added(database, before)
    assert site.run("resend history --since 1h", None).out.startswith("queued ")
    site.drains()
    assert_only_ends_were_added(database, before)
    wait_for_mark(site, database)
    lose_and_repair(site, database)
    assert_only_ends_were_added(database, before)
