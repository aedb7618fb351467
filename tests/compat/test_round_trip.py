"""The latest release, an update that is killed, the rollback and a second update each go on where the last has ended.

test_destinations.py makes the same trip with every kind of destination.
"""

import json
import shutil
from dataclasses import astuple

from gateway.broker.store.db.migrations import MIN_READER, SCHEMA
from gateway.common.util.times import utc_ms
from gateway.connectors.republish.state_file import SavedState, load, save
from sparkplug._republish.sources import StoredBirth, StoredData
from sparkplug.payload import decode
from tests.compat import card, rows
from tests.compat.release import SOCKETS, Gateway, configure, round_trip
from tests.compat.scenario import fill, put, session, verify
from tests.support.peers.databases import PASSWORD, USER
from tests.support.process.harness import free_port, gateway_root
from tests.support.process.waiting import wait_for
from tests.support.sparkplug.buffering_node import BufferingNode
from tests.support.sparkplug.messages import T0, data, nbirth
from tests.support.sparkplug.replay_rig import Source, StrictHost

FILE = "-c forebay.toml"


def site(tmp_path, settings):
    folder = configure(tmp_path / "site")
    (folder / "forebay.toml").write_text(f'data_dir = "data"\n{settings}\n')
    return folder


def test_queues_sessions_and_users(released, tmp_path):
    folder, tokens = configure(tmp_path / "site"), {}
    with Gateway(released, folder) as old:
        tokens["old"] = fill(old, "old")
        old.stop()
    with Gateway(gateway_root(), folder) as new:
        tokens["new"] = fill(new, "new", first=False)
    with Gateway(released, folder) as old:
        tokens["rollback"] = fill(old, "rollback", first=False)
        old.stop()
    verify(gateway_root(), folder, tokens)


def test_release_delivers_a_new_store_and_its_backup(released, tmp_path):
    folder = configure(tmp_path / "site")
    with Gateway(gateway_root(), folder) as new:
        tokens = {"new": fill(new, "new")}
        new.cli(f"backup new.backup {FILE}")
    verify(released, shutil.copytree(folder, tmp_path / "copy", ignore=SOCKETS), tokens)
    Gateway(released, folder).cli("restore new.backup --replace")
    verify(released, folder, tokens)


def test_mapped_values_and_the_fields_of_a_large_device(released, tmp_path):
    mapping = 'mapping = [{name="m", topic="line/+", group="g", node="n", device="{2}", silence="never"}]'
    times, born = {}, set()  # the times of each value of x; the names in the last birth
    for turn, gateway in enumerate(round_trip(released, site(tmp_path, mapping))):
        collector, plc = session(gateway, "collector"), gateway.connect("plc")
        if turn == 0:
            collector.subscribe("spBv1.0/g/+/n/#", qos=1)
            put(plc, "line/a", json.dumps({f"field{number}": number for number in range(200)}).encode())
        put(plc, "line/a", json.dumps({"x": 2 * turn, f"added{turn}": 1}).encode())
        while 2 * turn not in times or f"added{turn}" not in born:
            message = collector.take()
            metrics = decode(message.payload).metrics
            born = {metric.name for metric in metrics} if "/DBIRTH/" in message.topic else born
            for metric in metrics:
                if metric.name == "x":
                    times.setdefault(metric.value, set()).add(metric.timestamp)
        assert len(born) == 200 + 1 + turn + 1
        assert gateway.peer.status()["mapping"]["dead_letters"] == 0
        collector.disconnect()
        put(plc, "line/a", json.dumps({"x": 2 * turn + 1}).encode())  # it may stay unmapped until the next turn
    assert {value: len(found) for value, found in times.items()} == dict.fromkeys(range(7), 1), times


def test_backlog_of_a_primary_host(released, tmp_path):
    source, host = Source("n", print, utc_ms), StrictHost()
    state = b'{"online":%s,"timestamp":1}'
    for turn, gateway in enumerate(round_trip(released, site(tmp_path, 'primary_host.id = "scada"'))):
        node = gateway.connect("n")
        source.publish = lambda topic, payload, node=node: put(node, topic, payload)
        source.births()
        source.data(times=20)
        if turn == 3:
            scada = gateway.connect("scada", will=("spBv1.0/STATE/scada", state % b"false", 1, True))
            scada.subscribe("spBv1.0/g/#")
            scada.publish("spBv1.0/STATE/scada", state % b"true", retain=True)
            while host.got != set(source.made):
                message = scada.take()
                host.take(message.topic, message.payload)
            assert gateway.control(cmd="sparkplug_nodes")["result"][0]["node"] == "g/n"


def test_data_that_waits_for_its_births(released, postgresql, tmp_path):
    """Each version names the buffer that the one before it has set aside."""

    def named_rows():
        query = "SELECT name, value::int FROM forebay_values WHERE value IS NOT NULL"
        return sorted(postgresql.query(query)) if postgresql.has_table() else []

    folder, port, named, waiting, node = site(tmp_path, ""), free_port(), [], [], None
    (folder / "secret").write_text(PASSWORD)
    login = f"--database plant --user {USER} --password-file secret"
    Gateway(released, folder).cli(f"output add postgresql rows {postgresql.url()} {login} -t spBv1.0/# {FILE}")
    for turn, gateway in enumerate(round_trip(released, folder, port=port)):
        node = node or BufferingNode.at_port(port, "n")
        node.reconnect()
        named += waiting + node.births()
        wait_for(lambda named=named: named_rows() == sorted(named), f"the rows of turn {turn}", rows.WAIT_S)
        rows.wait_until_stored(gateway, ["rows"])
        node.reconnect()
        waiting = node.buffer(30)
        node.disconnect()
    assert postgresql.query("SELECT count(*) FROM forebay_values WHERE error IS NOT NULL") == [(0,)]


def test_viewers_alarms_and_records_of_changes(released, tmp_path):
    folder = site(tmp_path, 'source = [{ name = "press", topic = "nobody/takes/#" }]')
    for turn, gateway in enumerate(round_trip(released, folder)):
        gateway.cli(f"user add wall{turn} --role viewer --password-file password {FILE}")
        assert {user["role"] for user in json.loads(gateway.cli(f"user list --json {FILE}"))} == {"viewer"}
        for earlier in range(turn + 1):
            viewer = gateway.connect(f"wall{earlier}", username=f"wall{earlier}", password=b"correct horse")
            assert viewer.put("line/1").reason == 0x87

        gateway.cli(f"config set mqtt.max_inflight={10 + turn} {FILE}")
        assert len(json.loads(gateway.cli(f"changes --json {FILE}"))) == turn + 1

        gateway.control(cmd="health")
        assert "source_uncollected" in [row["alarm"] for row in gateway.control(cmd="alarms")["result"]["active"]]
        gateway.control(cmd="alarm_test")  # makes it save the state
    assert gateway.broker.log().count("alarm: no destination collects the source press") == 1


def test_state_of_republish(released, tmp_path):
    rewrite = """
import pathlib
from gateway.connectors.republish import state_file
state = state_file.load(pathlib.Path("state.json"))
state.bd_seq += 1
state_file.save(pathlib.Path("state.json"), state)
"""
    births, early = [StoredBirth(*nbirth(), True, False)], [StoredData(*data(T0 + 9, 7, 17), T0)]
    save(tmp_path / "state.json", SavedState(3, births, early))
    card.run_python(released, tmp_path, rewrite)
    state = load(tmp_path / "state.json")
    assert (state.bd_seq, state.births) == (4, births)
    assert list(map(astuple, state.early)) == list(map(astuple, early))


def test_card_is_applied_once_and_the_release_accepts_a_bundle_of_this_version(released, tmp_path):
    card.flash(released, tmp_path, utc_ms())
    setup_file = tmp_path / "fat/forebay.toml"
    setup_file.write_text(setup_file.read_text().replace("line4/#", "line5/#"))
    assert [card.boot(root, tmp_path, utc_ms()) for root in (gateway_root(), released)] == [True, False]
    assert not card.boot(gateway_root(), tmp_path, utc_ms())
    assert "line5/#" in (tmp_path / "etc/forebay.toml").read_text()

    require_fit = f"""
from gateway.appliance.updates.bundle import Bundle, Version, require_fit
from gateway.broker.store.db.migrations import MIN_READER, SCHEMA
bundle = Bundle("new", "board", Version("new", {SCHEMA}, {MIN_READER}))
require_fit(bundle, "board", Version("old", SCHEMA, MIN_READER), SCHEMA, False)
"""
    card.run_python(released, tmp_path, require_fit)
