"""Preview and record a change. ``settings_edit.save`` does both; a change beside the file goes through ``outside``."""

import contextlib
from collections.abc import Iterator
from pathlib import Path
from typing import final

from gateway.common.changes.differences import KEY, Difference, compare
from gateway.common.changes.records import Record, Records, edited_ms
from gateway.common.changes.snapshot import snapshot, values_of
from gateway.common.errors import RefusedError
from gateway.common.messages import message
from gateway.common.settings.effects import RETURNS_LOGIN
from gateway.common.settings.file import read
from gateway.common.settings.groups.output import LOGIN_SECRETS
from gateway.common.settings.history_folder import keep_valid
from gateway.common.settings.lock import settings_lock
from gateway.common.settings.table import SettingsError
from gateway.common.util.times import utc_ms
from gateway.manage.draft import PreviewEnd, RowPreview, shown_change
from gateway.manage.gateway import Gateway


@final
class Recording:
    """The change from one text of the settings file to another, with what the gateway's draft adds."""

    def __init__(self, gateway: Gateway, before: str, after: str, rows: RowPreview | None = None) -> None:
        self._gateway, self._rows = gateway, rows
        draft, caller = gateway.draft, gateway.caller
        self._after = snapshot(values_of(after))
        try:
            self._before = snapshot(values_of(before))
        except SettingsError:  # it is no TOML; the next change records the repair as an edit of the file
            self._before = self._after
        self._record = Record(
            number=0,
            time_ms=utc_ms(),
            author=caller.name,
            role=caller.role,
            address=caller.address,
            operation=draft.operation,
            needs=draft.needs,
            differences=[*draft.outside, *compare(self._before, self._after)],
            lasting=list(draft.lasting),
        )
        for name, sentences in rows.effects.items() if rows else ():
            of_sources = [
                one
                for one in self._record["differences"]
                if one["path"][0] in ("source", "input") and "text" not in one
            ]
            for difference in ([one for one in of_sources if one["path"][1:2] == [name]] or of_sources)[:1]:
                difference["effect"] = " ".join(filter(None, [difference.get("effect"), *sentences]))
        if draft.not_returned:
            self._record["not_returned"] = list(draft.not_returned)
        if draft.undoes is not None:
            self._record["undoes"] = draft.undoes
            for difference in filter(_is_database_login, self._record["differences"]):
                difference["effect"] = RETURNS_LOGIN.text

    def review(self) -> None:
        """Call this after all checks, and before any effect. Raises PreviewEnd and RefusedError."""
        draft, change = self._gateway.draft, shown_change(self._record)
        if self._rows is not None:
            change["rows"], change["unchecked"] = self._rows.machines, self._rows.unchecked
        if notes := [*draft.notes, *(self._rows.notes if self._rows else ())]:
            change["notes"] = list(dict.fromkeys(notes))
        if draft.if_digest not in ("", change["digest"]):
            raise RefusedError(
                message("stale_preview", "the settings have changed since the preview; nothing was changed")
            )
        draft.change = change if self._record["differences"] else None
        if draft.ends_at_preview:
            raise PreviewEnd

    @contextlib.contextmanager
    def recorded(self) -> Iterator[None]:
        """The block makes the change, or raises and makes none.

        A record that cannot be written is only a warning, since the change may be what repairs a full disk.
        """
        records = self._begin()
        try:
            yield
        except Exception:
            if records is not None:
                with contextlib.suppress(OSError):
                    records.abandon(self._record)
            raise
        if records is not None:
            with contextlib.suppress(OSError):  # the next change finishes it
                records.finish(self._record, self._after)
            if (change := self._gateway.draft.change) is not None:
                change["number"] = self._record["number"]

    def _begin(self) -> Records | None:
        folder = _data_dir(self._gateway)
        if folder is None or not self._record["differences"]:
            return None
        records = Records(folder)
        try:
            self._record["number"] = records.catch_up(self._before, edited_ms(self._gateway.sources.config))
            records.begin(self._record, self._after)
        except OSError as error:
            self._gateway.warn(f"the change is not recorded, so it has no undo: {error.filename}: {error.strerror}")
            return None
        return records


def _is_database_login(difference: Difference) -> bool:
    path = difference["path"]
    return len(path) == KEY and path[0] == "output" and path[-1] in ("user", *LOGIN_SECRETS)


def outside(gateway: Gateway) -> Recording:
    """Return the reviewed recording of a change that leaves the settings file as it is. Raises as ``review``."""
    text = _present_text(gateway)
    recording = Recording(gateway, text, text)
    recording.review()
    return recording


def caught_up(gateway: Gateway) -> list[Record]:
    """Record an edit by hand, if the file is valid, and return all records, newest first. Hold ``settings_lock``."""
    if (folder := _data_dir(gateway)) is None:
        return []
    records = Records(folder)
    with contextlib.suppress(SettingsError, OSError):  # the earlier records can be read all the same
        if gateway.settings.sources.config is not None:
            text = _present_text(gateway)
            keep_valid(gateway.settings_file, text)
            records.catch_up(snapshot(values_of(text)), edited_ms(gateway.sources.config))
    return list(records.newest_first())


def _present_text(gateway: Gateway) -> str:
    return "" if gateway.sources.config is None else read(gateway.sources.config)


def _data_dir(gateway: Gateway) -> Path | None:
    """Return None if no gateway has run with these settings, or if they are too invalid to tell."""
    try:
        return gateway.data_dir if gateway.data_dir.is_dir() else None
    except SettingsError:
        return None


def read_records(gateway: Gateway) -> list[Record]:
    """Return the records, newest first, including an edit by hand that no broker has loaded yet."""
    path = gateway.sources.config
    with contextlib.nullcontext() if path is None else settings_lock(path):
        return caught_up(gateway)
