"""An active alarm is raised only once across an update, a rollback to 0.4.0 and a second update."""

import json

import pytest

from gateway.common.problems import catalogue
from tests.compat.release import Gateway, configure
from tests.support.process.harness import gateway_root
from tests.support.sparkplug.replay_rig import control


@pytest.mark.parametrize("version", ["0.4.0"])
def test_alarm_state_survives_a_rollback(released, tmp_path):
    folder = configure(tmp_path / "site")
    state = folder / "data/alarms.json"

    def raises_the_alarm(root):
        gateway = Gateway(root, folder)
        gateway.broker.settings["source"] = '[{ name = "press", topic = "nobody/takes/#" }]'
        with gateway:
            before = len(gateway.broker.log())
            control(gateway.broker, "health")
            assert "source_uncollected" in [row["alarm"] for row in control(gateway.broker, "alarms")["active"]]
            control(gateway.broker, "alarm_test")  # makes it save the state
            gateway.peer.close()
            assert gateway.broker.sigterm() == 0
            log = gateway.broker.log()[before:]
        assert "alarms.json" not in gateway.broker.log()
        return "alarm: no destination collects the source press" in log

    assert raises_the_alarm(gateway_root())
    stored = json.loads(state.read_text())
    stored["active"].append(catalogue.COLLECTOR_MISSING.found("h", client_id="h").as_row())  # unknown to 0.4.0
    state.write_text(json.dumps(stored))
    assert not raises_the_alarm(released)
    assert not raises_the_alarm(gateway_root())
