"""Machines for the tests of views."""

from gateway.common.problems import catalogue
from gateway.web.views.machines import groups_of, machine_of

NOW = 1_769_857_200_000


def source(name, group="", state="sending", **more):
    silence = catalogue.SOURCE_SILENT.found(name, silence="5 min", since="2026-01-31T10:22:00Z").as_reason()
    return {
        "name": name,
        "label": "",
        "group": group,
        "kind": "expected",
        "state": state,
        "level": "attention" if state == "silent" else "ok",
        "reasons": [silence] if state == "silent" else [],
        "topics": [f"plant/{name}/#"],
        "clients": [],
        "rate": 1.0,
        "last_seen": NOW - 2_280_000 if state == "silent" else NOW,
        **dict.fromkeys(("login", "input", "declaration", "pause")),
        **more,
    }


def machines(*sources):
    return [machine_of(one, NOW) for one in sources]


def groups(*sources):
    return groups_of(machines(*sources))
