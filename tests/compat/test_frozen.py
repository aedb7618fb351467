"""What each release has stored opens whole. ``freeze.py`` describes the archives. No old code runs here."""

import io
import json
import re
import shutil
import tarfile
import tomllib

import pytest

from gateway.appliance.provisioning.host import Host, read_host
from gateway.appliance.provisioning.network import Network, Wifi
from gateway.common.auth.certificates import read_chain
from gateway.common.auth.passwords import Passwords
from gateway.common.auth.policy import Access
from gateway.common.settings.known_links import known_links, link_file
from gateway.common.util.times import utc_ms
from tests.compat import card, plant, rows
from tests.compat.freeze import ARCHIVES, FULL, LARGE, METER, PLACE, WITH_OUTPUTS, WITH_PLANT
from tests.compat.release import RELEASES, Gateway
from tests.compat.scenario import COUNT, assert_receives, put, resume, verify
from tests.support.process.harness import free_port, gateway_root, running_first
from tests.support.process.waiting import wait_for

DOWNTIME_MS = 60_000
AFTER_A_REBOOT = """
import time
read = time.clock_gettime_ns
time.clock_gettime_ns = lambda clock: read(clock) + OFFSET_MS * 10**6 * (clock == time.CLOCK_REALTIME)
time.time_ns = lambda: time.clock_gettime_ns(time.CLOCK_REALTIME)
time.time = lambda: time.time_ns() / 1e9

from gateway.common.system import clock
offset_at_start = clock.offset_at_start
clock.boot_id = lambda: "a later boot"
clock.ntp_synchronised = lambda: True
clock.offset_at_start = lambda meta, now: offset_at_start({**meta, clock.KEY_SYNCED: 1}, now)
"""
COLUMNS = "time gateway source name value value_integer value_bool value_text quality unit error tie part".split()
each_source = pytest.mark.parametrize("source", ["folder", "backup"])


class Thawed:
    """An unpacked archive. Its gateways start a minute after the freeze, whatever the date is, so nothing expires."""

    def __init__(self, version, top):
        with tarfile.open(ARCHIVES / f"{version}.tar.xz") as archive:
            archive.extractall(top, filter="fully_trusted")
        self.top, self.facts = top, json.loads((top / "facts.json").read_text())
        self.now_ms = self.facts["frozen_ms"] + DOWNTIME_MS
        self.process = {"env": running_first(top, f"OFFSET_MS = {self.now_ms - utc_ms()}{AFTER_A_REBOOT}")}

    def gateway(self, name):
        return Gateway(gateway_root(), self.top / name, **self.process)

    def folder(self, name, source="folder", urls=None):
        """Return a gateway's folder, as it was killed or as its backup restores it. ``urls`` maps its databases."""
        folder = self.top / name
        if source == "backup":
            self._restore(name)
        text = re.sub(r"mqtt://127.0.0.1:\d+", f"mqtt://127.0.0.1:{free_port()}", (folder / "forebay.toml").read_text())
        for old, new in (urls or {}).items():
            text = text.replace(old, new)
        (folder / "forebay.toml").write_text(text)
        return folder

    def _restore(self, name):
        folder = self.top / name
        with tarfile.open(folder / "backup.tar") as old, tarfile.open(folder / "moved.tar", "w") as new:
            for entry in old:
                data = old.extractfile(entry).read()
                if entry.name == "manifest.json":  # it says where each file belongs
                    data = data.replace(bytes(PLACE), bytes(self.top))
                entry.size = len(data)
                new.addfile(entry, io.BytesIO(data))
        shutil.rmtree(folder / "data")
        for file in ("forebay.toml", "cert.pem"):
            (folder / file).unlink()
        self.gateway(name).cli("restore moved.tar")


@pytest.fixture
def thawed(version, tmp_path):
    return Thawed(version, tmp_path)


@each_source
@pytest.mark.parametrize("version", RELEASES)
def test_queues_sessions_and_users_are_whole(thawed, version, source):
    folder, facts = thawed.folder("queues", source), thawed.facts
    thawed.gateway("queues").cli("queue export qos1 queue.jsonl -c forebay.toml")
    exported = [json.loads(line) for line in (folder / "queue.jsonl").read_text().splitlines()]
    assert len(exported) == COUNT
    assert all(facts["queued_from_ms"] <= row["arrived"] <= facts["queued_until_ms"] for row in exported)
    assert {row["clock"] == "estimated" for row in exported} == {version in ("0.1.0", "0.2.0")}
    verify(gateway_root(), folder, {"old": facts["token"]}, **thawed.process)


@pytest.mark.parametrize("name", FULL)
@pytest.mark.parametrize("version", ["0.1.0"])
def test_retained_and_delayed_messages_above_their_quota_are_kept(thawed, name):
    thawed.folder(f"full/{name}")
    retained, delayed = FULL[name]
    with thawed.gateway(f"full/{name}") as gateway:
        reader = gateway.connect("reader")
        reader.subscribe("retained/#", qos=1)
        assert_receives(reader, LARGE[:retained], ordered=False)
        assert_receives(resume(gateway, "delayed"), LARGE[:delayed])
        put(reader, "queued", b"new")
        assert_receives(resume(gateway, "queued"), [b"old", b"new"])
        assert not any(gateway.peer.status()["drops"].values())


@pytest.mark.parametrize("version", RELEASES)
def test_card_is_not_applied_again_and_an_edit_keeps_the_rest(thawed, version):
    top = thawed.top / "card"
    settings, setup_file = top / "etc/forebay.toml", top / "fat/forebay.toml"
    settings.write_text(settings.read_text().replace(str(PLACE), str(thawed.top)))
    network, authority = (top / "own/network/10-forebay.network").read_text(), read_chain(top / "data/ca/ca.crt")
    assert not card.boot(gateway_root(), top, thawed.now_ms)
    setup_file.write_text(setup_file.read_text().replace("line-4", "line-5"))
    assert card.boot(gateway_root(), top, thawed.now_ms + 1)

    assert Access(top / "data/access.toml").admins == {"setup"}, "the operator did not become an admin"
    assert read_chain(top / "data/ca/issued/gateway.crt")[1:] == authority
    assert (top / "own/network/10-forebay.network").read_text() == network
    assert read_host(top / "own") == Host("line-5", (Network("192.0.2.5/24"),), Wifi("plant", "radio-secret"))
    assert tomllib.loads(settings.read_text())["uplink"][0]["password"] == "uplink-secret"
    assert Passwords(top / "data/passwd").verify("plc", b"plc-secret")
    uses_mac_for_dhcp = (top / "own/network/10-forebay.network.d").exists()
    assert uses_mac_for_dhcp == (version not in ("0.1.0", "0.2.0")), "another DHCP identity would change the address"


@each_source
@pytest.mark.parametrize("version", WITH_OUTPUTS)
def test_outputs_go_on_and_the_history_gives_the_same_rows(thawed, version, source, influxdb, postgresql):
    delivered, device_ms = thawed.facts["rows"], thawed.facts["device_ms"]
    urls = dict(zip(thawed.facts["urls"], (influxdb.url(), postgresql.url()), strict=True))
    load_dump(thawed.folder("outputs", source, urls), postgresql)

    with thawed.gateway("outputs") as gateway:
        rows.wait_until_stored(gateway)
        of_meter = [row for row in delivered if "tags" in row and row["tags"]["topic"] == METER]
        assert len(of_meter) >= 3
        in_dump_or_backlog = [row for row in delivered if "tags" not in row or row in of_meter]
        stored = rows.stored(influxdb, postgresql, version)  # the output may have begun to repair the empty InfluxDB
        assert [row for row in stored if row in in_dump_or_backlog or row not in delivered] == in_dump_or_backlog

        rows.resend_everything(gateway)
        assert rows.stored(influxdb, postgresql, version) == delivered, "a resend fills InfluxDB, and doubles no row"
        postgresql.query("DELETE FROM forebay_values")
        rows.resend_everything(gateway)
        assert rows.stored(influxdb, postgresql, version) == delivered

        states = "SELECT value FROM forebay_values WHERE source = 'plant/stopped_clock' ORDER BY value"
        before = postgresql.query(states)
        for state in (3, 4):
            reading = {"timestamp": device_ms + 11, "state": state}
            put(gateway.connect("device"), "plant/stopped_clock", json.dumps(reading).encode())
        rows.wait_until_stored(gateway)
        assert postgresql.query(states) == [*before, (3,), (4,)], "a stopped clock counts on"
        assert_users_sql_works(postgresql)


@each_source
@pytest.mark.parametrize("version", WITH_PLANT)
def test_hints_sets_gaps_names_and_a_line_go_on(thawed, source, postgresql):
    frozen = thawed.facts["plant"]
    folder = thawed.folder("plant", source, {frozen["url"]: postgresql.url()})
    load_dump(folder, postgresql)
    if source == "folder":  # a backup does not note how an output has connected
        (link,) = known_links(link_file(folder / "data", plant.OUTPUT)).values()
        assert link.method
    settings = folder / "forebay.toml"
    settings.write_text(settings.read_text().replace(plant.NAME, "renamed"))  # the output keeps the name that it took

    with thawed.gateway("plant") as gateway:
        rows.wait_until_stored(gateway, [plant.OUTPUT])
        assert plant.stored(postgresql) == frozen["rows"]
        sets = plant.count_sets(postgresql)
        plant.send(gateway, plant.AFTER_THAW)
        rows.wait_until_stored(gateway, [plant.OUTPUT])
        delivered = plant.stored(postgresql)
        added = [row for row in delivered if row not in frozen["rows"]]
        assert {(row["gateway"], row["name"], row["quality"]) for row in added} == plant.SERIES
        assert plant.count_sets(postgresql) == sets + 1

        is_written = f"SELECT bool_or(as_of >= to_timestamp({thawed.now_ms // 1000})) FROM forebay_values_writers"
        wait_for(lambda: postgresql.query(is_written) == [(True,)], "the output has written its facts", rows.WAIT_S)
        assert [gap for gap in plant.gaps(postgresql) if gap in frozen["gaps"]] == frozen["gaps"]

        postgresql.query("DELETE FROM forebay_values")
        gateway.cli(f"resend {plant.OUTPUT} --since 400d -c forebay.toml", codes=(0, 1))
        rows.wait_until_stored(gateway, [plant.OUTPUT])
        assert plant.stored(postgresql) == delivered


def load_dump(folder, postgresql):
    shutil.copy(folder / "dump.sql", postgresql.folder)
    postgresql.tool("psql", "-v", "ON_ERROR_STOP=1", "-f", "dump.sql", "plant")


def assert_users_sql_works(postgresql):
    takes_inserts = (
        "SELECT 'YES' IN (is_insertable_into, is_trigger_insertable_into) IS TRUE FROM information_schema.tables"
        " LEFT JOIN (SELECT table_name, is_trigger_insertable_into FROM information_schema.views) AS views"
        " USING (table_name) WHERE table_name = 'forebay_values'"
    )
    wait_for(lambda: postgresql.query(takes_inserts) == [(True,)], "the output has updated its view", rows.WAIT_S)
    columns = "SELECT column_name FROM information_schema.columns WHERE table_name = '{}' ORDER BY ordinal_position"
    statements = {
        columns.format("forebay_values"): COLUMNS,
        "SELECT value FROM levels": [3.5],  # the user's own view
        "INSERT INTO forebay_values (time, gateway, source, name, value, quality, tie, part)"
        " VALUES (now(), 'manual', 'lab', 'viscosity', 1.5, 192, 0, 0) RETURNING name": ["viscosity"],
        "UPDATE forebay_values SET quality = 0 WHERE source = 'lab' RETURNING quality": [0],
        "DELETE FROM forebay_values WHERE source = 'lab' RETURNING value": [1.5],
    }
    if postgresql.query("SELECT to_regclass('forebay_values_data') IS NOT NULL") == [(True,)]:
        statements |= {
            columns.format("forebay_values_last"): COLUMNS,
            "SELECT value FROM forebay_values_last WHERE source = 'plant/unit'": [3.5],
            "SELECT data.value FROM forebay_values_data AS data JOIN forebay_values_tags AS tag ON tag.id = data.tag_id"
            " WHERE (tag.gateway, tag.source, tag.name, tag.part) = ('line', 'plant/unit', 'Level', 0)": [3.5],
            "SELECT forebay_values_expire(interval '99 years')": [""],
        }
    assert {text: [value for (value,) in postgresql.query(text)] for text in statements} == statements


@pytest.mark.parametrize("version", RELEASES)
def test_archive_has_no_program_and_no_path_of_a_developer(version):
    with tarfile.open(ARCHIVES / f"{version}.tar.xz") as archive:
        for entry in filter(tarfile.TarInfo.isfile, archive):
            data = archive.extractfile(entry).read().replace(bytes(PLACE), b"")
            assert not data.startswith(b"\x7fELF") and not entry.name.endswith(".pyc"), entry.name
            assert not re.findall(rb"/(?:home|root|tmp|work|Users)/[\w/.-]*", data), entry.name
