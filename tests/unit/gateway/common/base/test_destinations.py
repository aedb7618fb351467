"""A destination's kind, name and dead-letter queue follow from its client id, in one place."""

import re
from pathlib import Path

import pytest

import gateway
from gateway.common.base.destinations import dead_queue_of, describe, kind_of, source_of

CASES = {
    "telegraf": ("session", "telegraf", "telegraf", ""),
    "$engineer": ("session", "$engineer", "$engineer", ""),
    "$share/g/a": ("group", "$share/g/a", "$share/g/a", ""),
    "$uplink/hq": ("uplink", "hq", "broker hq", "$dead/hq"),
    "$sparkplug/uplink/hq": ("sparkplug_host", "hq", "Sparkplug host behind broker hq", "$dead/$sparkplug/uplink/hq"),
    "$sparkplug/host": ("sparkplug_host", "$sparkplug/host", "Sparkplug host", "$dead/$sparkplug/host"),
    "$sparkplug/decoded": ("service", "$sparkplug/decoded", "decoded topics", "$dead/$sparkplug/decoded"),
    "$engine": ("engine", "$engine", "storage engine", "$dead/$engine"),
    "$dead/hq": ("dead_letters", "hq", "refused messages of broker hq", ""),
}


@pytest.mark.parametrize("client_id", CASES)
def test_description(client_id):
    found = describe(client_id)
    kind, name, label, dead_queue = CASES[client_id]
    assert found == (kind, name, label)
    assert kind_of(client_id) == found.kind
    if dead_queue:
        assert dead_queue_of(client_id) == dead_queue
        assert source_of(dead_queue) == client_id


def test_a_declaration_gives_the_name():
    assert describe("hist-7f3a", declared_as="historian").name == "historian"
    assert describe("$sparkplug/host", declared_as="scada").label == "Sparkplug host scada"


def test_few_files_outside_the_core_use_reserved_ids():
    """The service that owns a queue may name it. Other code asks ``destinations``."""
    root = Path(gateway.__file__).parent
    services = [f"broker/services/{name}/" for name in ("decoded", "engine", "mapping")]
    owners = ("broker/core/", "broker/features/", "common/base/destinations.py", *services)
    reserved = re.compile(r"\b((UPLINK|STREAM|REPLAY|DEAD)_PREFIX|(HOST_STREAM|DECODED|MAPPING|ENGINE)_ID)\b")
    names = [str(path.relative_to(root)) for path in root.rglob("*.py") if reserved.search(path.read_text())]
    outside = [name for name in names if not name.startswith(owners)]
    assert 0 < len(outside) <= 8, outside
