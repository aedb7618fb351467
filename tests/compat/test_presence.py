"""What a release has called incomplete stays so through an update, a rollback and the next update."""

import json
import time

from gateway.common.util.times import utc_ms
from tests.compat.release import Gateway, configure, extract
from tests.compat.scenario import put
from tests.support.peers.databases import PASSWORD, WAIT_S
from tests.support.process.harness import gateway_root
from tests.support.process.waiting import wait_for

LAST_WITHOUT_PRESENCE = "0.10.0"


def work(gateway, database, dying_topic, **dying_fields):
    """One machine dies, and the press goes on. Return a period after that death, once the database has it."""
    press, dying = gateway.connect("press"), gateway.connect("dying")
    for second in range(18):
        put(press, "plant/press", json.dumps({"running": True, "parts": utc_ms()}).encode())
        if second < 6:
            put(dying, dying_topic, json.dumps({"running": True, **dying_fields}).encode())
        elif second == 6:
            dying.drop()
            died = utc_ms()
        time.sleep(1)
    press.disconnect()
    first, last = died + 5000, died + 8000
    is_delivered = f"SELECT 1 FROM forebay_values_complete WHERE complete_until > to_timestamp({last / 1000})"
    wait_for(lambda: database.query(is_delivered), "the period is delivered", 3 * WAIT_S)
    return first, last


def complete_in(database, period):
    times = ", ".join(f"to_timestamp({ms / 1000})" for ms in period)
    query = f"SELECT source FROM forebay_values_catalog, forebay_values_durations(gateway, source, name, {times})"
    return {source for (source,) in database.query(query + " WHERE complete")}


def test_interruptions_survive_an_update_a_rollback_and_the_next_update(postgresql, tmp_path):
    (old := tmp_path / "old").mkdir()
    extract(old, LAST_WITHOUT_PRESENCE)
    folder = configure(tmp_path / "site")
    (folder / "password").write_text(PASSWORD)
    (folder / "forebay.toml").write_text('data_dir = "data"\n')
    output = f"output add postgresql db {postgresql.url()}/plant {postgresql.login} -t plant/# -c forebay.toml"
    periods = []
    for number, release in enumerate([old, gateway_root(), old, gateway_root()]):
        with Gateway(release, folder) as gateway:
            if not number:
                gateway.cli(output)
            periods.append(work(gateway, postgresql, f"plant/machine{number}", device_id="lathe"))
            assert [complete_in(postgresql, period) for period in periods] == [{"plant/press"}] * len(periods)
            interrupted = {row["source"] for row in json.loads(gateway.cli("report --json"))["interruptions"]}
            assert interrupted >= {f"plant/machine{earlier}" for earlier in range(number + 1)}
            assert "machine0" in gateway.cli("report --all")
            gateway.stop()
