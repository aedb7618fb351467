"""Run a release, and keep what it has stored: ``python -m tests.compat.freeze VERSION`` writes frozen/VERSION.tar.xz.

An archive has ``facts.json`` and these folders. Its passwords, tokens and keys are made here, and open nothing else.

- ``queues``: a killed gateway with the batch of ``scenario.py``, and its backup
- ``card``: a flashed appliance
- ``outputs``: a killed gateway with a history, ties and a backlog, its backup, and a dump of its PostgreSQL database
- ``plant``: likewise, with the hints, sets of tags, gaps, names and line of ``plant.py``
- ``full``: a gateway whose retained and delayed messages exceed today's shares of the quota
"""

import contextlib
import json
import shutil
import sys
import tarfile
import tempfile
from pathlib import Path

from gateway.common.util.times import utc_ms
from tests.compat import aged, card, plant, rows
from tests.compat.release import SOCKETS, Gateway, configure, extract, since
from tests.compat.scenario import DELAY_S, fill, put, session, subscribe_and_leave
from tests.compat.value_kinds import DEVICE_MS
from tests.support.peers.databases import Influx, Postgres
from tests.support.process.waiting import wait_for

ARCHIVES = Path(__file__).with_name("frozen")
PLACE = Path("/tmp/forebay-frozen")  # settings and backups store absolute paths, which must not be of your machine
WITH_OUTPUTS = since("0.5.0")
WITH_PLANT = since("0.10.0")
USERS_VIEW = "CREATE VIEW levels AS SELECT time, value FROM forebay_values WHERE source = 'plant/unit'"
METER, NEW_METER = "plant/meters/SN1", "plant/meters/SN2"
LARGE = [bytes([number]) * 30_000 for number in range(95)]
FULL = {"retained": (95, 5), "delayed": (5, 95)}  # by folder: how many large messages are retained, and delayed


def freeze_queues(released):
    with Gateway(released, configure(PLACE / "queues")) as gateway:
        started_ms, token = utc_ms(), fill(gateway, "old")
        gateway.cli("backup backup.tar -c forebay.toml")
    return {"token": token, "queued_from_ms": started_ms, "queued_until_ms": utc_ms()}


def freeze_outputs(released, version):
    with Influx() as influx, Postgres() as postgres:
        folder = rows.declare_outputs(released, PLACE / "outputs", influx, postgres)
        with Gateway(released, folder) as gateway:
            rows.publish_each_kind(gateway)
            gateway.stop()
        lines = rows.as_lines(rows.stored(influx, postgres, version))
        assert lines == rows.pinned(version), "\n".join([f"the release needs rows-{version}.txt with:", *lines])
        postgres.query(USERS_VIEW)
        dump(postgres, folder)
        with rows.outage(influx, postgres), Gateway(released, folder) as gateway:
            send_backlog(gateway, version)
            gateway.cli("backup backup.tar --history -c forebay.toml")
        copy = shutil.copytree(folder, released / "copy", ignore=SOCKETS)
        with Gateway(released, copy) as gateway:  # it shows what the backlog must become
            rows.wait_until_stored(gateway)
        stored = rows.stored(influx, postgres, version)
    return {"rows": stored, "device_ms": DEVICE_MS, "urls": [influx.url(), postgres.url()]}


def freeze_plant(released):
    with Postgres() as postgres:
        folder = plant.declare(released, PLACE / "plant", postgres)
        with Gateway(released, folder) as gateway:
            plant.begin(gateway, postgres)
            gateway.stop()
        dump(postgres, folder)
        gaps = plant.gaps(postgres)
        with rows.outage(postgres), Gateway(released, folder) as gateway:
            plant.send(gateway, plant.IN_BACKLOG)
            gateway.cli("backup backup.tar --history -c forebay.toml")
        with Gateway(released, shutil.copytree(folder, released / "plant", ignore=SOCKETS)) as gateway:
            rows.wait_until_stored(gateway, [plant.OUTPUT])
        return {"plant": {"rows": plant.stored(postgres), "gaps": gaps, "url": postgres.url()}}


def dump(postgres, folder):
    postgres.tool("pg_dump", "--inserts", "--no-sync", "-f", "dump.sql", "plant")
    shutil.copy(postgres.folder / "dump.sql", folder)


def send_backlog(gateway, version):
    """Send three readings. Where a release can, each is read in another way."""
    has_tag_tables = version in since("0.8.0")
    gateway.cli(f"source add meter --topic {METER} --silence never -c forebay.toml")
    aged.send_reading(gateway, METER, 100)
    if has_tag_tables:
        gateway.cli("source tags meter --set ai1,name=Pressure,scale=0.5,unit=bar -c forebay.toml")
    aged.send_reading(gateway, METER, 200)
    if has_tag_tables:
        gateway.cli(f"source replace meter --topic {NEW_METER} -c forebay.toml")
    aged.send_reading(gateway, NEW_METER if has_tag_tables else METER, 300)


def freeze_full(released, name, retained, delayed):
    with Gateway(released, configure(PLACE / "full" / name)) as gateway:
        for queue in ("queued", "delayed"):
            subscribe_and_leave(session(gateway, queue), queue)
        publisher = gateway.connect("publisher")
        put(publisher, "queued", b"old")
        for payload in LARGE[:retained]:
            put(publisher, f"retained/{payload[0]}", payload, retain=True)
        for payload in LARGE[:delayed]:
            put(publisher, f"$delayed/{DELAY_S}/delayed", payload)
        wait_for(lambda: gateway.peer.status()["store"]["used_bytes"] > 3_000_000, "70% of the quota is used")


def anonymous(entry):
    is_log = Path(entry.name).name == "data.log"  # the test rig's, with paths of this machine
    entry.uid, entry.gid, entry.uname, entry.gname = 0, 0, "", ""
    return None if is_log else entry


def freeze(version):
    with contextlib.ExitStack() as cleanup:
        released = extract(Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="forebay-"))), version)
        PLACE.mkdir()
        cleanup.callback(shutil.rmtree, PLACE)
        card.flash(released, PLACE / "card", utc_ms())
        facts = freeze_outputs(released, version) if version in WITH_OUTPUTS else {}
        if version in WITH_PLANT:
            facts |= freeze_plant(released)
        if version == "0.1.0":  # it did not divide the quota into shares
            (PLACE / "full").mkdir()
            for name, counts in FULL.items():
                freeze_full(released, name, *counts)
        facts |= freeze_queues(released)
        (PLACE / "facts.json").write_text(json.dumps(facts | {"frozen_ms": utc_ms()}))
        with tarfile.open(ARCHIVES / f"{version}.tar.xz", "w:xz") as archive:
            archive.add(PLACE, ".", filter=anonymous)


if __name__ == "__main__":
    freeze(sys.argv[1])
