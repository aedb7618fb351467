"""The rules of presence, one at a time. tests/property/test_presence.py mixes them."""

import json
import zlib

import pytest

from gateway.broker.core.model import presence
from gateway.broker.core.model.presence import RETURN_MS
from gateway.broker.report.state import INTERRUPTIONS_KEY, PRESENCE_KEY, STATE_KEY
from tests.support.core.core_rig import connect
from tests.support.presence.memory_gateway import MemoryGateway
from tests.support.presence.model import NEW_TOPIC
from tests.support.sparkplug import spb_bytes as spb

PING = b"\xc0\x00"


class Site(MemoryGateway):
    def __init__(self):
        super().__init__()
        self.began = self.utc

    def device(self, name="press", keep_alive=0):
        return connect(self.b, name, clean=True, expiry=0, keep_alive=keep_alive)

    def say(self, client, topic="press", **values):
        client.link.send(client.wire.publish(topic, json.dumps(values).encode(), 0))

    def run(self, client, count=10, pause_ms=1000, topic="press", **values):
        """Send a counter beside the values, and return the second of the last message."""
        for _ in range(count):
            self.wait(pause_ms)
            self.say(client, topic, count=self.utc - self.began, **values)
        return self.second

    @property
    def second(self):
        return self._second(self.utc)

    def _second(self, utc):
        return (utc - self.began) / 1000

    def holes(self, source="press"):
        """Return the cause, the first and the last second, and the further fields of what a database would have."""
        rows = [row for row in self.facts()[1] if row["source"] == source and "ongoing" in row]
        return [
            (
                row["cause"],
                self._second(row["from"] + 1000),
                None if row["ongoing"] else self._second(row["to"] - 1000),
                *(row[key] if key == "device" else key for key in ("device", "filled", "confirmed") if key in row),
            )
            for row in rows
        ]

    def reboot(self, is_kill=False):
        self.stop(is_kill)
        self.wait(10_000)
        self.start()


@pytest.fixture
def site():
    return Site()


@pytest.mark.parametrize(("end", "cause"), [("disconnect", "offline"), ("drop", "connection")])
def test_a_source_that_sends_changes_is_known_until_the_last_packet_of_its_connection(site, end, cause):
    press = site.device()
    site.say(press, running=True)
    site.wait(60_000)
    press.link.send(PING)
    pinged = site.second
    getattr(press, end)()
    site.device()  # a connection without a message proves nothing
    site.wait(20_000)
    assert site.holes() == [(cause, pinged, None)]


@pytest.mark.parametrize(
    ("values", "is_paced"), [({"running": True}, True), ({"speed": 5}, True), ({"order": "A-7"}, False), ({}, False)]
)
def test_a_source_that_repeats_values_holds_for_three_pauses_although_its_connection_answers(site, values, is_paced):
    hub = site.device()
    last = site.run(hub, pause_ms=4000, **values)
    site.wait(30_000)
    hub.link.send(PING)
    assert site.holes() == [("silence", last + 12, None)] * is_paced


def test_a_pace_that_may_be_chance_does_not_outlast_the_connection(site):
    last = site.run(press := site.device(), 5, 20_000, setpoint=5)
    press.drop()
    site.wait(45_000)
    back = site.run(site.device(), 1, setpoint=5)
    assert [hole[:3] for hole in site.holes()] == [("connection", last, back)]


def test_a_heartbeat_between_changes_shows_a_death_behind_a_hub(site):
    hub, level = site.device(), 0
    for pause_s, is_change in [(7, 1), (20, 0), (4, 1), (11, 1), (20, 0), (9, 1), (2, 1), (20, 0), (13, 1)]:
        site.wait(1000 * pause_s)
        site.say(hub, level=(level := level + is_change))
    last = site.second
    site.wait(90_000)
    hub.link.send(PING)
    assert site.holes() == [("silence", last + 60, None)]


def test_an_outage_does_not_become_the_pace(site):
    press = site.device()
    for _ in range(4):
        site.wait(100_000)
        last = site.run(press, running=True)
    site.wait(20_000)
    assert site.holes()[-1] == ("silence", last + 3, None)


def test_two_interruptions_within_a_minute_leave_the_time_between_them_known(site):
    press = site.device()
    for _ in range(3):
        site.run(press, running=True)
        site.wait(9000)
    assert [last is None for _cause, _first, last, *_ in site.holes()] == [False, False, True]


def test_a_script_that_publishes_now_and_then_has_one_interruption(site):
    for pause_ms in (5000, 20_000, 9000, 70_000):
        script = site.device()
        site.say(script, count=pause_ms)
        script.disconnect()
        site.wait(pause_ms)
    assert site.holes() == [("offline", 0, None)]


@pytest.mark.parametrize(
    ("silence_ms", "pauses_s", "known_from", "holds_s"),
    [(0, [8] * 5, 32, 24), (100_000, [8] * 5, 16, 24), (100_000, [8, 30, 90, 5, 50], 38, 100)],
)
def test_a_sleeper_holds_for_three_pauses_or_else_for_its_silence(site, silence_ms, pauses_s, known_from, holds_s):
    site.recorder.presences.declare({"#": silence_ms})
    for count, pause_s in enumerate(pauses_s):
        site.wait(1000 * pause_s)
        sensor, last = site.device(), site.second
        site.say(sensor, count=count)
        sensor.drop()
    site.wait(120_000)
    assert [hole[1:3] for hole in site.holes()] == [(8, known_from), (last + holds_s, None)]


@pytest.mark.parametrize(("pause_s", "is_cut", "is_known"), [(50, False, True), (50, True, False), (70, False, False)])
def test_a_declared_silence_covers_only_a_pause_on_one_connection(site, pause_s, is_cut, is_known):
    site.recorder.presences.declare({"#": 60_000})
    last = site.run(press := site.device(), 15, running=True)
    if is_cut:
        press.disconnect()
    site.wait(1000 * pause_s)
    assert [hole[1:] for hole in site.holes()] == [(last + 3, None)]
    back = site.run(site.device() if is_cut else press, 1, running=True)
    assert [hole[1:3] for hole in site.holes()] == [(last + 3, back)] * (not is_known)


def test_a_device_that_dies_just_after_its_reconnect_is_no_sleeper(site):
    site.recorder.presences.declare({"#": 900_000})
    site.run(site.device(), 1, pause_ms=20_000)
    last = site.run(press := site.device(), 1)
    press.drop()
    assert site.holes()[-1][2] is None and site.holes()[-1][1] <= last


@pytest.mark.parametrize("field", ["device_id", "meter_id"])
def test_each_device_of_a_topic_has_its_own_presence(site, field):
    lathes = {name: site.device(name) for name in "ab"}
    for count in range(40):
        site.wait(1000)
        for name in "ab" if count < 20 else "a":
            site.say(lathes[name], **{field: name}, running=True, count=count)
    assert [(hole[0], *hole[2:]) for hole in site.holes()] == [("silence", None, "b")]


def test_a_split_topic_leaves_no_interruption_of_its_former_names(site):
    for _ in range(2):
        meters = [site.device(name) for name in "abc"]
        for count in range(150):
            site.wait(1000)
            site.say(meters[count % 3], meter_id=f"m{count % 3}", kwh=count, ok=True)
        assert site.recorder.presences.absences() == []
        site.reboot()


def test_the_other_values_of_a_topic_keep_their_presence_when_a_device_joins_it(site):
    site.say(press := site.device(), running=True)
    site.say(site.device("lathe"), device_id="a", level=1)
    press.drop()
    assert site.holes() == [("connection", 0, None, "")]


def test_a_logger_whose_clock_goes_back_is_not_lost(site):
    logger = site.device()
    for batch in range(12):
        site.wait(30_000)
        for age_s in range(29, -1, -1):
            site.say(logger, timestamp=site.utc - 1000 * age_s - 3_600_000 * (batch > 2), running=True)
    assert site.recorder.presences.absences() == []


def test_an_unreadable_message_makes_its_source_unknown_until_a_readable_one(site):
    press = site.device()
    site.say(press, running=True)
    site.wait(5000)
    press.put("press", b'{"running": false, "alarm": "Door "A" open"}', 0)
    first = site.second
    site.wait(9000)
    site.say(press, running=False)
    assert site.holes() == [("unreadable", first, site.second, "confirmed")]


@pytest.mark.parametrize(("names", "is_confirmed"), [("ab", True), ("a", False)])
def test_only_a_message_with_all_values_confirms_them(site, names, is_confirmed):
    changed = site.utc
    for stated in ("ab", names):
        press = site.device()
        site.say(press, timestamp=changed, **dict.fromkeys(stated, 1))
        site.wait(20_000)
        press.link.send(PING)
    assert ["confirmed" in hole for hole in site.holes()] == [is_confirmed]


@pytest.mark.parametrize("values", [{"running": True}, {}])
def test_a_logger_is_known_up_to_its_last_batch_and_delays_nobody(site, values):
    logger = site.device(keep_alive=60)
    for _ in range(3):
        site.wait(30_000)
        for age_s in range(29, -1, -1):
            site.say(logger, timestamp=site.utc - 1000 * age_s, count=site.utc - age_s, **values)
    last = site.second
    site.wait(25_000)
    logger.link.send(PING)
    assert site.holes() == [("awaited", last + len(values), None)]
    assert site.report()["interruptions"] == [] and site.facts()[0] > site.utc - 8000


@pytest.mark.parametrize("is_kill", [False, True])
@pytest.mark.parametrize(("kept_s", "is_whole"), [(100, True), (5, False)])
def test_a_buffer_fills_what_it_covers_of_a_downtime(site, is_kill, kept_s, is_whole):
    def send(press, times):
        for time in times:
            site.say(press, timestamp=time, running=True)

    press = site.device()
    for _ in range(8):
        site.wait(1000)
        send(press, [site.utc])
    site.stamp()
    stopped = site.utc
    site.reboot(is_kill)
    send(site.device(), [site.utc, *range(max(stopped - 7000, site.utc - 1000 * kept_s), site.utc, 1000)])
    site.tick()
    assert ["filled" in hole for hole in site.holes()] == ([True] if is_whole else [False, True])
    assert [gap["cause"] for gap in site.report()["gaps"]].count("gateway_down") == (not is_whole and not is_kill)


def test_a_replacement_continues_the_presence_of_its_machine(site):
    old = site.device("old")
    site.say(old, "plant/replaced", running=True)
    old.drop()
    site.wait(20_000)
    site.say(site.device("new"), NEW_TOPIC, running=True)
    assert site.holes("plant/replaced") == [("connection", 0, site.second, "confirmed")]


def bear(site, node, bd_seq, devices):
    node.put("spBv1.0/g/NBIRTH/n", spb.nbirth(bd_seq, 0, site.utc), 0)
    for seq, device in enumerate(devices, 1):
        node.put(f"spBv1.0/g/DBIRTH/n/{device}", spb.payload(spb.metric("level"), time=site.utc, seq=seq), 0)


def test_a_sparkplug_device_has_interruptions_of_its_own_only_beyond_those_of_its_node(site):
    node = site.device()
    bear(site, node, 0, "abc")
    site.wait(5000)
    node.put("spBv1.0/g/DDEATH/n/a", spb.payload(time=site.utc, seq=4), 0)
    died = site.second
    site.wait(5000)
    late = spb.payload(spb.metric("level", historical=True), time=site.utc - 5500, seq=5)
    node.put("spBv1.0/g/DDATA/n/a", late, 0)
    node.link.send(PING)
    node.drop()
    left = site.second
    site.wait(20_000)
    node, back = site.device(), site.second
    bear(site, node, 1, "c")
    site.wait(10_000)
    node.link.send(PING)
    assert site.holes("g/n") == [
        ("offline", died, None, "a"),
        ("connection", left, back, "confirmed"),
        ("connection", back + 1, None, "b"),
    ]


def test_data_without_a_birth_ends_an_interruption_but_confirms_nothing(site):
    bear(site, node := site.device(), 0, "")
    node.drop()
    site.wait(20_000)
    (node := site.device()).put("spBv1.0/g/NDATA/n", spb.data(1, 0, site.utc), 0)
    back = site.second
    site.wait(20_000)
    bear(site, node, 1, "")
    assert site.holes("g/n") == [("connection", 0, back), ("connection", site.second, site.second, "confirmed")]


def test_a_plc_is_known_while_it_answers_and_its_first_read_confirms_its_values(site):
    presences = site.recorder.presences
    presences.plc_answers("inputs/oven", site.b.now)
    site.wait(20_000)
    assert site.facts()[0] < site.began
    presences.plc_is_down("inputs/oven", site.b.now - 20_000)
    site.wait(5000)
    presences.plc_answers("inputs/oven", site.b.now)
    assert site.holes("inputs/oven") == [("connection", 0, site.second, "confirmed")]


@pytest.mark.parametrize(("is_kill", "first"), [(False, 50), (True, 60 - 45)])
def test_a_source_that_does_not_return_after_a_restart_is_lost_since_its_last_proof(site, is_kill, first):
    site.say(press := site.device(keep_alive=30), running=True)
    for _ in range(2):
        site.wait(25_000)
        press.link.send(PING)
    site.wait(10_000)
    site.stamp()
    site.reboot(is_kill)
    site.wait(10_000)
    assert site.holes() == [("awaited", first, None)]
    site.wait(RETURN_MS)
    assert site.holes() == [("connection", first, None)]


def test_a_source_that_a_crash_has_left_unsaved_confirms_its_values_when_it_returns(site):
    site.wait(5000)
    site.say(site.device(), timestamp=(changed := site.utc), running=True)
    site.reboot(is_kill=True)
    site.say(site.device(), timestamp=changed, running=True)
    assert site.holes() == [("connection", 0, site.second, "confirmed")]


def test_a_steady_plant_writes_no_row_of_presence(site):
    site.say(door := site.device("door", keep_alive=60), "door", open=True)
    press, stored = site.device(), []
    for _ in range(3):
        site.run(press, 50, running=True)
        door.link.send(PING)
        site.stamp()
        stored.append([site.b.store.bridge[key] for key in (PRESENCE_KEY, INTERRUPTIONS_KEY)])
    assert stored[0] == stored[2]


def test_open_interruptions_follow_a_step_of_the_clock(site):
    site.synchronised = False
    site.wait(3000)
    site.say(press := site.device(), running=True)
    press.drop()
    left = site.second
    site.b.utc_offset_ms += 3_600_000
    site.wait(3000)
    site.reboot()
    assert site.holes() == [("connection", left + 3600, None)]


def test_retiring_a_source_ends_only_its_own_interruption(site):
    hub = site.device()
    for topic in ("press", "oven"):
        site.say(hub, topic, running=True)
    hub.drop()
    site.wait(9000)
    site.recorder.presences.retire("press".__eq__)
    assert site.holes() + site.holes("oven") == [("connection", 0, site.second), ("connection", 0, None)]


def test_sources_beyond_the_limit_are_given_up_and_do_not_count_as_known(site):
    hub, presences = site.device(), site.recorder.ledger.port.presences
    site.say(hub, "first", running=True)
    for number in range(presence.SOURCES_MAX - 1):
        presences.of(f"orders/{number}", None, site.utc + 1)
    site.wait(1000)
    site.say(hub, "orders/last", running=True)
    site.tick()
    assert "first" not in presences.by_source and len(presences.all()) < presence.SOURCES_MAX
    assert [row["ongoing"] for row in site.report(source="first")["interruptions"]] == [False]


def test_the_open_interruptions_of_0_10_0_go_on_and_its_last_stop_keeps_its_gaps(site):
    site.say(site.device(), "door", open=True)
    site.stop()
    rows, since = site.b.store.bridge, site.began - 60_000
    state = json.loads(zlib.decompress(rows[STATE_KEY]))
    del state["presence_since"]
    former = {
        "offline": {"spBv1.0/g/+/n/#": ["offline", since]},
        "cut_off": {"plc": [["press", "radio/#"], since]},
        "lapses": [["inputs/oven", "connection", since]],
        "stops": [[since, since + 5000, False, {"saw": 3000}]],
    }
    for key, row in ((STATE_KEY, state), (INTERRUPTIONS_KEY, former)):
        rows[key] = zlib.compress(json.dumps(row).encode())
    site.wait(10_000)
    on_disk = site.report_from_disk()
    site.start()
    site.say(site.device(), "door", open=True)
    for report in (on_disk, site.report()):
        ongoing = {row["source"] for row in report["interruptions"] if row["ongoing"] and row["from"] == since - 1000}
        assert ongoing >= {"g/n", "press", "inputs/oven"}
        [gap] = [gap for gap in report["gaps"] if gap["source"] == "saw"]
        assert (gap["from"], gap["to"]) == (since - 1000, since + 9000)
    assert site.holes("radio/#") == [("connection", -60, 10)]
    assert site.holes("door") == [("connection", 0, site.second, "confirmed")]
