"""Parsing of the file formats that hold TBMQ's settings."""

import pytest

from gateway.broker.imports.table import FileSetting, ImportFileError
from gateway.manage.imports import environment
from gateway.manage.imports.environment import read

_EXPECTED = {"MQTT_MAX_IN_FLIGHT_MSGS": "500", "MQTT_MSG_WRITE_AND_FLUSH": "false"}


@pytest.mark.parametrize(
    "text",
    [
        "MQTT_MAX_IN_FLIGHT_MSGS=500\nMQTT_MSG_WRITE_AND_FLUSH=false\n",
        "# of the broker\n\nexport MQTT_MAX_IN_FLIGHT_MSGS='500' # so many\r\nMQTT_MSG_WRITE_AND_FLUSH = \"false\"\r\n",
        "- MQTT_MAX_IN_FLIGHT_MSGS=500\n- MQTT_MSG_WRITE_AND_FLUSH=false\n",
        "MQTT_MAX_IN_FLIGHT_MSGS: 500\nMQTT_MSG_WRITE_AND_FLUSH: 'false'\n",
        "environment:\n  - MQTT_MAX_IN_FLIGHT_MSGS=500\n  - MQTT_MSG_WRITE_AND_FLUSH=${FLUSH:-false}\n",
        "mqtt:\n  max-in-flight-msgs: '${MQTT_MAX_IN_FLIGHT_MSGS:500}'\n"
        '  write-and-flush: "${MQTT_MSG_WRITE_AND_FLUSH:${OTHER:false}}"\n',
        "version: '3'\nservices:\n  tbmq:\n    image: x:1\n    ports: ['1883:1883']\n    environment:\n"
        "      MQTT_MAX_IN_FLIGHT_MSGS: ${MAX:-500}\n      MQTT_MSG_WRITE_AND_FLUSH: false\n",
        "x-env: &env\n  MQTT_MAX_IN_FLIGHT_MSGS: 1\n  MQTT_MSG_WRITE_AND_FLUSH: false\nservices:\n  a:\n"
        "    environment:\n      MQTT_MAX_IN_FLIGHT_MSGS: 500\n      <<: *env\n",
        "kind: ConfigMap\nmetadata:\n  name: tbmq\ndata:\n  MQTT_MAX_IN_FLIGHT_MSGS: '500'\n"
        "---\nkind: StatefulSet\nspec:\n  env:\n    - name: MQTT_MSG_WRITE_AND_FLUSH\n      value: 'false'\n",
    ],
)
def test_equivalent_notations_give_the_same_settings(text: str) -> None:
    assert {given.name: given.text for given in read(text)} == _EXPECTED


def test_keys_without_an_environment_variable_keep_their_dotted_name() -> None:
    text = "mqtt:\n  write-and-flush: false\nspring.lifecycle.timeout: 1m\nlist:\n  - a: 1\n"
    assert read(text) == [
        FileSetting("mqtt.write-and-flush", "false", 2),
        FileSetting("spring.lifecycle.timeout", "1m", 3),
        FileSetting("list.0.a", "1", 5),
    ]


def test_values_defined_elsewhere_are_read_as_unknown() -> None:
    assert read("A_B=$OTHER\nC_D=${OTHER}\n") == [FileSetting("A_B", None, 1), FileSetting("C_D", None, 2)]
    assert read("kind: Pod\nenv:\n  - name: A_B\n    valueFrom: {}\n") == [FileSetting("A_B", None, 3)]
    assert read("a: ${A_B}\n") == [FileSetting("A_B", None, 1)]


@pytest.mark.parametrize("text", ["", "\n\n# nothing\n", "---\n"])
def test_empty_input_gives_no_settings(text: str) -> None:
    assert read(text) == []


@pytest.mark.parametrize(
    ("text", "line"),
    [
        ("A_B=1\nwhat is this\n", 'line 2: "what is this": expected KEY=value'),
        ("just words\n", 'line 1: "just words": expected YAML or KEY=value lines'),
        ("a:\n  b: 1\n c: 2\n", "line 3: expected YAML or KEY=value lines: "),
        ("a: *none\n", "line 1: expected YAML or KEY=value lines: found undefined alias 'none'"),
        ("a: \x07\n", "expected YAML or KEY=value lines: unacceptable character"),
        ("a: " + "[" * 40 + "1" + "]" * 40, "line 1: a.0"),
        ("a: " + "[" * 1000, "expected YAML or KEY=value lines of at most 30 levels"),
        ("a: &a\n  b: *a\n", "line 1: a.b.b"),
    ],
)
def test_syntax_errors_are_reported_with_their_line_number(text: str, line: str) -> None:
    with pytest.raises(ImportFileError) as raised:
        read(text)
    assert str(raised.value).startswith(line)
    assert "\n" not in str(raised.value)


def test_comment_needs_a_space_before_it_and_no_quotes_around_it():
    assert [given.text for given in read("A=x#y\nB=x #y\nC='x #y'\nD=\"\"")] == ["x#y", "x", "x #y", ""]


def test_first_merged_table_wins():
    assert read("<<: [{A_B: first}, {A_B: second}]")[-1].text == "first"


def test_number_of_settings_is_limited(monkeypatch):
    monkeypatch.setattr(environment, "_MOST", 2)
    with pytest.raises(ImportFileError, match="line 3: expected at most 2 settings"):
        read("a: 1\nb: 2\nc: 3")


def test_environment_of_a_named_container_is_read():
    text = "kind: Pod\ncontainers: [{name: tbmq, env: [{name: PORT, value: 1}]}]"
    assert read(text) == [FileSetting("PORT", "1", 2)]
