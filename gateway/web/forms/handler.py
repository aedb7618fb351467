"""Show a form, check what was typed, and run its operation."""

import dataclasses
import json
from collections.abc import Mapping
from typing import Final, NamedTuple, final

from starlette.requests import Request
from starlette.responses import PlainTextResponse, RedirectResponse, Response

from gateway.common.util.times import utc_ms
from gateway.manage.draft import Change
from gateway.manage.operation import DRY_RUN, IF_DIGEST
from gateway.web.access import Visitor
from gateway.web.callers import HttpError, with_host
from gateway.web.changes_page import page_of
from gateway.web.forms import fields, wording
from gateway.web.forms.edits import WAS, Texts, began_with, digest
from gateway.web.forms.fields import SECRET, SEEN, SWITCH, Field, FieldError
from gateway.web.forms.form import SELECTION, Content, Form, Job, Note, Printed
from gateway.web.forms.paging import ROWS, Paging, turned
from gateway.web.forms.typed_passwords import TypedPasswords
from gateway.web.navigation import tab_of
from gateway.web.page_state import PageState
from gateway.web.pages import Page, PageHandlers
from gateway.web.render import Values
from gateway.web.results import Result
from gateway.web.views import names
from gateway.web.views.times import zone_at

CONFIRMED: Final = "confirmed"  # the button that answers a question; its value is the digest of the preview
OPENS: Final = "opens"  # a POST with this field only opens the form, for a selection that is too long for a link
_ASKED_AGAIN: Final = (
    "This is no longer the change that you agreed to: a value in it, such as a meter's last count, "
    "or an entry or a setting has changed meanwhile. Check it, and apply it again."
)


class Fault(NamedTuple):
    text: str
    field: str = ""


class View(NamedTuple):
    """A form's page. Without ``texts``, it has no fields."""

    content: Content
    texts: Texts | None = None
    was: Texts | None = None
    status: int = 200
    fault: Fault | None = None
    preview: Content | None = None
    done: str = ""
    changed: bool = False  # a reload must not send the form again
    question: Change | None = None  # it is made only once the visitor has agreed


@final
class FormPages:
    def __init__(self, state: PageState, pages: PageHandlers) -> None:
        self._state = state
        self._pages = pages
        self._passwords = TypedPasswords()

    def page(self, form: Form) -> Page:
        async def handle(request: Request, visitor: Visitor, posted: dict[str, str]) -> Response:
            caller = with_host(self._state.callers.of_visitor(request, visitor), request)
            posted = turned(posted)
            subject = {name: posted[name] for name in ("name", SELECTION) if name in posted}
            job = Job(self._state.runner, caller, subject | dict(request.query_params))
            is_sent = request.method == "POST" and OPENS not in posted
            view = await self._view(form, job, visitor.session, posted if is_sent else None)
            warnings = [Note(wording.shown(line, form.fields)) for line in dict.fromkeys(job.remarks + job.warnings)]
            change = job.change if view.changed else None
            needs_own_page = view.content.printed or view.content.tables or view.content.is_last
            if change is not None and job.confirmed is not None and not needs_own_page:
                result = Result(view.done, change, [*view.content.notes, *warnings], view.content.links)
                self._state.results.keep(visitor.session, result)
                return RedirectResponse(page_of(change) or (form.ends_on(job) if form.ends_on else form.back), 303)
            if view.changed and form.ends_on is not None and not warnings:
                return RedirectResponse(form.ends_on(job), 303)
            paging = Paging(form.path, job.query, posted.get(ROWS, job.query.get(ROWS, "")), job.step)
            here = form.path if form.path in dict(tab_of(form.path).within) else form.back
            template = "form" if view.texts is None else form.template
            return self._pages.show(
                template,
                visitor,
                form.title.format(name=_title_of(form, job)),
                here,
                view.status,
                takes_result=request.method == "GET",  # an earlier preview may be answered just after a save
                help_for=form.path,
                form=form,
                view=view,
                warnings=warnings,
                made=change and Result(view.done, change),
                sections=_sections(form, view.content),
                paging=paging,
                was=json.dumps(view.was),
                zone=zone_at(utc_ms()),
                action=form.path + (f"?{request.url.query}" if request.url.query else ""),
            )

        return handle

    async def _view(self, form: Form, job: Job, session: str, posted: Texts | None) -> View:
        """Answer a request. A password field of the page gets a placeholder for what was typed."""
        secrets = [field.name for field in form.fields if field.kind is SECRET]
        sent = {name: posted.get(name, "") for name in secrets} if posted else {}
        typed = {name: self._passwords.reveal(session, text) for name, text in sent.items()}
        plain = posted and {**posted, **{name: text or "" for name, text in typed.items()}}
        view = await _answer(form, job, plain, [name for name, text in typed.items() if text is None])
        if view.texts is None:
            for text in sent.values():
                self._passwords.forget(session, text)
            return view
        hidden = {name: self._passwords.hide(session, text) for name, text in sent.items() if typed[name]}
        return view._replace(texts={**view.texts, **hidden})

    def actions(self, forms: Mapping[str, Form]) -> Page:
        """Return a handler that passes a POST to the form that its field ``action`` names."""
        pages = {action: self.page(form) for action, form in forms.items()}

        async def handle(request: Request, visitor: Visitor, posted: dict[str, str]) -> Response:
            page = pages.get(posted.get("action", "add"))
            return await page(request, visitor, posted) if page else PlainTextResponse("no such action\n", 400)

        return handle


async def _answer(form: Form, job: Job, posted: Texts | None, unknown_passwords: list[str]) -> View:
    if not job.caller.has(form.operation.role):
        if posted is not None:
            job.refused(form.operation)
        fault = Fault(f"This needs a login with the {form.operation.role} role.")
        return View(Content(), status=403, fault=fault)
    try:
        job.start = await form.load(job)
    except HttpError as error:
        return View(Content(), status=error.status, fault=Fault(wording.shown(str(error), form.fields)))
    shown = {field.name: _first_text(form, field, job) for field in form.fields}
    was = began_with(posted or {}, shown)
    if posted is None or not form.button:
        return View(job.start, shown if form.button else None, was)
    texts = {field.name: _posted_text(field, posted, shown[field.name]) for field in form.fields}
    seen_fields = tuple(field for field in form.fields if field.kind is SEEN)
    seen = {field.name: texts[field.name] for field in seen_fields}
    texts |= {name: shown[name] for name in seen}  # a page that is shown again has the present figures
    edited = [field for field in form.fields if field.name not in seen and digest(texts[field.name]) != was[field.name]]
    overtaken: list[Field] = []
    if form.edits or form.destroys:  # the page may be older than somebody else's change
        texts = shown | {field.name: texts[field.name] for field in edited}
        was = began_with({}, shown) | {field.name: was[field.name] for field in edited}
        overtaken = [
            field for field in edited if digest(shown[field.name]) not in (was[field.name], digest(texts[field.name]))
        ]
    if form.edits:  # a page that is sent again has nothing left to change
        edited = [field for field in edited if texts[field.name] != shown[field.name]]
    view = View(job.start, texts, was)
    try:
        for name in unknown_passwords:
            raise FieldError(name, "type it again")
        job.seen = fields.read(seen_fields, seen)
        job.given = fields.read(tuple(field for field in form.fields if field.name not in seen), texts)
        job.changed = {field.name: job.given[field.name] for field in edited if field.is_saved}
        if form.preview is not None and "preview" in posted:
            job.step = posted["preview"]
            preview = await form.preview(job)
            return view._replace(preview=preview, texts=texts | preview.values)
        if WAS in posted or form.reviews:  # a program that posts the fields gets no other question
            job.confirmed = posted.get(CONFIRMED, "")
        return _conflict(view, overtaken[0], shown) if overtaken else await _submit(form, job, view, texts)
    except FieldError as error:
        return view._replace(status=422, fault=_fault(next(f for f in form.fields if f.name == error.name), str(error)))
    except HttpError as error:
        return view._replace(status=error.status, fault=_fault(*wording.blame(str(error), form.fields, texts)))


async def _submit(form: Form, job: Job, view: View, texts: Texts) -> View:
    for field in form.fields:
        if field.required and not texts[field.name]:
            raise FieldError(field.name, "this must be filled in")
    if form.edits and not job.changed:
        return View(Content(), done="Nothing was changed.")
    await form.check(job)
    arguments = form.arguments(job)
    if preview := await _consequential(form, job, arguments):
        if preview["digest"] != job.confirmed:
            if job.confirmed:
                job.remarks.append(_ASKED_AGAIN)
            return view._replace(question=preview)
        arguments = arguments | {IF_DIGEST: preview["digest"]}
    job.warnings.clear()  # those of loading were shown with the form
    result = await job.run(form.operation, **arguments)
    try:
        content = await form.result(job, result)
    except HttpError as error:  # the change was made, so the form must not be offered again
        content = Content([Note(wording.shown(str(error), form.fields), bad=True)])
    return View(content, done=form.done.format(name=_title_of(form, job)), changed=form.operation.audited)


async def _consequential(form: Form, job: Job, arguments: Values) -> Change | None:
    """Return the preview of a change that affects the data, if the visitor is to be asked about it."""
    if job.confirmed is None or not (form.operation.edits and form.asks) or form.destroys:
        return None
    await job.run(form.operation, **arguments, **{DRY_RUN: True})
    return job.change if job.change and (job.change["effects"] or form.reviews) else None


def _title_of(form: Form, job: Job) -> str:
    """Call a machine by its label. Its name follows, since the form's fields and its changes have that."""
    label = names.labels().get(job.name) if tab_of(form.back).path == "/sources" else None
    return f"{label} ({job.name})" if label and label != job.name else job.name


def _conflict(view: View, field: Field, shown: Texts) -> View:
    """Show the other person's text of a field that both have edited. The next attempt replaces it."""
    present = Printed(f"{field.label}, as saved now", f"{field.name}.txt", shown[field.name] or "(empty)")
    return view._replace(
        content=dataclasses.replace(view.content, printed=present),
        was={**(view.was or {}), field.name: digest(shown[field.name])},
        status=409,
        fault=_fault(field, "this was changed after you opened the page. Compare the two; saving again keeps yours."),
    )


def _first_text(form: Form, field: Field, job: Job) -> str:
    """Return the loaded value, or else for a new thing what the link has filled in, or else the preset."""
    if field.name in job.start.values:
        value = job.start.values[field.name]
        return "" if value is None else field.text(field.kind.show(value))
    from_link = not form.edits and field.kind not in (SECRET, SWITCH) and field.name in job.query
    return field.text(job.query[field.name]) if from_link else field.preset


def _posted_text(field: Field, posted: Texts, shown: str) -> str:
    unticked = field.kind is SWITCH and WAS in posted  # a browser leaves it out
    return field.text(posted.get(field.name, "" if unticked else shown))


def _fault(field: Field | None, text: str) -> Fault:
    return Fault(f"{field.label}: {text}", field.name) if field else Fault(text)


def _sections(form: Form, content: Content) -> dict[str, list[Field]]:
    found: dict[str, list[Field]] = {}
    for field in form.fields:
        if field.name not in content.without:
            found.setdefault(field.section, []).append(field)
    return found
