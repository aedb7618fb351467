"""The page that edits a machine's tags as a table."""

import contextlib
import json
import urllib.parse
from collections.abc import Sequence
from typing import Any, Final, NamedTuple, final

from starlette.requests import Request
from starlette.responses import RedirectResponse, Response

from gateway.manage.draft import Change
from gateway.manage.operation import DRY_RUN, IF_DIGEST
from gateway.manage.operations import tags
from gateway.manage.operations.tags import PAGE_ROWS, ListedTag, TagPage
from gateway.manage.tag_editing.cells import headings_for
from gateway.manage.tag_editing.edits import Fault
from gateway.web.access import Visitor
from gateway.web.api import respond
from gateway.web.callers import HttpError
from gateway.web.forms.form import Job, Note
from gateway.web.forms.handler import CONFIRMED
from gateway.web.page_state import PageState
from gateway.web.pages import FILTER_CHARS_MAX, Form, PageHandlers
from gateway.web.render import Values
from gateway.web.results import Result
from gateway.web.runner import Outcome
from gateway.web.tag_form import BULK_FIELD, NEW_ROWS_MAX, TagForm
from gateway.web.views import names

PATH: Final = "/sources/tags"
TAGS_BYTES_MAX: Final = tags.set_.upload_bytes_max
_FAULTS_LISTED: Final = 10
_HEADINGS: Final = {"unit_id": "Unit id", "word_order": "Word order", "no_value": "No value"}


class Place(NamedTuple):
    """The query of the page."""

    name: str
    search: str
    start: int
    columns: str  # "all", or "" for those in use

    def href(self, path: str = PATH, **changes: Any) -> str:
        query = {key: value for key, value in self._replace(**changes)._asdict().items() if value}
        return f"{path}?{urllib.parse.urlencode(query)}"


class Attempt(NamedTuple):
    """How far a posted table has come."""

    status: int = 200
    is_saved: bool = False
    question: Change | None = None
    faults: Sequence[Fault] = ()
    error: str = ""  # that is not among the faults
    error_field: str = ""
    notice: str = ""


@final
class TagsPage:
    def __init__(self, state: PageState, pages: PageHandlers) -> None:
        self._state = state
        self._pages = pages

    async def show(self, request: Request, visitor: Visitor, posted: Form) -> Response:
        place, form, attempt = _place(request), TagForm(posted), Attempt()
        job = Job(self._state.runner, self._state.callers.of_visitor(request, visitor), request.query_params)
        try:
            job.require(tags.set_ if request.method == "POST" else tags.list_)
            if request.method == "POST":
                attempt = await self._save(job, visitor, place, form)
            if attempt.is_saved:
                return RedirectResponse(place.href(), 303)
            page: TagPage = await job.run(tags.list_, name=place.name, search=place.search, start=place.start)
        except HttpError as error:
            return self._pages.message(visitor, "Tags", "/sources", str(error), error.status)
        values = _values(page, place, form, attempt) | {"can_edit": job.caller.has(tags.set_.role)}
        is_refresh = "refresh" in request.query_params  # tags.js takes only the last values from it
        values["labels"] = labels = names.labels()
        title = f"Tags of {labels.get(page['source'], page['source'])}"
        return self._pages.show(
            "tags", visitor, title, "/sources", attempt.status, takes_result=not is_refresh, help_for=PATH, **values
        )

    async def download(self, request: Request, visitor: Visitor, _: Form) -> Response:
        place = _place(request)
        try:
            file = await self._pages.run(tags.export_workbook, request, visitor, name=place.name, search=place.search)
        except HttpError as error:
            return self._pages.message(visitor, "Tags", "/sources", str(error), error.status)
        return respond(Outcome(file, []))

    async def _save(self, job: Job, visitor: Visitor, place: Place, form: TagForm) -> Attempt:
        if lacking := form.incomplete_bulk():
            return Attempt(422, error=lacking, error_field=BULK_FIELD)
        arguments = form.arguments(place.name, place.search)
        if confirmed := form.posted.get(CONFIRMED):
            with contextlib.suppress(HttpError):  # it is no longer the change that was agreed to, so it is shown again
                return await self._apply(job, visitor, arguments, confirmed)
        try:
            await job.run(tags.set_, **arguments, **{DRY_RUN: True})
            if job.change is None:
                return Attempt(notice="Nothing was changed.")
            if job.change["effects"] and job.change["digest"] != confirmed:
                return Attempt(question=job.change)
            return await self._apply(job, visitor, arguments, job.change["digest"])
        except HttpError as error:
            faults = await job.peek(tags.check, **arguments)
            return Attempt(error.status, faults=faults or (), error="" if faults else str(error))

    async def _apply(self, job: Job, visitor: Visitor, arguments: Values, digest: str) -> Attempt:
        job.warnings.clear()
        saved: tags.ChangedTags = await job.run(tags.set_, **arguments, **{IF_DIGEST: digest})
        if job.change is not None:
            notes = [Note(text) for text in (*saved["notes"], *job.warnings)]
            self._state.results.keep(visitor.session, Result("The tags are saved.", job.change, notes))
        return Attempt(is_saved=True)


def _place(request: Request) -> Place:
    query = request.query_params
    start = query.get("start", "")
    return Place(
        query.get("name", ""),
        query.get("search", "").strip()[:FILTER_CHARS_MAX],
        int(start) if start.isascii() and start.isdigit() and len(start) < 7 else 0,
        "all" if query.get("columns") else "",
    )


def _values(page: TagPage, place: Place, form: TagForm, attempt: Attempt) -> dict[str, Any]:
    rows = [*page["rows"], *_moved_away(page, form)]
    keys = [row["tag"] for row in rows]
    marks = {attempt.error_field: attempt.error}
    for fault in reversed(attempt.faults):
        marks[form.field_of(fault, keys)] = fault["cause"] if fault["source"] == page["source"] else fault["text"]
    typed_columns = {column for cells in (*form.typed.values(), *form.new_rows) for column in cells}
    columns = [
        column
        for column in page["columns"]
        if place.columns or column in page["used_columns"] or column in typed_columns
    ]
    texts = [attempt.error] if attempt.error else [fault["text"] for fault in attempt.faults]
    return {
        "page": page,
        "place": place,
        "rows": rows,
        "columns": columns,
        "headings": {
            column: _HEADINGS.get(column, column.replace("_", " ").capitalize()) for column in page["columns"]
        },
        "shown": json.dumps([(row["tag"], {column: row["cells"][column] for column in columns}) for row in rows]),
        "file_headings": json.dumps(headings_for(page["columns"])),
        "form": form,
        "new_rows": [*form.new_rows, {}][:NEW_ROWS_MAX],
        "new_rows_max": NEW_ROWS_MAX,
        "page_rows": PAGE_ROWS,
        "marks": marks,
        "faults": texts[:_FAULTS_LISTED],
        "more_faults": len(texts) > _FAULTS_LISTED,
        "question": attempt.question,
        "notice": attempt.notice,
    }


def _moved_away(page: TagPage, form: TagForm) -> list[ListedTag]:
    """Keep the edited rows that somebody's change, or a device's new value, has pushed off the page."""
    listed = {row["tag"] for row in page["rows"]}
    return [
        {"tag": key, "cells": dict.fromkeys(page["columns"], "") | cells, "last": None}
        for key, cells in form.shown
        if key not in listed and (key in form.typed or key in form.ticked)
    ]
