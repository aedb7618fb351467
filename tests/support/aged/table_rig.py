"""A virtual gateway with databases in memory, whose rows replace each other as real ones do."""

import contextlib
import csv
import io
import json
import re
import time

from gateway.common.auth.tokens import ADMIN
from gateway.common.settings.table import SettingsOrigins
from gateway.manage.gateway import Caller, Gateway
from gateway.manage.operations import trend, values
from tests.support.aged import life
from tests.support.aged.virtual_gateway import VirtualGateway
from tests.support.aged.virtual_outputs import virtual_outputs
from tests.support.peers.memory_output import Database

_POINT = re.compile(r",topic=([^,]+),metric=([^, ]+)\S* (\S+) (\d+)")
SERIES_END_S = 150  # after which the series of a device that has left are ended, also after a restart


class Table(Database):
    """``stored`` has the fields of each row, by its series, its name and its time in ns."""

    def __init__(self):
        super().__init__()
        self.stored, self.refuses = {}, ("bad",)

    def write(self, points, receipt=None, is_resent=False):
        super().write(points, receipt, is_resent)
        for point in points:
            series, name, fields, time_ns = _POINT.match(point.decode()).groups()
            self.stored[series, name, int(time_ns)] = dict(field.split("=") for field in fields.split(","))

    def lose_all(self):
        self.restore(({}, {}, {}))
        self.stored = {}

    def values(self, name=""):
        """Return the series, name and value of each row, oldest first. A bad row without a value has None."""
        rows = sorted(self.stored.items(), key=lambda row: (row[0][2], row[0][:2]))
        return [(*key[:2], _value_of(fields)) for key, fields in rows if name in ("", key[1])]


def _value_of(fields):
    text = fields.get("value") or fields.get("value_string") or fields.get("value_bool")
    return None if text is None else json.loads(text)


class Plant(contextlib.ExitStack):
    """Each of the ``databases`` is an output that takes plant/# and Sparkplug."""

    def __init__(self, folder, *databases, more=""):
        super().__init__()
        self.folder, self.tables = folder, {name: Table() for name in databases}
        keys = 'type = "influxdb"\nurl = "http://127.0.0.1"\ntopics = ["plant/#", "spBv1.0/plant/#"]'
        outputs = [f'[[output]]\nname = "{name}"\ndatabase = "{name}"\n{keys}\n' for name in databases]
        life.write_settings(folder, "".join(outputs) + more)
        self._running = contextlib.ExitStack()
        self.gateway = self._device = None

    def __enter__(self):
        self.enter_context(virtual_outputs(lambda row, _: [self.tables[row.name]]))
        self.enter_context(self._running)
        self.start()
        return self

    def start(self, utc_ms=None):
        self.gateway = self._running.enter_context(VirtualGateway(self.folder, utc_ms))

    def restart(self, meanwhile=lambda: None):
        utc_ms = self.gateway.machine.utc_ms + 5000
        self._running.close()
        self._device = None
        meanwhile()
        self.start(utc_ms)

    def run(self, line, code=0):
        self._device = None  # a reload disconnects it, since it has no login
        done = self.gateway.run(line, code)
        time.sleep(6)
        return done

    def call(self, operation, *arguments, **options):
        result = operation.function(
            Gateway(SettingsOrigins(self.gateway.config), Caller("test", ADMIN), print), *arguments, **options
        )
        time.sleep(6)
        return result

    def send(self, topic, payload, retain=False):
        data = payload if isinstance(payload, bytes) else json.dumps(payload).encode()
        if self._device is None:
            self._device = self.gateway.wire("device")
        self._device.publish_done(topic, data, retain=retain)
        time.sleep(6)

    def repair(self, name):
        """Return the rows before the database has lost them all, and after its repair."""
        table = self.tables[name]
        time.sleep(SERIES_END_S)
        before = table.stored
        assert before
        table.lose_all()
        time.sleep(40)
        return before, table.stored

    def live(self):
        """Return the quality and the value that a new watch shows for each source and name."""
        id = self.call(values.watch)["id"]
        found = self.call(values.read, id, 0.1)["values"]
        self.call(values.unwatch, id)
        return {(row["source"], row["name"]): (row["quality"], row["value"]) for row in found}

    def exported(self):
        text = self.run("history export --since 1d --topic plant/# --format csv").out
        return [(row["topic"], row["metric"], row["value"]) for row in csv.DictReader(io.StringIO(text))]

    def trend(self, source, tag, series=""):
        *_, last = self.call(trend.points, source, "1d", tag=tag, series=series).chunks
        return json.loads(last)
