"""The revisions of reading options survive a rollback to a release that knows nothing of them."""

import csv
import io
import json

import pytest

from tests.compat.release import Gateway, configure
from tests.compat.scenario import put, resume, session
from tests.support.process.harness import gateway_root

SETTINGS = """
[[collector]]
name = "historian"
topics = ["line/#"]
values = true
[[source]]
name = "meter"
topic = "line/meter"
silence = "never"
"""


@pytest.mark.parametrize("version", ["0.7.0"])
def test_each_message_keeps_its_names_through_an_update_and_its_rollback(released, tmp_path):
    folder, names = configure(tmp_path / "site"), []
    with (folder / "forebay.toml").open("a") as file:
        file.write(SETTINGS)

    def deliver(gateway, historian):
        put(gateway.connect("meter"), "line/meter", b'{"box": "A7", "kwh": 1}')
        names.append(json.loads(historian.take().payload)["metrics"][-1]["name"])
        historian.subscribe("line/#", qos=1)  # its answer follows the acknowledgement

    def stop(gateway):
        gateway.peer.close()
        assert gateway.broker.sigterm() == 0

    with Gateway(released, folder) as old:
        historian = session(old, "historian", username="historian")
        historian.subscribe("line/#", qos=1)
        deliver(old, historian)
        stop(old)
    with Gateway(gateway_root(), folder) as new:
        historian = resume(new, "historian", username="historian")
        new.cli("source set meter --device-field box -c forebay.toml")
        deliver(new, historian)
        stop(new)
    with Gateway(released, folder) as old:
        deliver(old, resume(old, "historian", username="historian"))
        assert not old.control(cmd="status")["result"]["store"]["error"]
        stop(old)
    with Gateway(gateway_root(), folder) as new:
        text = new.cli("history export --since 1h --format csv -c forebay.toml")
    assert names == ["kwh", "A7/kwh", "A7/kwh"]
    assert [row["metric"] for row in csv.DictReader(io.StringIO(text)) if "kwh" in row["metric"]] == names
