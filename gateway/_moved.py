"""Keep the module paths of earlier releases working, both for ``import`` and for ``python -m``.

Installed systemd units and containers start programs by these paths, and so does a broker that keeps running while its
package is upgraded. Our own units still use them, so that they also work after a downgrade.
"""

import importlib
import importlib.util
import sys
from collections.abc import Sequence
from importlib.machinery import ModuleSpec
from types import CodeType, ModuleType
from typing import Final

# The former path and the present one, below "gateway". A package's entry also covers its modules, and
# the longest entry wins.
MOVED: Final = {
    "appliance.bootfiles": "appliance.updates.bootfiles",
    "appliance.bundle": "appliance.updates.bundle",
    "appliance.facts": "common.installation.facts",
    "appliance.health": "appliance.updates.health",
    "appliance.network_check": "appliance.updates.network_check",
    "appliance.piboot": "appliance.updates.piboot",
    "appliance.privileged": "common.installation.privileged",
    "appliance.rauc": "appliance.updates.rauc",
    "appliance.settings_gate": "common.installation.settings_gate",
    "appliance.slots": "common.installation.slots",
    "appliance.systemd_boot": "appliance.updates.systemd_boot",
    "appliance.update_history": "appliance.updates.update_history",
    "appliance.update_sources": "appliance.updates.update_sources",
    "appliance.update_steps": "appliance.updates.update_steps",
    "appliance.updater": "appliance.updates.updater",
    "appliance.usb": "appliance.updates.usb",
    "auth": "common.auth",
    "broker.auth": "common.auth",
    "broker.core.engine_port": "broker.features.engine_port",
    "broker.core.history_port": "broker.features.history_port",
    "broker.core.host_port": "broker.features.host_port",
    "broker.core.import_port": "broker.features.import_port",
    "broker.core.inbound.ties": "broker.features.conversion.ties",
    "broker.core.kinds": "broker.features.kinds",
    "broker.core.live_stream_port": "broker.features.live_stream_port",
    "broker.core.model.engine_state": "broker.core.client.engine_state",
    "broker.core.model.exact_times": "broker.features.conversion.exact_times",
    "broker.core.model.metric_naming": "broker.features.conversion.metric_naming",
    "broker.core.model.uplink": "broker.features.uplink",
    "broker.core.outbound.clock_wait": "broker.features.conversion.clock_wait",
    "broker.core.outbound.decisions": "broker.features.conversion.decisions",
    "broker.core.outbound.plain_values": "broker.features.conversion.plain_values",
    "broker.core.outbound.point_limit": "broker.features.conversion.point_limit",
    "broker.core.outbound.sparkplug_births": "broker.features.conversion.sparkplug_births",
    "broker.core.outbound.sparkplug_values": "broker.features.conversion.sparkplug_values",
    "broker.core.outbound.stamping": "broker.features.conversion.stamping",
    "broker.core.resend_port": "broker.features.resend_port",
    "broker.core.source_port": "broker.features.source_port",
    "broker.core.sparkplug.continuity": "broker.features.conversion.continuity",
    "broker.core.sparkplug.mapped_port": "broker.features.mapped_port",
    "broker.core.sparkplug.port": "broker.features.bridge_port",
    "broker.core.sparkplug.undefined_metrics": "broker.features.conversion.undefined_metrics",
    "broker.core.status.outcome_port": "broker.features.outcome_port",
    "broker.core.stream_port": "broker.features.stream_port",
    "broker.core.uplink": "broker.features.uplink",
    "broker.imports.archive": "manage.imports.archive",
    "broker.imports.convert": "manage.imports.convert",
    "broker.imports.emqx": "manage.imports.emqx",
    "broker.imports.environment": "manage.imports.environment",
    "broker.imports.hocon": "manage.imports.hocon",
    "broker.imports.mosquitto": "manage.imports.mosquitto",
    "broker.imports.mosquitto_access": "manage.imports.mosquitto_access",
    "broker.imports.mosquitto_bridge": "manage.imports.mosquitto_bridge",
    "broker.imports.mosquitto_file": "manage.imports.mosquitto_file",
    "broker.imports.mosquitto_users": "manage.imports.mosquitto_users",
    "broker.imports.readings": "manage.imports.readings",
    "broker.imports.tbmq": "manage.imports.tbmq",
    "collect": "connectors.collect",
    "commission": "manage.commission",
    "commission.collector_config": "connectors.presets.collector_config",
    "commission.collector_presets": "connectors.presets.collector_presets",
    "commission.collector_time": "connectors.presets.collector_time",
    "common.settings.plc.importing": "manage.tag_import",
    "common.values": "values",
    "common.values.review": "manage.value_review.review",
    "common.values.review_dates": "manage.value_review.dates",
    "common.values.review_devices": "manage.value_review.devices",
    "common.values.review_fields": "manage.value_review.fields",
    "common.values.review_headings": "manage.value_review.headings",
    "common.values.review_layouts": "manage.value_review.layouts",
    "common.values.review_names": "manage.value_review.names",
    "common.values.review_qualities": "manage.value_review.qualities",
    "common.values.review_series": "manage.value_review.series",
    "common.values.review_texts": "manage.value_review.texts",
    "common.values.review_units": "manage.value_review.units",
    "common.values.transient": "manage.value_review.transient",
    "common.values.trial": "manage.value_review.trial",
    "container": "appliance.container",
    "core": "broker.core",
    "core.base": "common.base",
    "core.values": "values",
    "demo": "cli.demo",
    "doctor": "manage.doctor",
    "doctor.diagnostics": "broker.server.diagnostics",
    "doctor.settings_faults": "broker.server.settings_faults",
    "doctor.snapshot": "broker.server.snapshot",
    "doctor.start_check": "broker.server.start_check",
    "image": "appliance.image",
    "imports": "broker.imports",
    "inputs": "connectors.inputs",
    "manage.control": "broker.net.control_client",
    "net": "broker.net",
    "provisioning": "appliance.provisioning",
    "republish": "connectors.republish",
    "root_service": "appliance.root_service",
    "server": "broker.server",
    "services": "broker.services",
    "settings": "common.settings",
    "settings.modbus_tags": "common.settings.plc.modbus_tags",
    "settings.tag_table": "common.settings.plc.tag_table",
    "status": "common.status",
    "store": "broker.store",
    "system": "common.system",
    "util": "common.util",
    "web.login_lockout": "broker.net.login_lockout",
}


def present_name(name: str) -> str | None:
    """Return the present name of a module that has moved, or None for any other module."""
    top, *parts = name.split(".")
    if top != "gateway":
        return None
    for length in range(len(parts), 0, -1):
        if moved_to := MOVED.get(".".join(parts[:length])):
            later_name = ".".join([top, moved_to, *parts[length:]])
            return present_name(later_name) or later_name  # a module may have left its package since
    return None


class _Finder:
    def find_spec(self, name: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        present = present_name(name)
        spec = importlib.util.find_spec(present) if present else None
        if spec is None:
            return None
        is_package = spec.submodule_search_locations is not None
        alias = ModuleSpec(name, _Loader(spec), origin=spec.origin, is_package=is_package)  # type: ignore[arg-type]
        alias.has_location = spec.has_location
        return alias


class _Loader:
    """Gives the former path the moved module itself, so that both paths share their classes and state."""

    def __init__(self, present: ModuleSpec) -> None:
        self._present = present

    def create_module(self, spec: ModuleSpec) -> None:
        return None

    def exec_module(self, placeholder: ModuleType) -> None:
        sys.modules[placeholder.__name__] = importlib.import_module(self._present.name)

    def get_code(self, name: str) -> CodeType:
        """Return the code that ``python -m`` runs."""
        code: CodeType = self._present.loader.get_code(self._present.name)  # type: ignore[union-attr]
        return code


def install() -> None:
    # First, because the standard finder would load a module of a moved package a second time, under its former name.
    sys.meta_path.insert(0, _Finder())
