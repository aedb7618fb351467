"""A planned switch, from the operation to the file that the pair service watches."""

import json

import pytest

from gateway.common.installation import audit_log, pair, privileged
from gateway.manage.operations.pair import switch
from tests.support.appliance.pair_status import pair_status
from tests.support.process.waiting import wait_for
from tests.unit.gateway.manage.prepared import REMOTE, prepared


def join(root, status):
    (root / pair.RUNTIME).mkdir(parents=True)
    if status:
        (root / pair.STATUS).write_text(json.dumps(status))


def test_switch_is_requested_and_audited(service, monkeypatch, tmp_path):
    join(service.root, pair_status())
    monkeypatch.setattr(pair, "read_status", lambda root: pair_status())
    gateway = prepared(tmp_path, "", REMOTE)
    assert switch.run(gateway, {}) == {"switching_to": "b"}
    wait_for((service.root / pair.SWITCH).exists, "no switch is requested")
    assert [entry["operation"] for entry in audit_log.entries(gateway.data_dir, 10)] == ["pair.switch"]


@pytest.mark.parametrize(
    ("status", "why"),
    [
        (None, "has not started"),
        (pair_status(box="b"), "box b is the standby"),
        (pair_status("unprotected", "copying, 40 %"), "copying, 40 %"),
    ],
)
def test_refusal_gives_the_reason(service, status, why):
    join(service.root, status)
    with pytest.raises(privileged.PrivilegedError, match=why):
        privileged.pair_switch()
    assert not (service.root / pair.SWITCH).exists()
