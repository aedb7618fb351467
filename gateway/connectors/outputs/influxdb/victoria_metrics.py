"""VictoriaMetrics takes the line protocol, but has only numbers, and silently stores a text as 0.

So a text becomes a label there, as is usual in Prometheus: ``state="RUN"`` is written as ``state=1`` with the tag
``text=RUN``.
"""

import re
from collections.abc import Mapping, Sequence
from typing import Final

from gateway.common.base.line_protocol import TAGS_PATTERN, TEXT_PATTERN, escaped
from gateway.connectors.outputs.database import RefusedValuesError

LABEL_BYTES_MAX: Final = 4096  # depending on its version, the server silently shortens or ignores a longer one
UNSAFE: Final = "VictoriaMetrics keeps new points in memory for some seconds"
_TOO_LONG: Final = f"VictoriaMetrics cannot store a text of over {LABEL_BYTES_MAX} bytes"
_FIELD: Final = re.compile(rf"((?:[^=\\]|\\.)++)=({TEXT_PATTERN}|[^,]++),?", re.DOTALL)
_LINE: Final = re.compile(rf'({TAGS_PATTERN}) ((?:[^" \n\\]++|\\.|{TEXT_PATTERN})++)([^\n]*+\n)', re.DOTALL)
_ESCAPE: Final = re.compile(r"\\(.)")


def is_sender_of(headers: Mapping[str, str]) -> bool:
    """It answers a write as InfluxDB 1.8.0 would, but adds a header of its own."""
    return headers.get("X-Influxdb-Version") == "1.8.0" and "X-Server-Hostname" in headers


def refuse_long_texts(points: Sequence[bytes]) -> None:
    """Raises RefusedValuesError."""
    if long := {at: _TOO_LONG for at, point in enumerate(points) if _has_long_text(point)}:
        raise RefusedValuesError(_TOO_LONG, named=long)


def _has_long_text(point: bytes) -> bool:
    line = _LINE.match(point.decode()) if b'"' in point else None
    texts = [] if line is None else [value for _name, value in _FIELD.findall(line[2]) if value.startswith('"')]
    return any(len(_label_of(text).encode()) > LABEL_BYTES_MAX for text in texts)


def with_labels(lines: bytes) -> bytes:
    return _LINE.sub(_divided, lines.decode()).encode() if b'"' in lines else lines


def _divided(line: re.Match[str]) -> str:
    """Return a line for the numbers of a point, and one for each of its texts."""
    series, fields, end = line.groups()
    numbers, texts = [], ""
    for name, value in _FIELD.findall(fields):
        if not value.startswith('"'):
            numbers.append(f"{name}={value}")
        elif label := _label_of(value):
            texts += f"{series},text={label} {name}=1{end}"
        else:  # an empty label is the same as none
            numbers.append(f"{name}=1")
    return (f"{series} {','.join(numbers)}{end}" if numbers else "") + texts


def _label_of(quoted_text: str) -> str:
    return escaped(_ESCAPE.sub(r"\1", quoted_text[1:-1]))
