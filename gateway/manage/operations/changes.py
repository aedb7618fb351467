"""The record of changes to the settings, and their undo."""

from collections.abc import Iterator
from typing import Annotated, Final

from gateway.common.auth.tokens import ADMIN, OPERATOR
from gateway.common.base.destinations import output_id, output_name
from gateway.common.changes import wording
from gateway.common.changes.differences import KEY, ROW, Difference
from gateway.common.changes.records import RECORDS_MAX, SOURCE_NAME, Record
from gateway.common.errors import ForbiddenError, NoBrokerError, RefusedError, UsageError
from gateway.common.messages import message
from gateway.common.problems.problem import argument
from gateway.common.settings.groups.source import SourceRule
from gateway.common.settings.table import SettingsError
from gateway.common.status.report import MISDATED
from gateway.common.util.safe_csv import utc_text
from gateway.manage.delivery.gap_period import resend_period
from gateway.manage.delivery.stored_report import open_gaps, read_stored
from gateway.manage.draft import Change, beyond_undo, shown_change
from gateway.manage.editing import recording
from gateway.manage.editing.recording import read_records
from gateway.manage.editing.row_editor import Edit
from gateway.manage.editing.settings_edit import ADMIN_SETTINGS, Saved
from gateway.manage.editing.undo import refusal, reverting_edit
from gateway.manage.gateway import Gateway, current_settings
from gateway.manage.machines.source_lookup import look_up
from gateway.manage.operation import Range, operation
from gateway.manage.operations import collectors, outputs, source_changes, sources, uplinks
from gateway.manage.wording.history_text import resend_command, resend_offer

_OTHER_AUTHOR: Final = "another user"  # as with the audit log, only an admin learns who
_RESEND_MARGIN_MS: Final = 60_000  # covers what was still queued; a resend doubles no row
OWN_ROWS: Final = resend_offer("The devices' own series lack the values since the replacement. To add them")
_WAY_OUT: Final = "Correct the file, or return to the last valid settings with forebay config rollback"


class Undone(Saved):
    undone: int  # the number of the change
    resends: list[str]  # after a replacement: the commands that give the devices their own rows back


@operation("GET", "/changes", OPERATOR)
def list_(gateway: Gateway, count: Annotated[int, Range(1, RECORDS_MAX)] = 20) -> list[Change]:
    """List the last changes to the settings, oldest first. Their `differences` are in `/changes/show`."""
    records = _records_to_show(gateway)
    undone_by = _undone_by(records)
    return [_for_caller(gateway, record, undone_by, 0) for record in reversed(records[:count])]


@operation("GET", "/changes/show", OPERATOR)
def show(gateway: Gateway, number: int) -> Change:
    """Return a change, with each value before and after it. Secrets are masked."""
    records = _records_to_show(gateway)
    return _for_caller(gateway, _numbered(records, number), _undone_by(records), None)


@operation("POST", "/changes/undo", OPERATOR, edits=True)
def undo(gateway: Gateway, number: int | None = None, discard: bool = False) -> Undone:
    """Take back one change, and keep the later ones. The default is the last that is neither undone nor an undo.

    It needs the role that the change needs, and is refused if the same thing has changed since.
    `discard` allows it to delete queued messages. The change's `not_returned` says what does not return.
    """
    if error := gateway.settings_error():
        raise SettingsError(f"{error}. No change can be undone while the settings are invalid. {_WAY_OUT}")
    records = read_records(gateway)
    undone_by = _undone_by(records)
    if number is None:
        candidates = (record for record in records if record["number"] not in undone_by and "undoes" not in record)
        if (record := next(candidates, None)) is None:
            raise UsageError(message("not_found", "there is no change to undo"))
    else:
        record = _numbered(records, number)
    if by := undone_by.get(record["number"]):
        raise RefusedError(f"change {record['number']} is already undone, by change {by}")
    earlier_sources = list(gateway.settings.source)
    saved = take_back(gateway, record, records, discard)
    return {**saved, "undone": record["number"], "resends": _resends_of_own_rows(gateway, record, earlier_sources)}


def _resends_of_own_rows(gateway: Gateway, record: Record, earlier_sources: list[SourceRule]) -> list[str]:
    """Return a command for each database, which stores the values since an undone replacement in their own series."""
    if not any(_mixed_series(record)):
        return []
    names = {difference["path"][1] for difference in record["differences"] if difference["path"][0] == "source"}
    filters = [part.filter for rule in earlier_sources if rule.name in names for part in rule.parts]
    owners = {part.filter: rule.name for rule in gateway.settings.source for part in rule.parts}
    reread = list(dict.fromkeys(owners.get(own, own) for own in filters))
    try:
        queues = sources.queues_taking(gateway, gateway.settings, filters)
    except NoBrokerError, RefusedError:
        return []
    since = f"{utc_text(record['time_ms'])[:19]}Z"
    databases = dict.fromkeys(filter(None, map(output_name, queues)))
    return [resend_command(database, since, reread) for database in databases]


def take_back(gateway: Gateway, record: Record, records: list[Record], discard: bool, dry_run: bool = False) -> Saved:
    caller, draft = gateway.caller, gateway.draft
    if not caller.has(record["needs"]):
        raise ForbiddenError(
            f"{caller.name} is {caller.role}: undoing change {record['number']} requires the {record['needs']} role"
        )
    later = _in_force_after(record["number"], records)
    draft.undoes, draft.needs = record["number"], record["needs"]
    draft.not_returned += beyond_undo(record)
    if any("effect" in one and not wording.deletes_rows(one) for one in record["differences"]):
        draft.not_returned.append("Values that were stored or missed in the meantime stay as they are.")
    draft.not_returned += [f"{name} lacks the values since its removal." for name in _removed_outputs(record)]
    draft.notes += _mixed_series(record)
    names = list(_former_names(gateway, record, later))
    edit = reverting_edit(gateway, record, later)
    if edit is None and not names:
        raise RefusedError(f"nothing of change {record['number']} can return. {' '.join(record['lasting'])}".strip())

    def rename_logins() -> None:
        for login, name in names:
            source_changes.rename_login(gateway, login, name)

    if edit is None:
        change = recording.outside(gateway)
        if not dry_run:
            with change.recorded():
                rename_logins()
        return Saved(file=str(gateway.sources.config or ""), diff=[], later=[], fault="", running=True)
    if dry_run:
        return edit.save(dry_run=True, discard=discard)
    saved = _save(gateway, record, edit, discard)
    rename_logins()
    _offer_resends(gateway, record)
    return saved


def _mixed_series(record: Record) -> Iterator[str]:
    """Name the period in which a replacement has let another device feed a series."""
    for difference in record["differences"]:
        path, after = difference["path"], difference["after"]
        if path[0] != "source" or record["operation"] != "replacement.replace":
            continue
        is_new_row = len(path) == ROW and isinstance(after, dict) and "series" in after
        if is_new_row or (path[-1] in ("topic", "node") and after is not None):
            device = (after.get("topic") or after.get("node")) if is_new_row else after
            yield (
                f"What {device} has sent from {utc_text(record['time_ms'])[:19]}Z until this undo stays in the "
                f"series of {path[1]}. The gateway cannot remove these rows. If they are wrong, delete that period "
                "of the series in each database, before you resend anything."
            )


def _removed_outputs(record: Record) -> Iterator[str]:
    for difference in record["differences"]:
        path = difference["path"]
        if len(path) == ROW and path[0] == "output" and difference["after"] is None:
            yield path[1]


def _offer_resends(gateway: Gateway, record: Record) -> None:
    """Tell how a returned output without ``auto_resend`` gets its missed values. Only now is their period known."""
    automatic = {row.name for row in current_settings(gateway).output if row.auto_resend}
    names, change = [name for name in _removed_outputs(record) if name not in automatic], gateway.draft.change
    if not names or change is None:
        return
    try:
        gaps = open_gaps(gateway, read_stored(gateway))
    except NoBrokerError, RefusedError:
        gaps = []
    for name in names:
        own = [gap for gap in gaps if gap["destination"] == output_id(name) and gap["cause"] != MISDATED]
        period = resend_period(own) if own else f"--since {utc_text(record['time_ms'] - _RESEND_MARGIN_MS)}"
        text, advice = "Resend the values on the page of {name}", ", or with: forebay resend {period} {target}"
        offer = message("resend_offer", text, advice=advice, name=name, period=period, target=argument(name))
        change["not_returned"] = [*change["not_returned"], offer]


def _former_names(gateway: Gateway, record: Record, later: list[Record]) -> Iterator[tuple[str, str]]:
    """Yield each login whose source the change has renamed, with its former name."""
    for difference in record["differences"]:
        if difference["path"][0] == SOURCE_NAME:
            login, former = difference["path"][1], difference["before"]
            source = look_up(gateway, login)
            if source is None or source["name"] != difference["after"]:
                raise refusal(record, difference["path"], later)
            source_changes.plan_name(gateway, source, former)
            yield login, former


def _save(gateway: Gateway, record: Record, edit: Edit, discard: bool) -> Saved:
    """Save the edit. The removal or the rename of one destination goes the way of its own operation, with its queue."""
    steps = [difference for difference in record["differences"] if _concerns_queue(record, difference)]
    if len(steps) != 1:
        return edit.save(discard=discard)
    (table, name, *renamed), former = steps[0]["path"], steps[0]["before"]
    if renamed:
        uplinks.save_renamed(gateway, edit, name, former)
    elif table == "uplink":
        uplinks.save_without(gateway, edit, name, discard)
    elif table == "output":
        outputs.save_without(gateway, edit, name, discard)
    else:
        collectors.save_without(gateway, edit, name)
    assert edit.saved is not None
    return edit.saved


def _concerns_queue(record: Record, difference: Difference) -> bool:
    path = difference["path"]
    if len(path) == KEY:
        return (path[0], path[-1]) == ("uplink", "name") and record["operation"] in (uplinks.rename.name, undo.name)
    if len(path) != ROW or difference["before"] is not None:
        return False
    # A collector's user goes only if it came with this change.
    return path[0] in ("output", "uplink") or (path[0] == "collector" and record["operation"] == collectors.add.name)


def _records_to_show(gateway: Gateway) -> list[Record]:
    error = gateway.settings_error()
    records = read_records(gateway)
    if error and not records:
        raise SettingsError(f"{error}. No changes can be found while the settings are invalid. {_WAY_OUT}")
    if error:
        gateway.warn(f"{error}. {_WAY_OUT}")
    return records


def _numbered(records: list[Record], number: int) -> Record:
    for record in records:
        if record["number"] == number:
            return record
    advice = "; forebay changes lists them"
    raise UsageError(message("not_found", "{number}: no such change is kept", advice=advice, number=number))


def _undone_by(records: list[Record]) -> dict[int, int]:
    """Map each change that is undone to its undo. An undo that is itself undone does not count."""
    found: dict[int, int] = {}
    for record in records:
        if "undoes" in record and record["number"] not in found:
            found.setdefault(record["undoes"], record["number"])
    return found


def _in_force_after(number: int, records: list[Record]) -> list[Record]:
    """Return the later changes, without each pair of a change and its undo."""
    later = [record for record in records if record["number"] > number]
    pairs = {change: undo for change, undo in _undone_by(later).items() if change > number}
    return [record for record in later if record["number"] not in (*pairs, *pairs.values())]


def _for_caller(gateway: Gateway, record: Record, undone_by: dict[int, int], most: int | None) -> Change:
    change = shown_change(record, most)
    change["undone_by"] = undone_by.get(record["number"])
    if any(difference["path"][0] in ADMIN_SETTINGS for difference in record["differences"]):
        change["needs"] = ADMIN  # also after an edit by hand, or an operation that is open to an operator
    if record["role"] and not gateway.caller.is_admin and record["author"] != gateway.caller.name:
        change["author"] = _OTHER_AUTHOR
    return change
