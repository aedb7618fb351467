"""The control socket's commands and refusals, on a running broker."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest.mock import ANY, Mock, call

import pytest

from gateway.broker.features.outcome_port import OutcomePort
from gateway.broker.features.stream_port import StreamPort
from gateway.broker.net.control import CommandError
from gateway.broker.server.control_api import Commands
from gateway.broker_access.control_client import ask
from gateway.common.errors import RefusedError
from gateway.common.settings.table import Settings
from tests.support.core.ports import replace_ports
from tests.support.mqtt.wire import Wire
from tests.support.process.harness import Broker
from tests.support.sparkplug import spb_bytes as spb


@pytest.fixture(scope="module")
def broker(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Broker]:
    with Broker(tmp_path_factory.mktemp("commands") / "data", {"bridge.enabled": False}) as broker:
        yield broker


def asked(broker: Broker, cmd: str, **more: object) -> Any:
    return ask(broker.data_dir / "control.sock", {"cmd": cmd, **more})


@pytest.mark.parametrize("cmd", ["", "nothing", "_on_session", 5, None, []])
def test_unknown_command_is_refused_with_an_error(broker: Broker, cmd: Any) -> None:
    with pytest.raises(RefusedError, match="no such command"):
        asked(broker, cmd)


@pytest.mark.parametrize("cmd", ["session", "remove", "discard"])
def test_session_commands_need_a_known_client_id(broker: Broker, cmd: str) -> None:
    for wrong in (5, None, ["a"]):
        with pytest.raises(RefusedError, match=f"{cmd} needs a client_id"):
            asked(broker, cmd, client_id=wrong)
    with pytest.raises(RefusedError, match="no session for nobody"):
        asked(broker, cmd, client_id="nobody")


def test_session_can_be_shown_purged_and_removed(broker: Broker) -> None:
    with Wire.connect(broker.port, "one", clean=False) as wire, Wire.connect(broker.port, "other") as other:
        wire.subscribe("t", qos=1)
        with pytest.raises(RefusedError, match="one is connected"):
            asked(broker, "discard", client_id="one")
        wire.disconnect()
        for _ in range(3):
            other.publish_done("t", b"x", qos=1)
    assert asked(broker, "session", client_id="one")["queue_messages"] == 3
    assert asked(broker, "discard", client_id="one") == 3
    assert asked(broker, "session", client_id="one")["queue_messages"] == 0
    assert asked(broker, "remove", client_id="one") is True
    assert [row["client_id"] for row in asked(broker, "sessions")] == []


def test_sessions_by_role_lists_in_full_only_those_that_take_data(broker: Broker) -> None:
    with Wire.connect(broker.port, "node") as node, Wire.connect(broker.port, "reader") as reader:
        node.subscribe("spBv1.0/g/NCMD/n", qos=1)
        reader.subscribe("spBv1.0/g/NCMD/n", "t", "$share/g/t", qos=1)
        found, rows = asked(broker, "sessions_by_role"), {row["client_id"]: row for row in asked(broker, "sessions")}
    assert found["senders"] == [{name: rows["node"][name] for name in ("client_id", "user", "connected", "peer")}]
    assert found["receivers"] == [rows["reader"], rows["$share/g/t"]]


def test_settings_command_returns_the_active_settings(broker: Broker) -> None:
    assert asked(broker, "settings")["bridge.enabled"] == "false"


def test_unban_of_an_unknown_client_is_refused(broker: Broker) -> None:
    assert asked(broker, "bans") == {"bans": [], "flapping": []}
    assert asked(broker, "unban", client_id="nobody") is False


def test_reload_users_command_succeeds(broker: Broker) -> None:
    assert asked(broker, "reload_users") is True


def test_sparkplug_commands_are_refused_if_the_bridge_is_disabled(broker: Broker) -> None:
    for cmd in ("sparkplug_nodes", "sparkplug_values", "sparkplug_rebirth", "sparkplug_write"):
        with pytest.raises(RefusedError, match="is disabled"):
            asked(broker, cmd, node="g/n")


def test_nodes_can_be_listed_in_part(tmp_path: Path) -> None:
    def listed(**part: object) -> list[str]:
        return [row["node"] for row in asked(broker, "sparkplug_nodes", **part)]

    with Broker(tmp_path / "data") as broker, Wire.connect(broker.port, "edge") as edge:
        for name in ("Kiln 1", "Kiln 10", "oven"):
            edge.publish_done(f"spBv1.0/g/NBIRTH/{name}", spb.nbirth(0, 0, 1_700_000_000_000), qos=1)
        edge.publish_done("spBv1.0/g/NDEATH/oven", spb.ndeath(0, 1_700_000_000_000), qos=1)
        assert asked(broker, "sparkplug_online") == {"g/Kiln 1": True, "g/Kiln 10": True, "g/oven": False}
        assert listed() == ["g/Kiln 1", "g/Kiln 10", "g/oven"]
        assert listed(find="kiln") == listed(most=2) == ["g/Kiln 1", "g/Kiln 10"]
        assert listed(node="g/Kiln 1") == listed(find="KILN", most=1) == ["g/Kiln 1"]
        for wrong in ({"find": 5}, {"most": -1}, {"most": "2"}):
            with pytest.raises(RefusedError, match="expected find as text"):
                listed(**wrong)


def test_doctor_command_returns_diagnostics(broker: Broker) -> None:
    with Wire.connect(broker.port, "plc") as plc:
        plc.publish_done("t/1", b"x", qos=1)
        told = asked(broker, "doctor")
    assert [row["client_id"] for row in told["clients"]][-1] == "plc"
    assert {"publisher": "plc", "topic": "t/1"}.items() <= told["flows"][-1].items()
    assert (told["nodes"], told["gateway"]["bridge"]) == ([], False)


def test_uplink_pause_is_refused_without_uplinks(broker: Broker) -> None:
    with pytest.raises(RefusedError, match="no uplink is configured"):
        asked(broker, "uplink_pause", name="a")


@pytest.fixture
def parts():
    parts = Mock()
    parts.services.commands, parts.services.context, parts.turn.now = (), parts, lambda: 7
    parts.turn.router.port.return_value.store_fails.return_value = False
    commands = Commands(parts.services, parts.bridge, parts.reporter, parts.access, Settings(), *[Mock()] * 5)
    parts.ask = lambda cmd, **more: commands.answer({"cmd": cmd, **more}, None)
    return parts


@pytest.mark.parametrize(
    ("committed", "store_fails", "is_written", "expected"),
    [(5, False, True, True), (4, False, True, False), (4, True, True, True), (5, False, False, False)],
)
def test_flush_waits_for_the_history_and_for_a_working_store(parts, committed, store_fails, is_written, expected):
    replace_ports(parts.turn.router, {StreamPort: Mock(last_commit=lambda: 5, committed=lambda: committed)})
    parts.turn.router.port(OutcomePort).store_fails.return_value = store_fails
    parts.history.is_flushed.return_value = is_written
    assert (parts.ask("history_flush"), parts.ask("history_is_flushed")) == (5, expected)


async def test_node_command_follows_the_waiting_messages_and_is_sent_and_saved_at_once(parts):
    assert await parts.ask("sparkplug_write", node="g/n", metric="m", datatype="Int8", value=3)
    written = call.bridge.write("g/n", "m", "Int8", 3, 7)
    assert parts.mock_calls[:4] == [call.turn.catch_up(), written, call.turn.touch(), call.recorder.commit()]


def test_gaps_are_closed_only_if_all_are_valid_and_can_be_saved(parts):
    gap = [1, "a", "b", 2, 3, 4]
    with pytest.raises(CommandError, match="needs gaps"):
        parts.ask("close_gaps", gaps=[gap, gap[::-1]])
    parts.ask("close_gaps", gaps=[gap], user="ann", note="known", filled=True)
    parts.turn.router.port(OutcomePort).store_fails.return_value = True
    with pytest.raises(CommandError, match="cannot be written"):
        parts.ask("close_gaps", gaps=[gap])
    assert parts.recorder.mock_calls == [
        call.close_gaps([ANY], "ann", "known", True),
        call.commit(),
        call.on_operator_change(),
    ]


@pytest.mark.parametrize(("more", "after"), [({"after": 3}, 3), ({"after": "3"}, 0), ({}, 0)])
def test_values_need_a_node_and_continue_after_a_number(parts, more, after):
    with pytest.raises(CommandError, match="needs a node"):
        parts.ask("sparkplug_values", **more)
    assert parts.ask("sparkplug_values", node="g/n", **more) is parts.bridge.values.return_value
    assert parts.bridge.mock_calls == [call.values("g/n", after, 7)]


def test_commands_answer_without_a_history_or_a_report(parts):
    parts.history = parts.recorder = None
    replace_ports(parts.turn.router, {StreamPort: Mock(last_commit=lambda: 5, committed=lambda: 5)})
    answers = {
        "history_flush": 5,
        "history_is_flushed": True,
        "history_erase": True,
        "completeness": None,
        "traffic": {"rows": []},
    }
    assert {name: parts.ask(name) for name in answers} == answers
