"""Serve the manual, and link each page of the web UI and each problem to its section.

The manual needs no login: it is the same on every gateway, and it says what to do about a lost password.
"""

from pathlib import Path
from typing import Final

from starlette.responses import PlainTextResponse
from starlette.routing import Mount
from starlette.staticfiles import StaticFiles

from gateway.common.problems.catalogue import PROBLEMS

PATH: Final = "/manual"
_HERE: Final = Path(__file__).parent
_SITES: Final = (_HERE / "site", _HERE.parents[1] / "build/manual")  # in a wheel, and in a checkout

# A path without an entry has the section of its parent: /inputs/browse has that of /inputs.
SECTIONS: Final = {
    "/": "index.html",
    "/sources": "connect/plc.html",
    "/destinations": "deliver/postgresql.html",
    "/report": "fix/resend.html",
    "/resend": "fix/resend.html",
}


def mount() -> Mount:
    for site in _SITES:
        if site.is_dir():
            return Mount(PATH, StaticFiles(directory=site, html=True))
    return Mount(PATH, PlainTextResponse("this checkout has no manual yet: run make manual, and restart\n", 404))


def for_page(path: str) -> str:
    """Return the address of the section about a page of the web UI."""
    while path not in SECTIONS:
        path = path.rpartition("/")[0] or "/"
    return f"{PATH}/{SECTIONS[path]}"


def for_problem(name: str) -> str:
    return f"{PATH}/reference/problems.html#{PROBLEMS[name].code}"
