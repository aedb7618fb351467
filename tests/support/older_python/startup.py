"""The ``sitecustomize`` of the copy for Python 3.14. It supplies lazy imports and ``frozendict``."""

import builtins
import json
from collections.abc import Iterator, Mapping
from importlib.machinery import SourceFileLoader
from pathlib import Path
from types import ModuleType
from typing import Any, Final

_LAZY_IMPORTS: Final = json.loads(Path(__file__).with_name("lazy_imports.json").read_bytes())
_execute: Final = SourceFileLoader.exec_module


class LazyNames(dict[str, Any]):
    """A module's built-in names. Python looks here for a global that is not bound yet, which then gets imported."""

    def __init__(self, module: ModuleType, imports: dict[str, str]) -> None:
        super().__init__({name: value for name, value in vars(builtins).items() if name not in imports})
        self._globals, self._imports = vars(module), imports

    def __missing__(self, name: str) -> Any:
        exec(self._imports[name], self._globals)
        return self._globals[name]

    def attribute(self, name: str) -> Any:
        if name not in self._imports:
            raise AttributeError(f"module {self._globals['__name__']!r} has no attribute {name!r}")
        return self[name]


def _execute_with_lazy_names(loader: SourceFileLoader, module: ModuleType) -> None:
    if imports := _LAZY_IMPORTS.get(module.__name__):
        names = LazyNames(module, imports)
        vars(module).update(__builtins__=names, __getattr__=names.attribute)
    _execute(loader, module)


class FrozenDict[K, V](Mapping[K, V]):
    def __init__(self, *items: Any, **more: V) -> None:
        self._items: dict[K, V] = dict(*items, **more)

    def __getitem__(self, key: K) -> V:
        return self._items[key]

    def __iter__(self) -> Iterator[K]:
        return iter(self._items)

    def __len__(self) -> int:
        return len(self._items)

    def __hash__(self) -> int:
        return hash(frozenset(self._items.items()))

    def __or__(self, other: Mapping[K, V]) -> FrozenDict[K, V]:
        return FrozenDict({**self, **other})

    def __ror__(self, other: dict[K, V]) -> dict[K, V]:
        return other | self._items


SourceFileLoader.exec_module = _execute_with_lazy_names
builtins.frozendict = FrozenDict
