"""No setting deletes a backlog by surprise."""

import json
import random

import pytest

from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire
from tests.support.process.harness import Broker

pytestmark = pytest.mark.slow

SETTINGS = """
collector = [{ name = "historian", topics = ["line/#"] }]
client_type = [{ username = "historian", type = "application" }]

[[uplink]]
name = "cloud"
addresses = ["mqtt://127.0.0.1:9"]
rules = [{ direction = "out", filter = "line/#", qos = 1 }]
"""


@pytest.fixture
def site(tmp_path, forebay):
    file = tmp_path / "forebay.toml"
    file.write_text(f'data_dir = "{tmp_path}/data"\n{SETTINGS}')
    (tmp_path / "password").write_text("correct horse\n")

    def run(*words):
        return forebay(*words, "-c", str(file))

    assert run("user", "add", "historian", "--password-file", str(tmp_path / "password")).code == 0
    with Broker(tmp_path / "data", arguments=["--config", str(file)]) as broker:
        yield broker, run, file


@pytest.mark.parametrize("stopped", [False, True])
def test_limit_below_the_backlog_needs_discard(site, tmp_path, stopped):
    broker, run, file = site
    with Wire.connect(broker.port, "plc") as plc:
        for _ in range(30):
            plc.expect(mqtt.PUBACK, pid=plc.publish("line/a", random.randbytes(100_000), 1))
    if stopped:
        broker.kill9()
    before, wanted = file.read_text(), tmp_path / "wanted.toml"
    wanted.write_text(SETTINGS + 'max_bytes = "1MiB"\n')
    for words, said in (
        (["set", "application_log.max_bytes=1MiB"], "the 30 messages queued for historian"),
        (["apply", str(wanted), "--yes"], "the 30 messages queued for $uplink/cloud"),
    ):
        refused = run("config", *words)
        assert (refused.code, said in refused.err, "--discard" in refused.err) == (1, True, True), refused.err
    assert file.read_text() == before
    assert run("config", "set", "store.max_bytes=2MiB").code == 0
    assert run("config", "set", "store.max_bytes=64MiB", "application_log.max_bytes=32MiB").code == 0
    assert run("config", "set", "application_log.max_age=1h").code == 0
    allowed = run("config", "set", "application_log.max_bytes=1MiB", "--discard")
    assert (allowed.code, "deletes" in allowed.err) == (0, True)

    wanted.write_text('collector = [{ name = "historian" }, { name = "copied", topics = ["a"] }]\n')
    planned = run("config", "apply", str(wanted), "--dry-run").out
    assert "collector copied cannot log in" in planned
    assert "historian cannot" not in planned


def test_lower_disk_limit_by_hand_keeps_the_backlog(site, tmp_path):
    broker, run, file = site
    with Wire.connect(broker.port, "plc") as plc:
        for _ in range(30):
            plc.expect(mqtt.PUBACK, pid=plc.publish("line/a", random.randbytes(100_000), 1))
    assert "the earlier limit stays" in run("config", "set", "store.max_bytes=1MiB", "--dry-run").err
    broker.kill9()
    file.write_text('store.max_bytes = "1MiB"\nstore.push_back_s = 0\n' + file.read_text())
    with Broker(tmp_path / "data", arguments=["--config", str(file)]) as restarted:
        with Wire.connect(restarted.port, "plc") as plc:
            plc.expect(mqtt.PUBACK, pid=plc.publish("line/a", b"next", 1))
        assert json.loads(run("sessions", "show", "historian", "--json").out)["queue_messages"] == 31
