"""Converted settings, remarks and refusals."""

import pytest

from gateway.broker.imports.table import FileSetting, ImportFileError, Mapped, SourceBroker, Unmapped
from gateway.manage.imports.convert import convert, shown
from gateway.manage.imports.readings import Integer, Priorities

_ORIGIN = SourceBroker(
    "Other",
    [
        Mapped("window", "mqtt.max_inflight", Integer(1), "it counts otherwise", "WINDOW"),
        Mapped("later", "mqtt.no_such_setting", Integer(1)),
        Mapped("table", "mqtt.no_such_setting", Priorities()),
        Unmapped("cache.*", "there is no cache"),
    ],
)


def test_only_non_default_values_are_written_with_their_origin() -> None:
    assert list(convert(_ORIGIN, [FileSetting("WINDOW", "64", 3)]).toml()) == [
        '# WINDOW = "64" (line 3)',
        "mqtt.max_inflight = 64",
    ]
    assert list(convert(_ORIGIN, [FileSetting("window", "32", 3)]).toml()) == []


def test_last_value_of_a_repeated_key_wins() -> None:
    given = [FileSetting("window", "64", 3), FileSetting("window", "32", 4)]
    assert list(convert(_ORIGIN, given).toml()) == []
    assert list(convert(_ORIGIN, given[::-1]).toml()) == ['# window = "64" (line 3)', "mqtt.max_inflight = 64"]


def test_each_unconverted_key_gives_one_remark() -> None:
    given = [
        FileSetting("window", "64", 1),
        FileSetting("cache.size", "1", 2),
        FileSetting("later", "5", 3),
        FileSetting("other\x1b[2J\nkey", "x", 4),
        FileSetting("WINDOW", None, 5),
    ]
    assert convert(_ORIGIN, given).remarks == [
        "line 1: window: mqtt.max_inflight differs: it counts otherwise",
        "line 2: cache.size: no counterpart: there is no cache",
        "line 3: later: no counterpart in this version",
        'line 4: "other\\u001b[2J\\nkey": no counterpart: unknown Other setting',
        "line 5: WINDOW: not imported: its value is not in this file",
    ]


def test_out_of_range_value_gives_a_remark_and_keeps_the_default() -> None:
    result = convert(_ORIGIN, [FileSetting("window", "70000", 1)])
    assert not result.taken
    assert result.remarks == [
        'line 1: window: no counterpart for "70000": '
        "mqtt.max_inflight is an integer from 1 to 65535 and keeps its default"
    ]


@pytest.mark.parametrize(
    ("given", "line"),
    [
        (FileSetting("window", "0", 9), 'line 9: window = "0": expected an integer >= 1'),
        (FileSetting("window", "many\n", 9), 'line 9: window = "many\\n": expected an integer >= 1'),
        (FileSetting("later", "x", 9), 'line 9: later = "x": expected an integer >= 1'),
        (
            FileSetting("table", {"a/b": "0"}, 9),
            'line 9: table = "a/b" = 0: expected "disabled" or a table of topics with a priority from 1 to 255 each',
        ),
    ],
)
def test_bad_input_names_line_key_value_and_allowed_values(given: FileSetting, line: str) -> None:
    with pytest.raises(ImportFileError) as raised:
        convert(_ORIGIN, [given])
    assert str(raised.value) == line


def test_long_values_are_truncated() -> None:
    assert len(shown("x" * 1000)) == 120
    assert "\x7f" not in shown("a\x7fb")


@pytest.mark.parametrize(
    "name",
    [
        "listeners.tcp.a.authentication",
        "authentication.1.backend",
        "listeners.ssl.a.ssl_options.fail_if_no_peer_cert",
        "LISTENER_SSL_ENABLED",
        "listener.wss.enabled",
    ],
)
def test_each_kind_of_authentication_closes_anonymous_access(name):
    assert convert(_ORIGIN, [FileSetting(name, "true", 1)]).taken["allow_anonymous"].value == "false"
    assert not convert(_ORIGIN, [FileSetting(name, "False", 1)]).taken


def test_access_rules_are_replaced_by_a_denial():
    [rule] = convert(_ORIGIN, [FileSetting("authorization.no_match", "deny", 1)]).taken["acl"].value
    assert (rule.allow, rule.topic) == (False, "#")
