"""Serve the manual, and link each page of the web UI and each problem to its section.

The manual needs no login: it is the same on every gateway, and it says what to do about a lost password.
"""

from pathlib import Path
from typing import Final

from starlette.responses import PlainTextResponse
from starlette.routing import Mount
from starlette.staticfiles import StaticFiles

lazy from gateway.common.problems.catalogue import PROBLEMS

PATH: Final = "/manual"
_HERE: Final = Path(__file__).parent
_SITES: Final = (_HERE / "site", _HERE.parents[1] / "build/manual")  # in a wheel, and in a checkout

# A path without an entry has the section of its parent: /inputs/browse has that of /inputs.
SECTIONS: Final = {
    "/": "every-day/health.html",
    "/login": "change/passwords.html#reset-a-forgotten-admin-password",
    "/sources": "index.html#connect-machines",
    "/sources/add": "go-live/alarms.html#get-an-alarm-when-a-machine-is-silent",
    "/sources/edit": "go-live/alarms.html#get-an-alarm-when-a-machine-is-silent",
    "/sources/remove": "go-live/alarms.html#get-an-alarm-when-a-machine-is-silent",
    "/sources/tags": "change/tags.html",
    "/sources/fix": "connect/check-values.html#correct-how-a-payload-is-read",
    "/sources/devices": "connect/check-values.html#one-device-or-several",
    "/sources/rename": "change/machines.html#rename-a-machine",
    "/sources/replace": "change/machines.html#replace-a-device-or-a-plc",
    "/sources/topics": "change/machines.html#change-the-topics-of-a-machine",
    "/sources/retire": "change/machines.html#remove-a-machine",
    "/sources/pause": "change/machines.html#pause-until-a-date",
    "/sources/resume": "change/machines.html#pause-until-a-date",
    "/sources/pause-selected": "change/machines.html#pause-until-a-date",
    "/sources/resume-selected": "change/machines.html#pause-until-a-date",
    "/sources/group": "every-day/health.html#find-a-machine",
    "/sources/expect": "change/machines.html#put-machines-into-a-group",
    "/sources/copy": "change/machines.html#copy-a-machine",
    "/sources/ignore": "change/machines.html#a-machine-whose-values-nobody-needs",
    "/sources/assign": "connect/mqtt-device.html#two-machines-on-one-topic",
    "/traffic": "every-day/health.html#look-at-one-machine-or-one-destination",
    "/devices": "connect/mqtt-device.html",
    "/devices/edit": "change/passwords.html#change-a-devices-password",
    "/devices/remove": "change/passwords.html#remove-a-login",
    "/inputs": "index.html#connect-machines",
    "/inputs/edit": "change/machines.html#change-how-a-plc-is-read",
    "/inputs/certificate": "connect/opc-ua.html#1-make-the-plc-trust-the-gateway",
    "/inputs/copy": "change/machines.html#copy-a-machine",
    "/inputs/remove": "change/machines.html#remove-a-machine",
    "/sparkplug": "connect/sparkplug-node.html",
    "/node": "connect/upgrade-qos.html",
    "/node/probe": "advanced/probe-device.html#probe-the-node",
    "/node/profile": "advanced/probe-device.html#choose-a-profile",
    "/values": "connect/check-values.html",
    "/topics": "every-day/mqtt-clients.html#watch-the-live-messages-on-a-topic",
    "/trend": "every-day/trend.html",
    "/destinations": "index.html#deliver-values",
    "/outputs": "change/destinations.html",
    "/outputs/add": "index.html#deliver-values",
    "/outputs/test": "fix/troubleshoot.html#the-database-cannot-store-values",
    "/outputs/sql": "deliver/postgresql.html#if-the-gateway-may-not-create-tables",
    "/outputs/pause": "fix/restore-database.html",
    "/outputs/resume": "fix/restore-database.html",
    "/collectors": "deliver/collector.html",
    "/collectors/remove": "change/destinations.html#remove-a-destination",
    "/uplinks": "deliver/another-broker.html",
    "/mappings": "advanced/map-to-sparkplug.html",
    "/dead-letters": "fix/resend.html#resend-refused-values",
    "/backlog": "what-happens.html#the-database-is-down",
    "/flows": "go-live/test-an-outage.html",
    "/sessions": "every-day/mqtt-clients.html#list-the-connected-clients",
    "/report": "every-day/report.html",
    "/report/acknowledge": "every-day/report.html#acknowledge-a-gap",
    "/resend": "fix/resend.html",
    "/settings": "reference/settings.html",
    "/settings/storage": "install/disk-size.html#change-the-disk-limit",
    "/name": "start/first-day.html",
    "/notifications": "go-live/alarms.html",
    "/users": "change/passwords.html",
    "/password": "change/passwords.html",
    "/changes": "change/undo.html",
    "/system": "go-live/backup.html",
    "/diagnostics": "fix/troubleshoot.html",
    "/log": "fix/troubleshoot.html",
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
