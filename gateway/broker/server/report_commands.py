"""The control commands that change what the report counts. They raise CommandError.

Each change returns the number of its commit, about which the caller asks ``is_saved``.
"""

from gateway.broker.features.outcome_port import OutcomePort
from gateway.broker.net.control import CommandError
from gateway.broker.report.closures import ClosedGap
from gateway.broker.report.recorder import Recorder
from gateway.broker.server.session_commands import client_id_of
from gateway.broker.services.base import Context, Request

_ENTRY_TYPES = [int, str, str, int, int, int]  # of the fields of an Entry


def ignore(context: Context, request: Request) -> int:
    recorder = _writable(context)
    if refusal := recorder.ignore(client_id_of(request), bool(request.get("ignored"))):
        raise CommandError(refusal)
    return _commit(context, recorder)


def close_gaps(context: Context, request: Request) -> int:
    recorder, gaps = _writable(context), request.get("gaps")
    if not gaps or not isinstance(gaps, list) or not all(map(_is_entry, gaps)):
        raise CommandError("close_gaps needs gaps")
    entries = [ClosedGap(*gap) for gap in gaps]
    recorder.close_gaps(
        entries, str(request.get("user", "")), str(request.get("note", "")), bool(request.get("filled"))
    )
    return _commit(context, recorder)


def is_saved(context: Context, request: Request) -> bool:
    commit = request.get("id")
    return type(commit) is int and _writable(context).is_saved(commit)


def _is_entry(gap: object) -> bool:
    return isinstance(gap, list) and list(map(type, gap)) == _ENTRY_TYPES


def _writable(context: Context) -> Recorder:
    if context.recorder is None or context.turn.router.port(OutcomePort).store_fails():
        raise CommandError("the store cannot be written: forebay status shows why")
    return context.recorder


def _commit(context: Context, recorder: Recorder) -> int:
    commit = recorder.commit()
    recorder.on_operator_change()
    context.turn.touch()
    return commit
