"""Read and write flattened device trees, and find the drivers that a device depends on."""

import re
import struct
from collections.abc import Iterator, Mapping, Sequence
from typing import Final, final

MAGIC: Final = 0xD00DFEED
_BEGIN, _END, _PROPERTY, _NOP, _LAST = 1, 2, 3, 4, 9
_CELLS: Final = {  # property with references -> property of what is referred to: words behind each
    "clocks": "#clock-cells",
    "dmas": "#dma-cells",
    "mboxes": "#mbox-cells",
    "phys": "#phy-cells",
    "power-domains": "#power-domain-cells",
    "resets": "#reset-cells",
}


@final
class Node:
    """A device tree node. ``values`` has its properties as bytes."""

    def __init__(self, name: str, up: Node | None = None) -> None:
        self.name = name
        self.up = up
        self.values: dict[str, bytes] = {}
        self.below: list[Node] = []
        if up is not None:
            up.below.append(self)

    @property
    def compatible(self) -> list[str]:
        """The node's compatible strings, most specific first."""
        return [name for name in self.values.get("compatible", b"").decode().split("\0") if name]

    @property
    def is_used(self) -> bool:
        return self.values.get("status", b"okay\0").rstrip(b"\0") in (b"okay", b"ok")

    def all(self) -> Iterator[Node]:
        """Yield this node and its descendants."""
        yield self
        for node in self.below:
            yield from node.all()


def read(data: bytes) -> Node:
    """Return the root node. Raises ValueError if the data is not a complete device tree."""
    if len(data) < 40 or struct.unpack_from(">2I", data) != (MAGIC, len(data)):
        raise ValueError("no device tree, or not whole")
    at, texts = struct.unpack_from(">2I", data, 8)
    root = node = Node("")
    while True:
        (kind,) = struct.unpack_from(">I", data, at)
        at += 4
        if kind == _BEGIN:
            end = data.index(0, at)
            name = data[at:end].decode()
            node = Node(name, node) if name else root
            at = (end + 4) & ~3
        elif kind == _END:
            node = node.up or root
        elif kind == _PROPERTY:
            size, offset = struct.unpack_from(">2I", data, at)
            name = data[texts + offset : data.index(0, texts + offset)].decode()
            node.values[name] = data[at + 8 : at + 8 + size]
            at = (at + 8 + size + 3) & ~3
        elif kind == _LAST:
            return root
        elif kind != _NOP:
            raise ValueError(f"no device tree: a word {kind}")


def write(root: Node) -> bytes:
    """Serialize a device tree for ``read``."""
    names = bytearray()
    body = bytearray()
    _write(root, body, names)
    body += struct.pack(">I", _LAST)
    start = 40 + 16  # after an empty list of reserved memory
    size = start + len(body) + len(names)
    head = struct.pack(">10I", MAGIC, size, start, start + len(body), 40, 17, 16, 0, len(names), len(body))
    return head + bytes(16) + bytes(body) + bytes(names)


def _write(node: Node, body: bytearray, names: bytearray) -> None:
    name = node.name.encode() + b"\0"
    body += struct.pack(">I", _BEGIN) + name + bytes(-len(name) % 4)
    for key, value in node.values.items():
        body += struct.pack(">3I", _PROPERTY, len(value), len(names)) + value + bytes(-len(value) % 4)
        names += key.encode() + b"\0"
    for below in node.below:
        _write(below, body, names)
    body += struct.pack(">I", _END)


def waits_for(root: Node, device: Node) -> list[Node]:
    """Return the nodes that need a driver first: those that the device refers to, and their parents."""
    by_handle = {node.values["phandle"]: node for node in root.all() if "phandle" in node.values}
    found: list[Node] = []
    todo = [device]
    while todo:
        node = todo.pop()
        if node in found or node is root:
            continue
        found.append(node)
        todo += _referred(node, by_handle)
        if node.up is not None:
            todo.append(node.up)
    return [node for node in found if node.compatible]


def _referred(node: Node, by_handle: Mapping[bytes, Node]) -> Iterator[Node]:
    for key, value in node.values.items():
        words = [value[at : at + 4] for at in range(0, len(value), 4)]
        if re.fullmatch(r".*-supply|mmc-pwrseq|msi-parent|interrupt-parent|pinctrl-\d+", key):
            yield from (by_handle[word] for word in words if word in by_handle)
            continue
        is_pin = key.endswith(("gpio", "gpios"))
        if not is_pin and key not in _CELLS:
            continue
        at = 0
        while at < len(words) and words[at] in by_handle:
            other = by_handle[words[at]]
            yield other
            (cells,) = struct.unpack(">I", other.values.get("#gpio-cells" if is_pin else _CELLS[key], bytes(4)))
            at += 1 + cells


def drivers(compatible: Sequence[str], aliases: str) -> set[str]:
    """Return the modules that ``modules.alias`` lists for a device. Built-in drivers are not listed."""
    found = set()
    for line in aliases.splitlines():
        match = re.fullmatch(r"alias of:N\*T\*C(\S+?)(?:C\*)? (\S+)", line)
        if match is not None and match[1] in compatible:
            found.add(match[2])
        match = re.fullmatch(r"alias pci:v0000(\w{4})d0000(\w{4})\S* (\S+)", line)
        if match is not None and f"pci{int(match[1], 16):x},{int(match[2], 16):x}" in compatible:
            found.add(match[3])
    return found
