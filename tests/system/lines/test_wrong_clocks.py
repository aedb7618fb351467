"""A line corrects its machines' clocks, and a central gateway stores the same rows. Time is virtual."""

import csv
import io
import time
from datetime import datetime

import pytest

from tests.support.peers.databases import Postgres
from tests.support.sparkplug import messages
from tests.system.lines.fleet_rig import CENTRAL, NAMES, Fleet, send

pytestmark = pytest.mark.timeout(300)
HOUR = 3_600_000


@pytest.fixture
def fleet(tmp_path, shared_databases):
    with Fleet(tmp_path, shared_databases.as_new(Postgres)) as made:
        yield made


def test_rows_ends_exports_and_resends_have_the_true_times(fleet):
    """Each reading is the true time in seconds, less that of the start."""
    fleet.add_central()
    fleet.add_line(NAMES[0])
    line, start = fleet.lines[NAMES[0]], fleet.machine.utc_ms

    def seconds():
        return (fleet.machine.utc_ms - start) // 1000

    def live(ahead_ms):
        robot, at = line.wire("robot"), fleet.machine.utc_ms + ahead_ms
        send(robot, *messages.nbirth(at, metrics=[messages.metric("speed", 1, seconds(), at)]))
        for seq in range(1, 9):
            time.sleep(1)
            send(robot, *messages.data(fleet.machine.utc_ms + ahead_ms, seq, seconds()))
            send(press, "plant/press", {"timestamp": fleet.machine.utc_ms - 20 * HOUR, "force": seconds()})
        return robot

    def stored(view="forebay_values"):
        columns = "name, value, quality, extract(epoch FROM time)::float8"
        return [(*row[:3], row[3] - start / 1000) for row in fleet.rows(CENTRAL, columns, view)]

    press = line.wire("press")
    send(live(HOUR), *messages.ndeath())
    died_at = seconds()
    time.sleep(20)
    assert "1 h 0 min ahead of the gateway's, so its times are corrected" in line.run("source show robot").out
    live(0)
    time.sleep(20)

    rows = fleet.assert_equal_rows()
    speeds = [row for row in stored() if row[0] == "speed"]
    assert [row for row in speeds if row[2] == 192 and abs(row[3] - row[1]) > 2] == []
    ((_, _, _, ended_at),) = [row for row in speeds if row[2] != 192]
    assert len(speeds) == 19 and abs(ended_at - died_at) <= 2
    forces = sorted(row for row in stored() if row[0] == "force")
    assert len(forces) == 16 and all(row[2] == 192 and abs(row[3] - row[1]) <= 2 for row in forces[3:])
    assert {row[0]: row[1] for row in stored("forebay_values_last")}["speed"] == max(row[1] or 0 for row in speeds)
    assert line.json("status")["health"]["reasons"] == []

    line.run("resend db --since 1h", code=None)
    line.run("resend central --since 1h", code=None)
    assert fleet.assert_equal_rows() == rows
    for gateway in (line, fleet.central):
        table = csv.DictReader(io.StringIO(gateway.run("history export --since 1h --format csv").out))
        times = {datetime.fromisoformat(row["time"]).timestamp() for row in table if row["metric"] == "speed"}
        assert sorted(times) == pytest.approx(sorted(row[3] + start / 1000 for row in speeds), abs=0.002)
