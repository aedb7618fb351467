"""An export warns of all that its period may lack, and has only the topics that the caller may read."""

import random
from types import SimpleNamespace
from unittest import mock

import pytest

from gateway.broker.history.reader import Reading
from gateway.broker_access import stored_revisions as stored
from gateway.common.base.acl import READ, Acl, Rule
from gateway.common.base.store_batch import Snapshot
from gateway.common.errors import NoBrokerError, RefusedError, UsageError
from gateway.common.settings.table import Settings
from gateway.manage.access import readable_topics
from gateway.manage.gateway import Caller
from gateway.manage.machines import topic_selection
from gateway.manage.operations import history_export
from tests.support.history_files import write_history

START = 1_700_000_000_000
END = START + 60_000
WHOLE = {"state": "on", "since": START, "holes": [], "stopped_by": None}
LOCAL = Caller("root", "admin")


@pytest.fixture
def warnings_of(monkeypatch, tmp_path):
    monkeypatch.setattr(history_export, "_messages", lambda *_: [])
    (tmp_path / "forebay.db").touch()
    monkeypatch.setattr(stored, "read_rows", lambda *_: Snapshot())

    def export(error=None, **history):
        def ask(command):
            if error:
                raise error
            return {"history_flush": 0, "history_is_flushed": True, "history": WHOLE | history}[command]

        warnings = []
        gateway = SimpleNamespace(ask=ask, warn=warnings.append, settings=Settings(), caller=LOCAL, data_dir=tmp_path)
        history_export.export.function(gateway, str(START), str(END))
        return "\n".join(warnings)

    return export


@pytest.mark.parametrize(
    ("first", "last", "warns"),
    [
        (START - 9, START - 1, False),
        (START - 9, START, True),
        (START - 9, END + 9, True),
        (START + 1, END - 1, True),
        (END, END + 9, True),
        (END + 1, END + 9, False),
    ],
)
def test_every_hole_that_touches_the_period_is_named(warnings_of, first, last, warns):
    assert ("has a hole" in warnings_of(holes=[{"from": first, "to": last, "cause": "crash"}])) == warns


@pytest.mark.parametrize(
    ("history", "warning"),
    [
        ({"since": START + 1}, "the history begins at 2023-11-14T22:13:20.001Z"),
        ({"state": "off", "since": None}, "only queued messages"),
        ({"error": RefusedError("the disk is full")}, "the last minute may be missing: the disk is full"),
    ],
)
def test_a_history_that_lacks_an_end_of_the_period_is_named(warnings_of, history, warning):
    assert warnings_of(**history).startswith(warning)


@pytest.mark.parametrize("history", [{}, {"state": "retained_log", "since": None}, {"error": NoBrokerError("stopped")}])
def test_no_warning_without_a_known_lack(warnings_of, history):
    assert warnings_of(**history) == ""


@pytest.mark.parametrize(
    ("given", "error"),
    [
        ({"until": "2h"}, "ends before"),
        ({"until": "soon"}, "soon"),
        ({"topic": "a/#/b"}, "topic filter"),
        ({"format": "xls"}, "jsonl or csv"),
    ],
)
def test_a_wrong_argument_is_named(given, error):
    with pytest.raises(UsageError, match=error):
        history_export.export.function(None, "1h", **given)


@pytest.mark.parametrize(
    ("topic", "is_exported"),
    [("line/a", True), ("wages/a", False), ("spBv1.0/g/NDATA/e", True), ("spBv1.0/g/DDATA/e/d", False)],
)
def test_a_remote_caller_must_be_allowed_the_topic_and_the_birth_that_names_its_metrics(
    monkeypatch, topic, is_exported
):
    denied = [Rule(False, READ, name, "ann") for name in ("wages/#", "spBv1.0/g/DBIRTH/#")]
    acl = Acl([Rule(True, READ, "#")], denied, {})
    monkeypatch.setattr(readable_topics, "Access", lambda _: SimpleNamespace(acl=lambda _: acl))
    gateway = SimpleNamespace(settings=Settings(), caller=Caller("Ann's token", "operator", "ann", "127.0.0.1"))
    assert topic_selection.topic_selection(gateway, "#")(topic) == is_exported
    gateway.caller = LOCAL
    monkeypatch.setattr(topic_selection, "topics_of", lambda *_: None)
    assert topic_selection.topic_selection(gateway, "#")(topic)
    assert not topic_selection.topic_selection(gateway, "other/#")(topic)
    assert not topic_selection.topic_selection(gateway, "#", "other/node")(topic)


@pytest.mark.parametrize("format", ["jsonl", "csv"])
def test_a_download_ends_with_the_damage_that_it_has_met(monkeypatch, tmp_path, format):
    noise = random.Random(1).randbytes(3000)
    write_history(tmp_path, [[("a", payload, START + at)] for at, payload in enumerate([b"1", noise, b"3"])])
    (tmp_path / "forebay.db").touch()
    (file,) = tmp_path.glob("history/*.fbh")
    file.write_bytes(file.read_bytes().replace(noise[99:199], bytes(100)))
    monkeypatch.setattr(history_export, "topic_selection", lambda *_: bool)
    monkeypatch.setattr(history_export, "_reading", lambda _, selection, __: Reading(tmp_path, selection))
    monkeypatch.setattr(stored, "read_rows", lambda *_: Snapshot())
    gateway = mock.Mock(ask=lambda _: WHOLE, settings=Settings(), data_dir=tmp_path)
    gateway.caller = Caller("Ann's token", "operator", "ann", "127.0.0.1")
    content = b"".join(history_export.export.function(gateway, str(START), str(END), format=format).chunks)
    (note,) = history_export.notes_in(content)
    assert note.startswith("the history has a hole from 2023-11-14T22:13:20.001Z to 2023-11-14T22:13:20.001Z: ")
    gateway.warn.assert_called_once_with(note)
