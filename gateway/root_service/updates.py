"""The root service's update commands. A caller can pass an open file or a URL, but never a path."""

from typing import Any

from gateway.appliance import update_sources
from gateway.appliance.privileged import PrivilegedError
from gateway.appliance.updater import Source, Updater
from gateway.root_service.call import Call


def check(call: Call) -> dict[str, Any]:
    return _updater(call).check(_source(call), call.progress)


def install(call: Call) -> dict[str, Any]:
    return _updater(call).install(_source(call), call.value("no_rollback", bool), call.progress)


def status(call: Call) -> dict[str, Any]:
    return _updater(call).status()


def rollback(call: Call) -> dict[str, Any]:
    return _updater(call).rollback()


def _updater(call: Call) -> Updater:
    call.system.require_appliance()
    return Updater(call.system.root, call.system.config)


def _source(call: Call) -> Source:
    if call.descriptor is not None:
        return call.descriptor
    url = call.value("url", str)
    if url and not update_sources.is_web(url):
        raise PrivilegedError(f"{url[:200]}: expected an uploaded bundle, an HTTP or HTTPS URL, or a USB stick")
    return url
