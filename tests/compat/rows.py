"""Read the exact rows and points that a gateway's outputs store for each kind of value."""

import contextlib
import json
import re
import zlib
from pathlib import Path

from tests.compat.release import LATEST, RELEASES, Gateway, configure, since
from tests.compat.scenario import put
from tests.compat.value_kinds import DEVICE_MS, MESSAGES, PINNED_MS
from tests.support.peers.databases import PASSWORD, USER, WAIT_S
from tests.support.process.waiting import wait_for

OUTPUTS = ("influxdb", "postgresql")
NULLS_MS = (100, 102)  # after the full second, at which the node sends a null
RANDOM_GATEWAY_NAME = "forebay-[0-9a-f]{8}"  # in the tag "gateway" of a point


def pinned(version):
    """Return the lines of the newest file rows-VERSION.txt that is not newer than this release."""
    files = [Path(__file__).with_name(f"rows-{release}.txt") for release in RELEASES if version in since(release)]
    return [file for file in files if file.exists()][-1].read_text().splitlines()


def declare_outputs(released, folder, influx, postgres):
    """Let a release write the settings, since those decide how an output stores its values."""
    gateway = Gateway(released, configure(folder))
    (folder / "secret").write_text(PASSWORD)
    options = f"--database plant --user {USER} --password-file secret -t plant/# -t spBv1.0/# -c forebay.toml"
    gateway.cli(f"output add influxdb influxdb {influx.url()} {options}")
    gateway.cli(f"output add postgresql postgresql {postgres.url()} --gateway-name line {options}")
    return folder


def publish_each_kind(gateway):
    device = gateway.connect("device")
    for topic, payload in MESSAGES:
        put(device, topic, payload)
    wait_until_stored(gateway)


def wait_until_stored(gateway, outputs=OUTPUTS):
    def is_drained():
        sessions = [gateway.control(cmd="session", client_id=f"output:{name}")["result"] for name in outputs]
        return not any(session["queue_messages"] or session["inflight"] for session in sessions)

    wait_for(is_drained, "the outputs have stored everything", WAIT_S)


@contextlib.contextmanager
def outage(*databases):
    """Lock the outputs out, so that their messages stay queued."""
    for database in databases:
        database.set_password("another")
    yield
    for database in databases:
        database.set_password(PASSWORD)


def resend_everything(gateway):
    """The command's exit code is 1 if a kill or a restore may have left a hole. The rows show whether one has."""
    for output in OUTPUTS:
        gateway.cli(f"resend {output} --since 400d -c forebay.toml", codes=(0, 1))
    wait_until_stored(gateway)


def stored(influx, postgres, version=LATEST):
    """Return all points and rows, with the time split into the millisecond and the tie.

    What is known to have changed since the release ``version`` is taken back.
    """
    rows = []
    _, answer = influx.request("/query", db="plant", epoch="ns", q="SELECT * FROM /_values$/ GROUP BY *")
    for series in json.loads(answer)["results"][0].get("series", ()):
        tags = {name: value for name, value in series["tags"].items() if value}
        for values in series["values"]:
            point = dict(zip(series["columns"], values, strict=True))
            point["time"], point["tie"] = divmod(point["time"], 1_000_000)
            rows.append({"measurement": series["name"], "tags": tags, **point})
    for row, time_ms in postgres.query("SELECT to_json(v), extract(epoch FROM time) * 1000 FROM forebay_values v"):
        rows.append({"source": row["source"], "name": row["name"], **row, "time": int(time_ms)})
    rows = [{name: value for name, value in row.items() if value is not None} for row in rows]
    for row in rows:
        if (row.get("source") or row["tags"]["topic"]) == "uns/g/n/_/Null" and row["time"] % 1000 in NULLS_MS:
            row["quality"] = 192  # a Sparkplug null is now bad, but must keep its key
    return sorted(rows if version in since("0.10.0") else _with_good_nulls_and_no_ends(rows), key=repr)


def _with_good_nulls_and_no_ends(rows):
    for row in rows:
        if (row.get("source") or row["tags"]["topic"], row.get("quality")) == ("plant/null", 0):
            row["quality"] = 192  # a null is now bad, but must keep its key
    return [row for row in rows if not _is_end_of_series(row)]


def _is_end_of_series(row):
    """The node's death adds a null row to each series, after its last dated message."""
    is_null = row.get("quality") == 0 and not any(name.startswith("value") for name in row)
    return is_null and (row.get("source") or row["tags"]["topic"]).startswith("uns/") and row["time"] > DEVICE_MS + 104


def as_lines(rows):
    """Describe rows in a form that is the same in each run."""
    lines = []
    for row in rows:
        columns = {name: _shortened(value) for name, value in row.items()}
        after_ms = row["time"] - DEVICE_MS
        columns["time"] = PINNED_MS + after_ms if 0 <= after_ms < 1000 else "arrival"
        if _is_end_of_series(row):
            columns["time"] = "death"
        lines.append(re.sub(RANDOM_GATEWAY_NAME, "forebay-random", json.dumps(columns)))
    return sorted(lines)


def _shortened(value):
    if isinstance(value, str) and len(value) > 200:
        return f"{len(value)} characters with CRC {zlib.crc32(value.encode()):08x}"
    return value
