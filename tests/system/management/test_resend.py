"""``forebay resend`` against a real gateway. Each test counts at the receiver."""

import json
import random
import time

import pytest

from sparkplug.sparkplug_b_pb2 import Payload as Pb
from tests.support.aged import life
from tests.support.aged.fixtures import only_new
from tests.support.mqtt import wire_format as mqtt
from tests.support.process.configured_gateway import ConfiguredGateway
from tests.support.process.harness import Broker
from tests.support.process.waiting import wait_for
from tests.support.sparkplug.checking_relay import utc_ms
from tests.support.sparkplug.replay_rig import Source, StrictHost, control

KEEP = "application_log.keep_bytes"


class ResendGateway(ConfiguredGateway):
    """A gateway that keeps delivered messages. Its commands run in this process."""

    def __init__(self, folder, forebay):
        super().__init__(folder, existing=True)
        self._forebay = forebay
        self.began = "0"

    def start(self, settings=None, text=""):
        life.write_settings(self.folder, text)
        self.broker.settings |= {KEEP: "10MiB", **(settings or {})}
        self.broker.start()
        self.began = moment()

    def connect(self, name, *filters, port=0, **more):
        if filters:
            more = {"clean": False, "props": [(mqtt.SESSION_EXPIRY, 3600)], "version": 5, **more}
        wire = self.wire(name, port, keepalive=0, **more)
        if filters:
            wire.subscribe(*filters, qos=1)
        return wire

    def run_resend(self, *words):
        return self._forebay("resend", *words, "--data-dir", str(self.broker.data_dir))

    def resend(self, name, since=None, *words, code=0):
        done = self.run_resend(name, "--since", since or self.began, *words, "--json")
        assert done.code == code, done
        return json.loads(done.out)

    def drained(self, name):
        wait_for(
            lambda: not (row := control(self.broker, "session", client_id=name))["queue_messages"] + row["inflight"],
            "queued",
        )


@pytest.fixture
def site(gateway_folder, forebay):
    with ResendGateway(gateway_folder, forebay) as made:
        yield made


def moment():
    """Return a time that is later than all earlier arrivals, and earlier than all later ones."""
    time.sleep(0.1)
    now = utc_ms()
    time.sleep(0.1)
    return str(now)


def publish(wire, numbers, topic="line/a", size=0, **more):
    for number in numbers:
        wire.publish_done(topic, (b"%d" % number).ljust(size), qos=1, **more)


def numbers(packets):
    return [int(packet["payload"]) for packet in packets]


def test_period_arrives_again_with_its_times_and_only_at_its_destination(site):
    site.start(text='[[collector]]\nname = "historian"\ntopics = ["line/#"]\ntimestamp = "payload"\n')
    historian, other, plc = site.connect("historian", "line/#"), site.connect("other", "#"), site.connect("plc")
    publish(plc, range(5))
    since = moment()
    publish(plc, range(5, 15), retain=True)
    publish(plc, [99], "elsewhere")
    until = moment()
    publish(plc, range(15, 20))
    first = [packet["payload"] for packet in historian.take(20)]
    assert b"timestamp" in first[0]
    other.take(21)
    site.drained("historian")
    site.drained("other")
    site.broker.sigterm()
    site.broker.start()
    historian, other = site.connect("historian", "none"), site.connect("other", "none")
    for _ in range(2):  # the copies are not copied
        found = site.resend("historian", since, "--until", until)
        assert (found["messages"], found["not_stored"]) == (10, [])
        again = historian.take(10)
        assert [packet["payload"] for packet in again] == first[5:15]
        assert not any(packet["retain"] for packet in again)
        site.drained("historian")
    assert control(site.broker, "session", client_id="other")["queue_messages"] == 0
    assert historian.quiet() == other.quiet() == []


def test_default_log_keeps_nothing_and_bad_input_is_refused(site):
    site.start({KEEP: "0"})
    site.connect("historian", "line/#")
    for words, text in (
        (("historian", "--since", "1h"), "application_log.keep_bytes"),
        (("historian", "--since", "1h"), "wear"),
        (("nobody", "--since", "1h"), "nobody is no destination"),
        (("$sparkplug/mapping", "--since", "1h"), "internal queue"),
        (("historian", "--since", "yesterday"), "expected a duration"),
        (("historian", "--since", "1h", "--until", "2h"), "ends before it begins"),
    ):
        done = site.run_resend(*words)
        assert done.code != 0
        assert text in " ".join(done.err.split())


def test_part_that_left_the_log_is_named_and_covers_every_missing_message(site):
    site.start({KEEP: "100KiB"})
    historian, plc, sent = site.connect("historian", "line/#"), site.connect("plc"), {}
    for number in range(100):
        sent[number] = utc_ms()
        publish(plc, [number], size=4000)
        historian.take(1)
    wait_for(lambda: 0 < control(site.broker, "status")["store"]["kept_bytes"] <= 102_400, "the log is not trimmed")
    found = site.resend("historian", "0", code=1)
    got = numbers(historian.take(found["messages"]))
    assert got == list(range(100 - len(got), 100)) != []
    period = found["not_stored"][-1]  # an earlier one ends at the old messages that a forgotten queue holds
    assert found["not_stored"][0]["from"] == 0 and period["from"] <= sent[0]
    assert sent[got[0] - 1] <= period["to"] <= sent[got[0] + 1]
    assert "no longer stored" in site.run_resend("historian", "--since", "1h").out


def test_commands_queued_and_denied_messages_are_left_out(site):
    rules = 'acl_wide_subscriptions = true\n%s[[acl]]\nallow = "readwrite"\ntopic = "#"\n'
    site.start(text=rules % "")
    historian, plc = site.connect("historian", "#"), site.connect("plc")
    publish(plc, [1], "line/secret")
    publish(plc, [2])
    plc.publish_done("spBv1.0/g/NCMD/n", Pb(timestamp=1).SerializeToString(), qos=1)
    plc.publish_done("spBv1.0/STATE/old", b'{"online":true,"timestamp":1}', qos=1)
    historian.take(4)
    site.drained("historian")
    historian.disconnect()
    publish(plc, [3])
    life.write_settings(site.folder, rules % '[[acl]]\ndeny = "read"\ntopic = "line/secret"\n')
    control(site.broker, "reload")
    found = site.resend("historian", code=1)
    assert (found["messages"], found["pending"], found["commands"]) == (1, 1, 1)
    historian = site.connect("historian", clean=False)
    assert numbers(historian.take(2)) == [3, 2]
    assert historian.quiet() == []


def test_copies_wait_for_room_and_displace_nothing(site):
    site.start(
        {"application_log.max_bytes": "64KiB"}, '[[client_type]]\nclient_id = "historian"\ntype = "application"\n'
    )
    historian, plc = site.connect("historian", "line/#"), site.connect("plc")
    for number in range(60):
        publish(plc, [number], size=4000)
        historian.take(1)
    site.drained("historian")
    job = control(site.broker, "resend", destination="historian", since="0")
    wait_for(lambda: control(site.broker, "resend_progress", id=job["id"])["messages"] >= 10, "nothing is queued")
    publish(plc, [60])  # live traffic continues
    assert control(site.broker, "resend_progress", id=job["id"])["messages"] < 20
    assert sorted(numbers(historian.take(61))) == list(range(61))
    assert control(site.broker, "session", client_id="historian")["drops"] == {}


@pytest.mark.parametrize("stop", [Broker.sigterm, Broker.kill9])
def test_resend_continues_after_a_restart(site, stop):
    site.start(
        {"application_log.max_bytes": "64KiB"}, '[[client_type]]\nclient_id = "historian"\ntype = "application"\n'
    )
    historian, plc = site.connect("historian", "line/#"), site.connect("plc")
    for number in range(40):
        publish(plc, [number], size=4000)
        historian.take(1)
    site.drained("historian")
    site.broker.sigterm()
    site.broker.start()
    job = control(site.broker, "resend", destination="historian", since="0")
    wait_for(lambda: control(site.broker, "resend_progress")["messages"] >= 10, "nothing is queued")
    commit = control(site.broker, "history_flush")
    wait_for(lambda: control(site.broker, "is_saved", id=commit), "the copies are not stored")
    stop(site.broker)
    site.broker.start()
    historian = site.connect("historian", "line/#")
    assert numbers(historian.take(40)) == list(range(40))
    wait_for(lambda: control(site.broker, "resend_progress", id=job["id"])["done"], "it does not end")
    assert control(site.broker, "resend_progress", id=job["id"])["messages"] == 40


@only_new  # its first collector is as old as the gateway
def test_resend_warns_of_missing_times_and_a_later_declaration(site):
    old = '[[collector]]\nname = "old"\ntopics = ["line/#"]\nkeep_queue = true\n'
    config = site.folder / "forebay.toml"
    life.write_settings(site.folder, old)
    site.broker.start()
    done = site.run_resend("old", "--since", "1h")
    assert (done.code, "gets no arrival times" in done.err, "options" in done.err) == (0, True, False), done
    publish(site.connect("plc"), [1], "hall/a")
    before = int(moment())
    life.write_settings(
        site.folder, f'{old}values = true\n[[collector]]\nname = "new"\ntopics = ["hall/#"]\nkeep_queue = true\n'
    )
    control(site.broker, "reload")
    after = moment()
    site.broker.sigterm()
    site.broker.start()
    done = site.run_resend("old", "--since", "1h")
    assert (done.code, "gets no arrival times" in done.err, "options" in done.err) == (0, False, False), done
    (warning,) = [line for line in site.run_resend("old", "--since", after).err.splitlines() if "doubled" in line]
    assert "that it already has" in warning
    found = site.resend("new", "2d")
    assert found["not_stored"] == [] and before <= found["kept_since"] <= int(after)
    site.broker.sigterm()
    config.write_text(f'{config.read_text()}[[collector]]\nname = "last"\ntopics = ["yard/#"]\nkeep_queue = true\n')
    time.sleep(1.5)  # the report dates this collector from the stop, and the history from the start
    site.broker.start()
    assert site.resend("last", "2d")["not_stored"] == []


def test_store_that_is_full_of_kept_messages_is_resent_without_a_drop(site):
    site.start({"store.max_bytes": "4MiB"})
    drops = control(site.broker, "status")["drops"]
    historian, plc = site.connect("historian", "line/#"), site.connect("plc")
    for number in range(150):
        plc.publish_done("line/a", b"%4d" % number + random.Random(number).randbytes(32_000), qos=1)
        historian.take(1)
    site.drained("historian")
    job = control(site.broker, "resend", destination="historian", since="0")
    got = []
    while got[-1:] != [149]:
        got.append(int(historian.take(1, 30)[0]["payload"][:4]))
    assert got == list(range(got[0], 150))
    assert 60 < len(got) < 150
    wait_for(lambda: control(site.broker, "resend_progress", id=job["id"])["done"], "it does not end")
    assert control(site.broker, "resend_progress", id=job["id"])["error"] == ""
    assert control(site.broker, "status")["drops"] == drops


def test_uplink_gets_its_own_messages_again_but_not_those_that_it_brought(site):
    with Broker(site.folder / "central") as central:
        rules = [{"direction": "out", "filter": "line/near"}, {"direction": "both", "filter": "line/far"}]
        site.start(
            {"uplink": json.dumps([{"name": "wan", "addresses": [f"mqtt://127.0.0.1:{central.port}"], "rules": rules}])}
        )
        far, near = site.connect("far", "line/near", port=central.port), site.connect("near", "line/far")
        publish(site.connect("plc"), range(5), "line/near")
        assert numbers(far.take(5)) == list(range(5))
        wait_for(lambda: control(central, "status")["subscriptions"] >= 2, "the uplink does not subscribe")
        publish(far, [9], "line/far")
        near.take(1)
        site.drained("$uplink/wan")
        found = site.resend("wan")
        assert (found["messages"], found["own"]) == (5, 1)
        assert numbers(far.take(5)) == list(range(5))


def two_layouts(site):
    """Publish data, swap two aliases, and publish more. Return the source, the first period and its values."""
    source = Source("n", site.connect("n").publish, utc_ms)
    source.births()
    since, skipped = moment(), len(source.made)
    source.data(times=20)
    source.data(None)
    source.death("plc")
    source.births()
    until, wanted = moment(), source.made[skipped:]
    source.layout["plc"] = {"b": 2, "a": 3}
    source.births()
    source.data(times=3)
    return source, (since, "--until", until), wanted


def test_collector_gets_sparkplug_as_named_history_without_births_or_deaths(site):
    site.start()
    historian = site.connect("historian", "spBv1.0/#")
    _, period, wanted = two_layouts(site)
    historian.take(31)
    site.drained("historian")
    assert site.resend("historian", *period)["messages"] == 23
    got = []
    for packet in historian.take(23):
        _, _, kind, source = packet["topic"].split("/", 3)
        assert kind in ("NDATA", "DDATA")
        for metric in Pb.FromString(packet["payload"]).metrics:
            assert (metric.is_historical, metric.datatype, metric.HasField("alias")) == (True, 4, False)
            got.append((source, metric.name, metric.long_value, metric.timestamp))
    assert got == wanted


def test_host_gets_history_under_the_right_names_and_keeps_its_current_values(site):
    site.start({"primary_host.id": "scada"})
    state = b'{"online":%%s,"timestamp":%d}' % utc_ms()
    wire, host = site.connect("scada", will=mqtt.Will("spBv1.0/STATE/scada", state % b"false", 1, True)), StrictHost()
    wire.subscribe("spBv1.0/g/#")
    wire.publish_done("spBv1.0/STATE/scada", state % b"true", qos=1, retain=True)

    def receive(values):
        while not (host.got >= set(values) and host.live == host.last == source.latest):
            packet = wire.expect(mqtt.PUBLISH, 30)
            host.take(packet["topic"], packet["payload"])

    source, period, wanted = two_layouts(site)
    receive(source.made)
    host.got.clear()
    host.live_data.clear()
    assert site.resend("scada", *period)["queues"] == ["$sparkplug/host"]
    receive(wanted)
    assert host.got <= set(source.made)
    assert host.live_data == []


def test_remote_resend_needs_no_local_access(gateway, forebay):
    done = forebay("--gateway", "gw", "resend", "nobody", "--since", "1h")
    assert done.code == 1
    assert "nobody is no destination" in done.err


def test_gap_that_the_log_cannot_fill_is_named_and_an_earlier_result_stays(site):
    site.start()
    site.connect("historian", "line/#").disconnect()
    wait_for(lambda: not control(site.broker, "session", client_id="historian")["connected"], "it stays connected")
    first = control(site.broker, "resend", destination="historian", since="0")
    wait_for(lambda: control(site.broker, "resend_progress", id=first["id"])["done"], "it does not end")
    assert "the history has nothing" in site.run_resend("historian", "--since", "1h").out
    plc = site.connect("plc")
    plc.publish("line/a", b"1", qos=0)
    plc.ping()
    done = site.run_resend("historian", "--since", "1h")
    assert (done.code, "not in the history: line/a" in done.out) == (1, True)
    assert control(site.broker, "resend_progress", id=first["id"])["done"]


def test_acknowledged_copies_close_the_gap_that_they_fill(site, forebay):
    def report():
        return site.json(f"report --destination historian --since {site.began}")

    site.start()
    site.connect("historian", "line/#").disconnect()
    plc, since = site.connect("plc"), moment()
    publish(plc, range(10))
    middle = moment()
    publish(plc, range(10, 20))
    wait_for(lambda: not control(site.broker, "session", client_id="historian")["connected"], "offline")
    assert control(site.broker, "discard", client_id="historian") == 20
    assert site.resend("historian", since, "--until", middle)["fills"] == 0
    assert site.resend("historian", since)["fills"] == 1
    assert [gap["messages"] for gap in report()["gaps"]] == [20]
    historian = site.connect("historian", "line/#")
    assert set(numbers(historian.take(30))) == set(range(20))
    site.drained("historian")
    found = report()
    assert (found["verdict"], found["gaps"], found["destinations"][0]["dropped"]) == ("complete", [], 0)
    assert [(gap["destination"], gap["messages"]) for gap in found["filled"]] == [("historian", 20)]
    assert "Filled by a resend" in forebay("report", "--data-dir", str(site.broker.data_dir)).out


def test_messages_at_qos_0_that_the_log_lacks_fail_the_resend(site):
    site.start()
    historian, plc = site.connect("historian", "line/#"), site.connect("plc")
    plc.publish("line/a", b"1", qos=0)
    publish(plc, [2])
    assert numbers(historian.take(2)) == [1, 2]
    site.drained("historian")
    found = site.resend("historian", code=1)
    assert (found["messages"], found["unlogged"]) == (1, 1)


def test_a_device_gets_copies_only_by_force(site, forebay):
    site.start()
    password = site.folder / "password"
    password.write_text("a-long-password")
    where = ("--config", str(site.folder / "forebay.toml"), "--data-dir", str(site.broker.data_dir))
    assert forebay("user", "add", "plc1", "--role", "device", "--password-file", str(password), *where).code == 0
    site.connect("plc1", "line/#", username="plc1", password=b"a-long-password")
    refused = site.run_resend("plc1", "--since", "0")
    assert refused.code == 1 and "role device" in refused.err and "--force" in refused.err
    assert site.resend("plc1", site.began, "--force")["queues"] == ["plc1"]


@only_new
def test_new_gateway_has_a_history_that_backups_leave_out_and_one_command_erases(site, forebay):
    config = site.folder / "forebay.toml"
    config.write_text('[[collector]]\nname = "historian"\ntopics = ["line/#"]\n')
    site.broker = site.enter_context(Broker(site.folder / "data", {}, arguments=["--config", str(config)]))
    where, chance = ("--data-dir", str(site.broker.data_dir)), random.Random(1)
    historian, plc = site.connect("historian", "line/#"), site.connect("plc")
    payloads = [chance.randbytes(20_000) for _ in range(30)]
    for payload in payloads:
        plc.publish_done("line/a", payload, qos=1)
    historian.take(30)
    site.drained("historian")
    site.broker.sigterm()
    site.broker.start()
    historian = site.connect("historian", "line/#")
    assert site.resend("historian")["not_stored"] == []
    assert [packet["payload"] for packet in historian.take(30)] == payloads
    site.drained("historian")
    assert "keeps the last" in forebay("status", *where).out
    assert "History: keeps the last" in forebay("report", *where).out
    site.broker.sigterm()
    plain, whole = site.folder / "plain.backup", site.folder / "whole.backup"
    assert forebay("backup", str(plain), *where).code == 0
    assert forebay("backup", str(whole), "--history", *where).code == 0
    assert whole.stat().st_size - plain.stat().st_size > 500_000
    site.broker.start()
    assert forebay("history", "erase", "--yes", *where).code == 0
    assert site.resend("historian", code=1)["messages"] == 0
    site.broker.kill9()
    site.broker.start()
    holes = json.loads(forebay("history", "show", "--json", *where).out)["holes"]
    assert [hole["cause"] for hole in holes] == ["crash"]


def test_messages_without_names_count_once_however_often_they_are_resent(site):
    def gaps():
        site.drained("historian")
        found = site.json(f"report --destination historian --since {site.began}")["gaps"]
        return [(gap["cause"], gap["messages"]) for gap in found if gap["destination"]]

    site.start(
        text='[[collector]]\nname = "historian"\ntopics = ["spBv1.0/g/#"]\nvalues = true\nsparkplug_values = true\n'
    )
    historian, node = site.connect("historian", "spBv1.0/g/#"), site.connect("node")
    birth = Pb(timestamp=utc_ms(), seq=0, metrics=[Pb.Metric(name="known", alias=1, datatype=3, int_value=0)])
    node.publish_done("spBv1.0/g/NBIRTH/n", birth.SerializeToString(), qos=1)  # without it, the data would wait
    for seq in range(1, 5):
        data = Pb(timestamp=utc_ms(), seq=seq, metrics=[Pb.Metric(alias=7, int_value=seq)])
        node.publish_done("spBv1.0/g/NDATA/n", data.SerializeToString(), qos=1)
    historian.take(5)
    assert gaps() == [("refused", 4)]
    for _ in range(2):
        assert site.resend("historian", code=1)["unnamed"] == 4
        historian.take(5)
        assert gaps() == [("refused", 4)]
