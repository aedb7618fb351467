"""The display of Sparkplug nodes on the web pages."""

import base64
import re

from gateway.web.views import nodes
from gateway.web.views.times import clock_of
from gateway.web.views.values import NodeValues
from tests.support.sparkplug.spb_bytes import metric, nbirth
from tests.unit.gateway.web.node_rows import row
from tests.unit.gateway.web.views.rendered import text_of


def test_node_tree_lists_groups_nodes_and_devices() -> None:
    rows = [row("a/1"), row("a/2", connected=False), row("b/1", born=False)]
    found = nodes.tree(rows, {"a/1": True, "a/2": False, "b/1": False}, "", {}, "")
    assert [(group["group"], [node["edge"] for node in group["nodes"]]) for group in found["groups"]] == [
        ("a", ["1", "2"]),
        ("b", ["1"]),
    ]
    assert (found["online"], found["total"], found["more"]) == (1, 3, 0)
    states = [node["state"] for group in found["groups"] for node in group["nodes"]]
    assert states == ["online", "offline", "connected, no birth yet"]
    assert found["groups"][0]["nodes"][0]["devices"] == ["axis"]


def test_long_node_list_is_truncated() -> None:
    online = {f"g/{number}": True for number in range(nodes.NODES_MAX + 7)}
    assert [nodes.tree([], online, text, {}, "")["more"] for text in ("", "G/", "g/10")] == [7, 7, 0]


def test_node_shows_loss_risk_and_connection_facts() -> None:
    found = nodes.node(row(), {}, "", NodeValues("presses/p7"))
    assert found["verdict"] in nodes.VERDICTS.values()
    assert found["step"] in nodes.STEPS.values()
    assert found["answer"].startswith("If its link fails")
    assert (found["version"], found["clean"], found["qos"]) == ("MQTT 3.1.1", "clean", "1")
    text = text_of("live/node", found)
    assert "keep alive, will 30 s" in text and text.count("connection lost") == 1
    assert found["values"] == []


def test_page_keeps_zero_settings_and_lists_the_latest_losses():
    windows = [row()["loss_windows"][0] | {"messages": number} for number in range(12)]
    given = row(
        keep_alive_s=0, will_qos=0, connected=False, rebirths_asked=5, rebirths_answered=4, loss_windows=windows
    )
    found = nodes.node(given, {}, "", NodeValues("presses/p7"))
    text = text_of("live/node", found)
    assert "will 0 s, QoS 0" in text and "rebirths answered 4 of 5" in text
    assert re.findall(r"connection lost, (\d+) messages", text) == [str(number) for number in range(11, 1, -1)]


def test_page_shows_an_open_loss_and_offers_no_rebirth_that_the_node_lacks():
    window = row()["loss_windows"][0]
    found = nodes.node(row(rebirth=False, keep_alive_s=None, loss_open=window), {}, "", NodeValues("presses/p7"))
    text = text_of("live/node", found)
    assert "will not seen" in text
    assert f"since {clock_of(window['from_ms'])}" in text
    assert "no Node Control/Rebirth" in text


def test_node_without_a_birth_is_online_and_says_what_is_missing():
    found = nodes.node(row(connected=False, without_birth=True), {}, "", NodeValues("presses/p7"))
    assert (found["online"], found["state"]) == (True, "online, no birth")
    assert "NBIRTH" in found["no_birth"]


def test_birth_value_of_the_qos_setting_is_left_out_after_the_upgrade():
    birth = base64.b64encode(nbirth(0, 0, 1, metric("Node Control/QoS", 0))).decode()
    values = NodeValues("presses/p7")
    values.take({"fresh": True, "number": 1, "said": [["NBIRTH", "", birth]]})
    command = {"metric": "Node Control/QoS", "datatype": "Int64", "value": 1}
    for upgrade, names in ((None, ["Node Control/QoS", "bdSeq"]), (command, ["bdSeq"])):
        (shown,) = nodes.node(row(upgrade=upgrade), {}, "", values)["values"]
        assert [one["name"] for one in shown["metrics"]] == names
