"""All forms, and the routes of the pages that manage the gateway or export its history."""

import dataclasses
from functools import partial
from typing import Final

from starlette.routing import Route

from gateway.web import changes_page
from gateway.web.forms import (
    accounts,
    changes,
    collectors,
    copies,
    dead_letters,
    gaps,
    inputs,
    mappings,
    naming,
    nodes,
    notifications,
    outputs,
    pauses,
    selections,
    settings,
    source_changes,
    sources,
    storage,
    uplinks,
)
from gateway.web.forms.handler import FormPages
from gateway.web.manage_pages import ManagePages
from gateway.web.page_state import PageState
from gateway.web.pages import Guard, PageHandlers
from gateway.web.tags_page import TAGS_BYTES_MAX, TagsPage

FORMS: Final = tuple(
    form
    for module in (
        accounts,
        inputs,
        sources,
        source_changes,
        pauses,
        selections,
        copies,
        nodes,
        outputs,
        collectors,
        uplinks,
        mappings,
        dead_letters,
        gaps,
        naming,
        notifications,
        storage,
        changes,
    )
    for form in module.FORMS
)
ACTIONS: Final = {  # pages that pass a POST to one of several forms; their removals keep the sessions
    "/users": {"add": accounts.USERS, "remove": dataclasses.replace(accounts.REMOVE_USER, fields=())},
    "/collectors": {"add": collectors.COLLECTORS, "remove": dataclasses.replace(collectors.REMOVE, fields=())},
    "/uplinks": uplinks.ACTIONS,
}


def form_routes(state: PageState) -> list[Route]:
    pages, guard = PageHandlers(state), Guard(state)
    forms = FormPages(state, pages)
    manage = ManagePages(state, pages)
    tags = TagsPage(state, pages)
    settings_page = guard.wrap(forms.page(settings.SETTINGS))
    return [
        Route("/sources/tags", guard.wrap(tags.show, bytes_max=TAGS_BYTES_MAX), methods=["GET", "POST"]),
        Route("/sources/tags.xlsx", guard.wrap(tags.download)),
        Route("/session/queue.csv", guard.wrap(manage.queue)),
        Route("/system", guard.wrap(manage.system), methods=["GET", "POST"]),
        Route("/topics", guard.wrap(manage.topics)),
        Route("/trend", guard.wrap(manage.trend)),
        Route("/ca.crt", guard.wrap(manage.ca)),
        Route("/setup", guard.wrap(manage.setup, open=True), methods=["GET", "POST"]),
        Route("/history.csv", guard.wrap(pages.history_file)),
        Route("/history.xlsx", guard.wrap(pages.history_file)),
        Route("/history.jsonl", guard.wrap(pages.history_file)),
        Route("/node/rebirth", guard.wrap(pages.rebirth), methods=["POST"]),
        Route("/settings", settings_page),
        *(Route(path, settings_page, methods=["POST"]) for path in ("/settings/review", "/settings/save")),
        Route("/changes", guard.wrap(partial(changes_page.show, state, pages))),
        *(
            Route(
                form.path,
                guard.wrap(forms.page(form), bytes_max=form.operation.upload_bytes_max),
                methods=["GET", "POST"],
            )
            for form in FORMS
        ),
        *(Route(form.path, guard.wrap(forms.page(form))) for form in (accounts.USERS, collectors.COLLECTORS)),
        *(Route(path, guard.wrap(forms.actions(actions)), methods=["POST"]) for path, actions in ACTIONS.items()),
    ]
