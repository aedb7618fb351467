"""Findings name a destination as its owner did, unless they are about its client id."""

import pytest

from gateway.common.settings.groups.collector import Collectors
from tests.unit.gateway.manage.doctor.scene import report, scene


@pytest.mark.parametrize(
    ("client_id", "pattern", "name"),
    [("3f2a", "3f2a", "archive"), ("uuid-1", "*uuid*", "archive (uuid-1)"), ("output:db", "3f2a", "database db")],
)
def test_findings_have_the_name_and_keep_the_client_id_as_their_subject(client_id, pattern, name):
    rule = Collectors().row({"name": "archive", "client_id": pattern, "product": "other", "topics": ["line/#"]}, "")
    plant = scene(
        collector={"client_id": client_id, "keep_alive_s": 0, "quarrels": 3, "rival": "10.0.0.3:1"},
        session={"subscriptions": {"line/#": 0}, "drops": {"queue_full": 2}},
        gateway={"collectors": (rule,)},
    )
    findings = {finding.code: finding for finding in report(plant).findings}
    qos0 = findings["subscription_qos0"]
    assert (qos0.what, qos0.machine) == (f"{name} subscribes to line/# at QoS 0", f"{name} at 10.0.0.2")
    assert qos0.found.subject == qos0.collector == client_id
    assert findings["keep_alive_off"].what == f"{name} has no keep alive"
    assert findings["messages_dropped"].what.startswith(f"messages for {name} were dropped")
    assert f"use the client id {client_id}," in findings["duplicate_client_id"].what
