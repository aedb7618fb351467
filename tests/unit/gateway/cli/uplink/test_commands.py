"""``forebay uplink list``, ``pause``, ``resume`` and ``drain``, against a gateway whose remote broker is a second
gateway.
"""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.support.mqtt.wire import Wire
from tests.support.process.command import Forebay
from tests.support.process.harness import Broker
from tests.support.process.waiting import wait_for
from tests.unit.gateway.cli.scripted import Scripted, printed

pytestmark = pytest.mark.slow

Pair = tuple[Broker, Broker]


@pytest.fixture
def pair(tmp_path: Path) -> Iterator[Pair]:
    """A gateway with the uplink "far", and its remote broker."""
    with Broker(tmp_path / "far") as far:
        row = {
            "name": "far",
            "addresses": [f"mqtt://127.0.0.1:{far.port}"],
            "rules": [{"direction": "out", "filter": "t/#"}],
            "heartbeat": 1,
        }
        with Broker(tmp_path / "data", {"uplink": json.dumps([row])}) as near:
            yield near, far


def rows(forebay: Forebay, near: Broker) -> list[dict[str, Any]]:
    found: list[dict[str, Any]] = json.loads(forebay("uplink", "list", "--json", "--data-dir", str(near.data_dir)).out)
    return found


def in_state(forebay: Forebay, near: Broker, state: str) -> None:
    wait_for(lambda: rows(forebay, near)[0]["state"] == state, state, 30)


def test_list_shows_state_and_backlog(forebay: Forebay, pair: Pair) -> None:
    near, far = pair
    in_state(forebay, near, "forwarding")
    shown = forebay("uplink", "list", "--data-dir", str(near.data_dir)).out
    heading, line, link = shown.splitlines()
    assert link == "link of far: not encrypted"
    assert heading.split()[:3] == ["name", "state", "address"]
    assert line.split()[:2] == ["far", "forwarding"]
    assert f"mqtt://127.0.0.1:{far.port}" in line
    assert "destination far" in forebay("status", "--data-dir", str(near.data_dir)).out


def test_paused_uplink_queues_and_resumed_uplink_drains(forebay: Forebay, pair: Pair) -> None:
    near, far = pair
    data = ("--data-dir", str(near.data_dir))
    in_state(forebay, near, "forwarding")
    assert forebay("uplink", "pause", "far", *data) == (0, "far: paused\n", "")
    with Wire.connect(near.port, "pub") as wire:
        for number in range(3):
            wire.publish_done("t/a", b"%d" % number, qos=1)
    near.kill9()
    near.start()
    (row,) = rows(forebay, near)
    assert (row["state"], row["queue_messages"]) == ("paused", 3)
    code, out, err = forebay("uplink", "drain", "far", "--timeout", "0.1", *data)
    assert (code, out) == (1, "")
    assert "3 messages still queued" in err
    with Wire.connect(far.port, "sub") as sub:
        sub.subscribe("t/#", qos=1)
        assert forebay("uplink", "resume", "far", *data) == (0, "far: resumed\n", "")
        assert [sub.recv_packet(30)["payload"] for _ in range(3)] == [b"0", b"1", b"2"]
    code, out, _ = forebay("uplink", "drain", "far", "--timeout", "30", *data)
    assert (code, out) == (0, "far: empty\n")


def test_unknown_uplink_name_is_an_error(forebay: Forebay, pair: Pair) -> None:
    data = ("--data-dir", str(pair[0].data_dir))
    for command in ("pause", "resume", "drain"):
        code, out, err = forebay("uplink", command, "other", *data)
        assert (code, out) == (1, "")
        assert err == "forebay: no uplink other: expected one of far\n"


def test_commands_report_that_no_uplinks_are_configured(forebay: Forebay, tmp_path: Path) -> None:
    with Broker(tmp_path / "data") as near:
        data = ("--data-dir", str(near.data_dir))
        assert rows(forebay, near) == []
        assert forebay("uplink", "pause", "far", *data).err == "forebay: no uplink is configured\n"
        assert forebay("uplink", "drain", "far", *data).err == "forebay: no uplink far: expected one of none\n"
    assert forebay("uplink", "list", "--data-dir", str(tmp_path)).code == 3


IDLE = {
    "name": "cloud",
    "state": "connected",
    "since_s": 120,
    "address": "b",
    "addresses": ["a", "b"],
    "queue_messages": 0,
    "inflight": 0,
    "queue_bytes": 9,
    "window": 20,
    "rate_s": 7,
    "eta_s": 180,
    "drops": {"expired": 1, "queue_full": 4},
    "error": None,
    "last_error": "reset",
}


@pytest.mark.parametrize("left", [{"queue_messages": 1}, {"inflight": 1}, {"sparkplug": {"backlog": 1}}])
def test_drain_waits_for_every_kind_of_message(left):
    answers = {"uplinks.list": ([IDLE | left],) * 4 + ([IDLE],)}
    for option, code, waited_s in (("", 0, 2), ("--timeout 1", 1, 1)):
        gateway = Scripted(answers)
        assert (gateway.run(f"uplink drain cloud {option}").code, gateway.waited_s) == (code, waited_s)


def test_list_has_each_figure_in_its_place():
    replay = {
        "nodes_live": 1,
        "nodes_alive": 2,
        "dropped": 3,
        "refused": 4,
        "state": "live",
        "backlog": 8,
        "error": None,
    }
    gateway = Scripted({"uplinks.list": [IDLE | {"queue_messages": 10, "inflight": 3, "sparkplug": replay}]})
    assert printed(gateway.run("uplink list"))[1:] == [
        "cloud|connected for 2 min|b|13|9 B|3/20|7/s|3 min|5",
        "Sparkplug|live|1 of 2 nodes live|8|7",
    ]


@pytest.mark.parametrize(
    ("fields", "state", "error"),
    [
        ({"since_s": 5}, "connected", "before this connection: reset"),
        ({"state": "paused"}, "paused", "reset"),
        ({"subscriber_wait_s": 9}, "awaiting subscribers", "waits up to 9 s"),
    ],
)
def test_list_tells_a_past_error_from_the_present_state(fields, state, error):
    cells = printed(Scripted({"uplinks.list": [IDLE | fields]}).run("uplink list"))[1].split("|")
    assert cells[1].startswith(state) and cells[-1].startswith(error)


def test_removing_and_renaming_tell_what_became_of_the_queue():
    gateway = Scripted({"uplinks.remove": {"discarded": 3}, "uplinks.rename": {"moved": 4}})
    assert gateway.run("uplink rename a b").out == "a: renamed to b, with 4 queued messages\n"
    assert gateway.run("uplink remove b --discard").out == "b: removed, 3 messages discarded\n"
    assert [sent for _, sent in gateway.calls] == [{"name": "a", "to": "b"}, {"name": "b", "discard": True}]


@pytest.mark.parametrize(("name", "code"), [("old", 1), ("new", 0)])
def test_drain_names_an_orphaned_backlog_without_waiting_for_it(name, code):
    old = {"name": "old", "state": "orphaned", "error": "no such uplink", "queue_messages": 1, "inflight": 0}
    new = old | {"name": "new", "state": "forwarding", "error": None, "queue_messages": 0}
    result = Scripted({"uplinks.list": [old, new]}).run(f"uplink drain {name}")
    assert result.code == code and "no such uplink" in result.err
