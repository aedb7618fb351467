"""The top-level pages, and the pages within each."""

from typing import Final, NamedTuple


class Tab(NamedTuple):
    path: str
    name: str
    within: tuple[tuple[str, str], ...] = ()  # the paths and names of its own navigation
    others: tuple[str, ...] = ()  # the first levels of the other paths that belong to it


OWN_PASSWORD: Final = "/password"  # the only form for a viewer
FOR_ADMINS: Final = ("/users",)
FOR_VIEWERS: Final = (  # a viewer may get these paths and no other
    "/",
    "/sources",
    "/source",
    "/traffic",
    "/sparkplug",
    "/node",
    "/values",
    "/trend",
    "/source/trends.json",
    "/machines.json",
    "/destinations",
    "/destination",
    "/backlog",
    "/flows",
    "/sessions",
    "/session",
    "/report",
    "/report.csv",
    "/live",
)
TABS: Final = (
    Tab("/", "Overview"),
    Tab(
        "/sources",
        "Sources",
        (("/sources", "All sources"), ("/traffic", "By traffic"), ("/sparkplug", "Sparkplug nodes")),
        ("/devices", "/inputs"),
    ),
    Tab("/values", "Live values", (("/values", "Values"), ("/trend", "Trend"), ("/topics", "Raw messages"))),
    Tab(
        "/destinations",
        "Destinations",
        (
            ("/destinations", "All destinations"),
            ("/backlog", "Queues"),
            ("/flows", "Outage check"),
            ("/sessions", "Sessions"),
        ),
        ("/outputs", "/collectors", "/uplinks", "/mappings", "/dead-letters"),
    ),
    Tab("/report", "Report", (), ("/resend",)),
    Tab(
        "/settings",
        "Settings",
        (("/settings", "Gateway"), ("/notifications", "Notifications"), ("/users", "Users"), ("/changes", "Changes")),
    ),
    Tab("/system", "System", (("/system", "Maintenance"), ("/diagnostics", "Diagnostics"), ("/log", "Log"))),
)


def tab_of(path: str) -> Tab:
    first = "/" + path.removeprefix("/").partition("/")[0]
    return next((tab for tab in TABS if first in (tab.path, *dict(tab.within), *tab.others)), TABS[0])
