"""Keep the import paths and names of earlier releases working. New code does not use them."""

import importlib
import sys
from collections.abc import Sequence
from importlib.machinery import ModuleSpec
from types import ModuleType
from typing import Final, final

# The released module: where it is now, and its renamed names.
MOVED: Final[dict[str, tuple[str, dict[str, str]]]] = {
    "announcer": ("_replay.outbound_session", {"Announcer": "OutboundSession"}),
    "arrays": ("_codec.arrays", {}),
    "birth": ("_metrics.birth", {}),
    "cache": ("_cache.last_values", {}),
    "compression": ("_codec.compression", {}),
    "decoded": ("_metrics.named_values", {}),
    "epochs": ("_republish.birth_history", {"Epochs": "BirthHistory"}),
    "intake": ("_cache.interpreter", {"Taken": "Interpreted"}),
    "latest": ("_republish.device_values", {"Latest": "DeviceValues"}),
    "mapping": ("_republish.device_names", {}),
    "merging": ("_metrics.merge", {}),
    "node_replay": ("_replay.node_replay", {}),
    "origin": ("_republish.sources", {"Told": "Output", "Kept": "StoredBirth", "Entry": "QueuedPart"}),
    "outflow": ("_republish.destination", {"Outflow": "Destination", "sayable": "encodable"}),
    "plain": ("_codec.json_values", {}),
    "presenter": ("_replay.birth_selection", {"Presenter": "BirthSelector"}),
    "reading": ("_codec.decoder", {}),
    "record": ("_cache.stored_message", {}),
    "remarks": ("_codec.anomalies", {}),
    "replay": ("_replay.stream_replay", {}),
    "source": ("_metrics.metric_table", {}),
    "view": ("_host.node_view", {}),
    "window": ("_replay.window", {}),
    "writing": ("_codec.encoder", {}),
}


@final
class _Importer:
    """Resolves an import path of an earlier release to the moved module itself, so that both paths share their classes
    and state.
    """

    def find_spec(self, name: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        package, _, module = name.partition(".")
        return ModuleSpec(name, self) if package == "sparkplug" and module in MOVED else None  # type: ignore[arg-type]

    def create_module(self, spec: ModuleSpec) -> None:
        return None

    def exec_module(self, placeholder: ModuleType) -> None:
        path, names = MOVED[placeholder.__name__.partition(".")[2]]
        module = importlib.import_module(f"sparkplug.{path}")
        for old, new in names.items():
            setattr(module, old, getattr(module, new))
        sys.modules[placeholder.__name__] = module


def _attribute(name: str) -> ModuleType:
    """Resolve ``sparkplug.NAME`` in a program that relied on another module to import it."""
    if name not in MOVED:
        raise AttributeError(f"module 'sparkplug' has no attribute {name!r}")
    return importlib.import_module(f"sparkplug.{name}")


def install() -> None:
    sys.meta_path.append(_Importer())
    vars(sys.modules["sparkplug"])["__getattr__"] = _attribute  # assigned here, so that type checkers stay strict
