"""All forms, and their routes."""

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
from gateway.web.page_state import PageState
from gateway.web.pages import Guard, PageHandlers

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


def form_routes(state: PageState, pages: PageHandlers, guard: Guard) -> list[Route]:
    forms = FormPages(state, pages)
    settings_page = guard.wrap(forms.page(settings.SETTINGS))
    return [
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
