"""An output's connection to a database, without a gateway."""

import contextlib
import time

from gateway.common.settings.groups.output import Outputs
from gateway.connectors.outputs.database_types import open_connections
from tests.support.peers.databases import PASSWORD, USER


def client_of(server, **keys):
    row = {"name": "history", "type": server.type, "url": server.url(), "topics": ["#"], "database": "plant"}
    login = {} if "token" in keys else {"user": USER, "password": PASSWORD}
    parsed = Outputs().row(row | login | keys, "output")
    return contextlib.closing(open_connections(parsed, "north")[0])


def point(field="value=1", age_s=0):
    return f",topic=plant/a,metric=speed {field},quality=192i {(time.time_ns() // 10**9 - age_s) * 10**9}\n".encode()
