"""An output repairs its restored database from the history. The database is in memory, and all time is virtual."""

import time
from collections import defaultdict

import pytest

from gateway.broker.services.outputs.reach import FORMERS_MAX
from tests.support.aged import life
from tests.support.aged.virtual_gateway import VirtualGateway
from tests.support.aged.virtual_outputs import virtual_outputs
from tests.support.mqtt import wire_format as mqtt
from tests.support.peers.memory_output import Database


def set_output(folder, topic):
    keys = 'name = "db"\ntype = "influxdb"\nurl = "http://127.0.0.1"\ndatabase = "plant"'
    life.write_settings(folder, f'[[output]]\n{keys}\ntopics = ["{topic}"]')


def send(gateway, topic, name):
    gateway.wire(name).publish_done(topic, b'{"%s": 1}' % name.encode())
    time.sleep(6)


def test_repair_includes_a_topic_until_the_output_gave_it_up(gateway_folder):
    database = Database()
    set_output(gateway_folder, "works/hall1")
    with virtual_outputs(lambda *_: [database]), VirtualGateway(gateway_folder) as gateway:
        send(gateway, "works/hall1", "saved")
        backup = database.dump()
        send(gateway, "works/hall1", "lost")
        set_output(gateway_folder, "works/hall2")
        gateway.ask("reload")
        time.sleep(6)
        send(gateway, "works/hall1", "unwanted")
        send(gateway, "works/hall2", "moved")
        database.restore(backup)
        time.sleep(20)
    assert sorted(database.rows.values()) == ["lost", "moved", "saved"]


class Site:
    """A new gateway, whose outputs write to the databases of their addresses."""

    def __init__(self):
        self.databases, self.gateway = defaultdict(Database), None

    def add(self, name="db", host="first", options=""):
        self.run(
            f"output add influxdb {name} http://{host}.invalid --database plant --measurement m -t 'works/#' {options}"
        )
        return self.databases[f"http://{host}.invalid"]

    def run(self, line):
        self.gateway.run(f"{line} --yes" if line.startswith(("output remove", "output set")) else line)
        time.sleep(6)

    def send(self, *names, retain=False):
        for name in names:
            with self.gateway.wire("device") as device:
                device.publish_done("works/hall1", b'{"%s": 1}' % name.encode(), retain=retain)
            time.sleep(6)

    def settled(self, database):
        """Return the names of the stored values, and the causes of the open gaps."""
        time.sleep(80)
        gaps = self.gateway.json("report")["gaps"]
        return "".join(sorted(database.rows.values())), [gap["cause"] for gap in gaps if gap["destination"]]


@pytest.fixture
def site(tmp_path):
    made = Site()
    (tmp_path / "forebay.toml").write_text(f'data_dir = "{tmp_path}/data"')
    with virtual_outputs(lambda row, _: [made.databases[row.url]]), VirtualGateway(tmp_path) as made.gateway:
        yield made


def truncate(database):
    database.rows, database.table = {}, database.table + " truncated"


def test_emptied_table_gets_its_backfill_again_each_time(site):
    site.send("a", "b")
    since = site.gateway.moment()
    site.send("c")
    database = site.add()
    site.run(f"resend db --since {since}")
    for _ in range(2):
        truncate(database)
        assert site.settled(database) == ("c", [])


@pytest.mark.parametrize(("is_erased", "result"), [(False, ("be", [])), (True, ("e", ["table_lost"]))])
def test_emptied_table_gets_the_value_that_it_began_with_and_no_other_earlier_one(site, is_erased, result):
    site.send("a", "b", retain=True)
    site.send("c")
    if is_erased:
        site.run("history erase --yes")
    time.sleep(10)
    database = site.add()
    site.send("e", retain=True)
    truncate(database)
    assert site.settled(database) == result


@pytest.mark.parametrize("days", [0, 3])
def test_new_database_gets_no_retained_value_that_a_later_message_has_outdated(site, days):
    with site.gateway.wire("oven") as oven:
        oven.publish_done("works/oven", b'{"steady": 1}', retain=True)
    site.send("a", "b", retain=True)
    site.send("c", "e")
    site.gateway.machine.skip(days * 86_400)
    time.sleep(6)
    assert site.settled(site.add())[0] == "steady"


def test_retained_value_that_a_bridge_has_replayed_is_not_outdated(site):
    will = mqtt.Will("$SYS/broker/connection/bridge/state", b"0")
    for _ in range(2):
        with site.gateway.wire("bridge", will=will) as bridge:
            bridge.publish_done("works/oven", b'{"steady": 1}', retain=True)
        time.sleep(60)
    assert site.settled(site.add())[0] == "steady"


@pytest.mark.parametrize("new_name", ["db", "other"])
@pytest.mark.parametrize("is_restored_first", [False, True])
def test_database_that_is_added_again_is_repaired_from_its_former_mark(site, new_name, is_restored_first):
    database = site.add()
    site.send("a")
    dump = database.dump()
    site.send("b")
    site.run("output remove db")
    site.send("c")
    if is_restored_first:
        database.restore(dump)
    site.add(new_name)
    site.send("e")
    if not is_restored_first:
        database.restore(dump)
    database.on_write = lambda points, _: written.extend(points)
    written = []
    assert site.settled(database) == ("abce", [])
    assert not any(b"metric=a" in point for point in written)


def test_output_that_replaces_a_running_one_answers_for_its_rows(site):
    database = site.add()
    site.send("a")
    site.add("other")
    site.run("output remove db")
    truncate(database)
    assert site.settled(database) == ("a", [])


def test_database_that_an_output_returns_to_gets_what_has_arrived_meanwhile(site):
    database = site.add()
    site.send("a")
    site.run("output set db --url http://second.invalid")
    site.send("b")
    written = []
    database.on_write = lambda points, _: written.extend(points)
    site.run("output set db --url http://first.invalid")
    site.send("c")
    assert site.settled(database) == ("abc", [])
    assert not any(b"metric=a" in point for point in written)


@pytest.mark.parametrize(
    ("obstacle", "result"),
    [
        ("", ("bce", [])),
        ("history erase --yes", ("e", ["table_lost"])),
        ("output set db --no-auto-resend", ("e", ["table_lost"])),
    ],
)
def test_empty_database_that_an_output_moves_to_gets_the_past_or_has_a_gap(site, obstacle, result):
    site.send("a")
    since = site.gateway.moment()
    site.send("b")
    site.add()
    site.run(f"resend db --since {since}")
    site.send("c")
    if obstacle:
        site.run(obstacle)
    site.run("output set db --url http://second.invalid")
    site.send("e")
    assert site.settled(site.databases["http://second.invalid"]) == result


def test_database_that_gets_the_past_after_a_move_stores_a_mapped_value_once(site):
    site.add(options="-t 'spBv1.0/#'")
    site.run("output add influxdb nodes http://nodes.invalid --database plant -t 'spBv1.0/#'")
    site.run("mapping add line --topic works/hall1 --group Plant --node Line")
    site.send("a")
    site.run("output set db --url http://second.invalid")
    time.sleep(30)
    assert list(site.databases["http://second.invalid"].rows.values()) == ["a"]


def test_unreadable_database_that_an_output_moves_to_has_a_gap_and_gets_no_point_again(site):
    site.add()
    site.send("a")
    second = site.databases["http://second.invalid"]
    second.no_mark_reason, second.can_read_rows = "it has no queries", False
    site.run("output set db --url http://second.invalid")
    site.send("b")
    assert site.settled(second) == ("b", ["table_lost"])


@pytest.mark.parametrize("has_own_gap", [False, True])
@pytest.mark.parametrize("is_repair_over", [False, True])
def test_output_that_moves_back_has_only_the_gaps_of_that_database(site, is_repair_over, has_own_gap):
    database = site.add()
    site.send("a")
    site.run("history erase --yes")
    if has_own_gap:
        truncate(database)
    site.send("b")
    before = site.settled(database), site.gateway.json("report")["gaps"]
    if not is_repair_over:
        site.databases["http://second.invalid"].refuses = ("b",)
    site.run("output set db --url http://second.invalid")
    assert "table_lost" in [gap["cause"] for gap in site.gateway.json("report")["gaps"]]
    site.run("output set db --url http://first.invalid")
    assert (site.settled(database), site.gateway.json("report")["gaps"]) == before


def test_younger_database_of_a_former_output_gets_the_past_of_one_that_moves_there(site):
    site.add()
    site.send("a")
    younger = site.add("other", "second")
    site.send("b")
    site.run("output remove other")
    site.run("output set db --url http://second.invalid")
    assert site.settled(younger) == ("ab", [])


def test_another_tag_doubles_no_row_although_the_mark_cannot_be_kept(site):
    site.databases["http://first.invalid"].no_mark_reason = "the token may only write"
    database = site.add()
    site.send("a")
    written = []
    database.on_write = lambda points, _: written.extend(points)
    site.run("output set db --tag hall=2")
    assert (site.settled(database), written) == (("a", []), [])


@pytest.mark.parametrize("options", ["", "--no-auto-resend"])
def test_removal_in_which_nothing_was_sent_leaves_no_gap(site, options):
    site.add()
    site.send("a")
    site.run("output remove db")
    time.sleep(30)
    database = site.add(options=options)
    if options:
        site.gateway.run("resend db --since 1h", code=None)
    assert site.settled(database) == ("a", [])
    assert site.gateway.json("status")["health"]["reasons"] == []


def test_what_only_an_undeclared_subscriber_has_got_meanwhile_is_a_gap(site):
    site.add()
    site.gateway.collector("stranger", "works/#")
    site.send("a")
    site.run("output remove db")
    site.send("b")
    assert site.settled(site.add("other")) == ("a", ["table_lost"])


def test_only_the_latest_former_databases_are_remembered(site):
    for number in range(FORMERS_MAX + 1):
        site.add(f"db{number}", f"host{number}")
        site.run(f"output remove db{number}")
    site.send("a")
    forgotten, remembered = site.add("again0", "host0"), site.add("again1", "host1")
    assert (site.settled(forgotten)[0], site.settled(remembered)[0]) == ("", "a")


@pytest.mark.parametrize("again", ["resend db --since 1h", "queue requeue '$dead/$collector/output:db'"])
def test_doctor_counts_a_refused_message_once_and_only_until_it_is_stored(site, again):
    def dropped():
        site.send("good")  # which shows that the database refuses only these values
        time.sleep(80)
        findings = site.gateway.json("doctor")["findings"]
        return [finding["what"].rpartition(": ")[2] for finding in findings if finding["code"] == "messages_dropped"]

    database = site.add()
    site.send("a", "bad1", "bad2", "bad3", "e")
    assert dropped() == ["3 refused"]
    site.gateway.run(again, code=None)
    assert dropped() == ["3 refused"]
    database.refuses = ("none",)
    site.gateway.run(again, code=None)
    assert dropped() == []
