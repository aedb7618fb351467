"""Take the values of options that need no conversion as they are.

Typer converts every value with pydantic, also the defaults. Loading that took a quarter of the CPU time of ``status``.
Any value that could be wrong still goes to Typer, so its errors stay the same.
"""

import os
from collections.abc import Callable
from pathlib import Path
from typing import Any, final


def use_for(parameter: Any) -> None:
    """``get_runtime_param`` is an internal name of Typer. Without it, Typer converts all values itself."""
    if hasattr(parameter, "get_runtime_param") and "get_runtime_param" not in vars(parameter):
        converter = _Converter(parameter.get_runtime_param)
        parameter.get_runtime_param = lambda: converter


@final
class _Converter:
    def __init__(self, of_typer: Callable[[], Any]) -> None:
        self._of_typer = of_typer

    def coerce(self, value: Any, param: Any, ctx: Any) -> Any:
        kind, info = param.type_descriptor.annotation, param.type_descriptor.parameter_info
        if value is None:
            return () if param.multiple or param.nargs == -1 else None
        if info.parser is None:
            if kind is str and isinstance(value, str) and value.isprintable():
                return value
            if kind in (int, float) and type(value) in (int, float) and value == param.default:
                return kind(value)
            if kind is Path and isinstance(value, str) and _takes_any_file(info) and os.access(value, os.R_OK):
                return Path(value)
        return self._of_typer().coerce(value, param=param, ctx=ctx)


def _takes_any_file(info: Any) -> bool:
    return bool(info.file_okay and info.dir_okay and not (info.writable or info.resolve_path or info.path_type))
