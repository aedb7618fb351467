"""A Logix controller in the test's event loop, written from Rockwell's manual 1756-PM020.

Unlike cpppo, it lists its tags, has structures and packed arrays of BOOL, and limits the size of its replies.
"""

import asyncio
import struct
import zlib
from itertools import accumulate, pairwise
from typing import NamedTuple

ATOMICS = {
    "BOOL": (0xC1, "?"),
    "SINT": (0xC2, "b"),
    "INT": (0xC3, "h"),
    "DINT": (0xC4, "i"),
    "LINT": (0xC5, "q"),
    "UINT": (0xC7, "H"),
    "REAL": (0xCA, "f"),
    "LREAL": (0xCB, "d"),
    "WORD": (0xD2, "H"),
    "DWORD": (0xD3, "I"),
}
RUN, PROGRAM_MODE = 0x3060, 0x3070


class Value(NamedTuple):
    """``content`` is a number, a dict of members, or a list of elements in the order of their memory."""

    type: str
    content: object
    dimensions: tuple = ()
    is_accessible: bool = True


def array(type_name, elements, *dimensions):
    return Value(type_name, list(elements), dimensions or (len(elements),))


def bools(length, *set_bits):
    number = sum(1 << bit for bit in set_bits)
    return array("DWORD", [number >> at & 0xFFFFFFFF for at in range(0, length, 32)])


def text(characters, size=82):
    data = array("SINT", struct.unpack(f"{size}b", characters.encode().ljust(size, b"\0")))
    members = {"LEN": Value("DINT", len(characters.encode())), "DATA": data}
    return Value("STRING" if size == 82 else f"STRING{size}", members)


_TO_CONTROLLER, _TO_CLIENT = b"\x10\0\0\1", b"\x20\0\0\2"  # the ids of a connection


class RefusedError(Exception):
    pass


class Logix:
    """``tags`` has a Value for each name, and a dict of further tags for each "Program:NAME"."""

    def __init__(self, tags, name="1756-L83E/B", slot=0):
        self.tags, self.name, self.slot = tags, name, slot
        self.status, self.takes_large_connections, self.cuts_next_reply = RUN, True, False
        self.is_pulled = False  # out of its chassis, so that only the network module answers
        self.services, self.requests, self.connections = set(), 0, 0
        self.alter = lambda frame: frame  # gives the bytes that are sent for a reply
        self._templates, self._writers = {}, []

    async def __aenter__(self):
        self._server = await asyncio.start_server(self._serve, "127.0.0.1", 0)
        self.address = f"enip://127.0.0.1:{self._server.sockets[0].getsockname()[1]}"
        return self

    async def __aexit__(self, *error):
        self._server.close()
        for writer in self._writers:
            writer.close()
        await self._server.wait_closed()

    async def _serve(self, reader, writer):
        self._writers.append(writer)
        size = 0
        while True:
            try:
                header = await reader.readexactly(24)
                body = await reader.readexactly(struct.unpack_from("<H", header, 2)[0])
            except asyncio.IncompleteReadError, ConnectionError:
                break
            if header[0] == 0x66:
                break
            if header[0] == 0x6F:
                reply, size = self._unconnected(body[16:])
                body = body[:14] + struct.pack("<H", len(reply)) + reply
            elif header[0] == 0x70:
                assert len(body) - 20 <= size
                self.requests += 1
                reply = _reply(body[22], 0x01) if self.is_pulled else self._answer(body[22:], size - 2)
                assert len(reply) + 2 <= size
                body = body[:12] + _TO_CLIENT + body[16:]
                body = body[:18] + struct.pack("<H", 2 + len(reply)) + body[20:22] + reply
            frame = header[:2] + struct.pack("<HI", len(body), 1) + header[8:] + body
            if self.cuts_next_reply:
                self.cuts_next_reply = False
                writer.write(frame[:-3])
                break
            writer.write(self.alter(frame))
        writer.close()

    def _unconnected(self, request):
        """Return the reply, and the size of the connection that it opens."""
        service = request[0]
        if service == 0x4E:
            return _reply(service, 0), 0
        if service not in (0x54, 0x5B):
            return self._answer(request, 500), 0
        route = b"" if self.name.startswith("2080") else bytes([1, self.slot])
        path = route + b"\x20\x02\x24\x01"
        if not request.endswith(bytes([len(path) // 2]) + path) or (
            service == 0x5B and not self.takes_large_connections
        ):
            return _reply(service, 1), 0
        self.connections += 1
        return _reply(service, 0, _TO_CONTROLLER + _TO_CLIENT + bytes(18)), struct.unpack_from("<H", request, 32)[0] & (
            511 if service == 0x54 else -1
        )

    def _answer(self, request, room):
        service, end = request[0], 2 + 2 * request[1]
        path, data = _segments(request[2:end]), request[end:]
        self.services.add(service)
        try:
            if service == 0x01:
                identity = struct.pack("<HHHBBHIB", 1, 14, 166, 33, 11, self.status, 7, len(self.name))
                return _reply(service, 0, identity + self.name.encode())
            if service == 0x0A and not self.name.startswith("2080"):
                return self._multiple(data, room)
            if service == 0x55:
                return self._list(path, room)
            if ("class", 0x6C) in path:
                return self._template(service, path[1][1], data, room)
            if service in (0x4C, 0x52):
                return self._read(service, path, data, room)
            raise RefusedError(0x08)
        except RefusedError as refusal:
            status, *details = refusal.args
            return bytes([service | 0x80, 0, status, len(details)]) + struct.pack(f"<{len(details)}H", *details)

    def _multiple(self, data, room):
        (count,) = struct.unpack_from("<H", data)
        replies, room = [], room - 6 - 8 * count  # each has an offset, and at least a status
        for start, end in pairwise((*struct.unpack_from(f"<{count}H", data, 2), len(data))):
            replies.append(self._answer(data[start:end], room + 6))
            room -= len(replies[-1]) - 6
        offsets = accumulate(map(len, replies[:-1]), initial=2 + 2 * count)
        status = 0x1E if any(reply[2] for reply in replies) else 0
        return _reply(0x0A, status, struct.pack(f"<{count + 1}H", count, *offsets) + b"".join(replies))

    def _read(self, service, path, data, room):
        value, first = self._find(path)
        (count,) = struct.unpack_from("<H", data)
        elements = (value.content if value.dimensions else [value.content])[first : first + count]
        if len(elements) < count:
            raise RefusedError(0xFF, 0x2105)
        content = b"".join(_bytes_of(Value(value.type, element)) for element in elements)
        content = content[struct.unpack_from("<I", data, 2)[0] if service == 0x52 else 0 :]
        if value.type in ATOMICS or value.type == "SHORT_STRING":
            kind = bytes([ATOMICS.get(value.type, [0xDA])[0], 0])
        else:
            handle = 0x0FCE if value.type == "STRING" else zlib.crc32(value.type.encode()) & 0xFFFF
            kind = struct.pack("<HH", 0x02A0, handle)
        room -= 4 + len(kind)
        if room < 0:
            raise RefusedError(0x11)
        return _reply(service, 0x06 if len(content) > room else 0, kind + content[:room])

    def _find(self, path):
        """Return a value, and the number of the element at which the path points."""
        value, indexes = Value("", self.tags), []
        for kind, key in path:
            if kind == "index":
                indexes.append(key)
                continue
            members = value.content[_position(value, indexes)] if value.dimensions else value.content
            found = (
                [one for name, one in members.items() if name.lower() == key.lower()]
                if isinstance(members, dict)
                else []
            )
            if not found:
                raise RefusedError(0x04, 0)
            value, indexes = Value("", found[0]) if isinstance(found[0], dict) else found[0], []
            if not value.is_accessible:
                raise RefusedError(0x0F)
        return value, _position(value, indexes)

    def _type_bits(self, value):
        bits = len(value.dimensions) << 13
        if value.type in ATOMICS:
            return bits | ATOMICS[value.type][0]
        members = value.content[0] if value.dimensions else value.content
        first_id = 0xF00 if value.type in ("TIMER", "STRING") else 0x100
        return bits | 0x8000 | self._templates.setdefault(value.type, (first_id + len(self._templates), members))[0]

    def _list(self, path, room):
        scope = self._find(path[:-2])[0].content
        content, status = b"", 0
        for number, (name, value) in enumerate(scope.items(), 1):
            instance = 30_000 * number  # beyond 16 bits from the third on
            is_system = isinstance(value, dict)
            dimensions = (*(() if is_system else value.dimensions), 0, 0, 0)[:3]
            entry = struct.pack("<IH", instance, len(name)) + name.encode()
            entry += struct.pack("<H3I", 0x1068 if is_system else self._type_bits(value), *dimensions)
            if instance >= path[-1][1]:
                if 4 + len(content) + len(entry) > room:
                    status = 0x06
                    break
                content += entry
        return _reply(0x55, status, content)

    def _template(self, service, instance, data, room):
        name, members = next((name, members) for name, (id, members) in self._templates.items() if id == instance)
        definition = b""
        for at, member in enumerate(members.values()):
            info = at % 8 if member.type == "BOOL" else (*member.dimensions, 0)[0]
            definition += struct.pack("<HHI", info, self._type_bits(member), 4 * at)
        definition += "\0".join([f"{name};n", *members, ""]).encode()
        words = (len(definition) + 23 + 3) // 4
        if service == 0x03:
            known = {4: struct.pack("<I", words), 2: struct.pack("<H", len(members))}
            asked = struct.unpack(f"<{len(data) // 2}H", data)[1:]
            return _reply(service, 0, data[:2] + b"".join(struct.pack("<HH", one, 0) + known[one] for one in asked))
        offset, length = struct.unpack("<IH", data)
        content = definition.ljust(4 * words - 23, b"\0")[offset : offset + length]
        return _reply(service, 0x06 if len(content) > room - 4 else 0, content[: room - 4])


def _reply(service, status, data=b""):
    return bytes([service | 0x80, 0, status, 0]) + data


def _position(value, indexes):
    if indexes and len(indexes) != len(value.dimensions):
        raise RefusedError(0x05, 0)
    position = 0
    for index, length in zip(indexes, value.dimensions, strict=False):
        if index >= length:
            raise RefusedError(0x05, 0)
        position = position * length + index
    return position


def _bytes_of(value):
    if value.dimensions:
        return b"".join(_bytes_of(Value(value.type, element)) for element in value.content)
    if value.type == "SHORT_STRING":
        return bytes([len(value.content)]) + value.content.encode()
    if value.type in ATOMICS:
        return struct.pack("<" + ATOMICS[value.type][1], value.content)
    return b"".join(map(_bytes_of, value.content.values()))


def _segments(path):
    segments = []
    while path:
        if path[0] == 0x91:
            segments.append(("name", path[2 : 2 + path[1]].decode()))
            path = path[2 + path[1] + path[1] % 2 :]
        else:
            kind = {0x20: "class", 0x24: "instance", 0x28: "index"}[path[0] & 0xFC]
            start, end = ((1, 2), (2, 4), (2, 6))[path[0] & 3]
            segments.append((kind, int.from_bytes(path[start:end], "little")))
            path = path[end:]
    return segments
