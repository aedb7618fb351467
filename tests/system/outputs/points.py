"""Points of each kind, and the settings of an output, for tests that write to PostgreSQL without a gateway."""

import time

from gateway.common.settings.groups.output import Outputs
from tests.support.peers.databases import PASSWORD, USER

NOW, DAY = time.time_ns() // 10**9 * 10**9, 86_400 * 10**9
FIELDS = [
    'value=1.5,quality=192i,unit="°C"',
    'value=2.5,quality=64i,unit="K"',
    "quality=2156658688i",
    'value=9007199254740993,digits="9007199254740993",quality=192i',
    "value_bool=true,quality=192i",
    'value_string="a \\"b\\"\n%s",quality=192i',
    'payload="?",error="no JSON"',
]


def point(at=NOW, fields="value=1.5,quality=192i", name="speed"):
    return f",topic=line/ü,metric={name} {fields} {at}\n".encode()


EACH_KIND = [point(NOW + tie, fields) for tie, fields in enumerate(FIELDS)]


def row_of(server, **keys):
    given = {"name": "db", "type": "postgresql", "url": server.url(), "database": "plant", "topics": ["#"]}
    return Outputs().row(given | {"user": USER, "password": PASSWORD} | keys, "output")
