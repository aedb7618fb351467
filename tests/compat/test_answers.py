"""A script gets the same values, exit codes and warnings as from the latest release."""

import pytest

from tests.compat import breaks
from tests.compat.answers import MISSING, Difference, answers_of, differences
from tests.compat.release import LATEST
from tests.support.peers.plc import Libmodbus
from tests.support.peers.required import require

# Every line that a successful command of the script writes to stderr
WARNINGS = [
    "historian still gets plant/#",
    "the history begins at",
    "any queued messages stay in the session",
]


@pytest.fixture(scope="module")
def answers(tmp_path_factory):
    require("mosquitto", missing=Libmodbus.missing())
    return answers_of([LATEST, None], tmp_path_factory.mktemp("script"))


def test_answers_are_those_of_the_latest_release(answers):
    breaks.assert_lists_exactly(breaks.OF_ANSWERS, list(map(str, differences(*answers))))


def test_only_the_intended_steps_fail(answers):
    """Two versions that refuse a mistyped step would agree too."""
    failed = {step for step, answer in answers[1].items() if answer["code"] not in (0, 200)}
    verdicts = {step for step in failed if step.endswith((": doctor", ": report"))}
    assert failed - verdicts == {
        "normal: source show nobody",
        "normal: GET /sources/show?name=nobody",
        'normal: POST /sources {"name": 5}',
        "stopped: status",
    }


def test_a_successful_command_writes_only_warnings_to_stderr(answers):
    lines = [line for answer in answers[1].values() if answer["code"] == 0 for line in answer["stderr"]]
    assert [line for line in lines if not any(warning in line for warning in WARNINGS)] == []
    assert [warning for warning in WARNINGS if not any(warning in line for line in lines)] == []


def test_a_source_gives_the_kind_and_name_of_each_destination(answers):
    found = answers[1]["normal: source show press"]["json"]["delivers_to"]
    assert {"output plantdb", "uplink central", "collector historian"} <= {f"{to['kind']} {to['name']}" for to in found}


A, B = {"name": "a"}, {"name": "b"}


@pytest.mark.fast
@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        ({"rows": [A]}, {"rows": [A | {"label": ""}], "more": 1}, None),
        ({"text": "it is full"}, {"text": "it has no room"}, None),
        ({"pid": 1, "from": 1_800_000_000_000}, {"pid": 2, "from": 1_800_000_000_450}, None),
        ({"kind": "topics"}, {"kind": "client"}, (".kind", "topics", "client")),
        ({"kind": "topics"}, {}, (".kind", "topics", MISSING)),
        ({"to": ["output a"]}, {"to": ["database a"]}, (".to[0]", "output a", "database a")),
        ({"text": "it is full"}, {"text": None}, (".text", "it is full", None)),
        ({"pid": 1}, {"pid": "1"}, (".pid", 1, "1")),
        ({"paused": 1}, {"paused": True}, (".paused", 1, True)),
        ({"stderr": []}, {"stderr": ["it is done"]}, (".stderr", [], ["it is done"])),
        ([A], [A, B], ("[b]", MISSING, B)),
        ([A, B], [B, A], (" order", ["a", "b"], ["b", "a"])),
    ],
)
def test_only_new_fields_wording_and_chance_may_differ(old, new, expected):
    assert differences({"step": old}, {"step": new}) == ([Difference("step", *expected)] if expected else [])
