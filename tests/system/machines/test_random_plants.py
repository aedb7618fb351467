"""Random changes to random plants, through the commands. PostgreSQL must get exactly the rows of ``plant_model``.

Time is virtual, so PLCs are in ``test_random_meters``. FOREBAY_PLANT_SEEDS=100 runs more seeds.
"""

import contextlib
import dataclasses
import json
import os
import random
import shlex
import shutil
import time
from collections import Counter

import pytest

from gateway.common.auth.passwords import Passwords
from gateway.common.auth.policy import Access
from tests.support.aged.virtual_gateway import VirtualGateway
from tests.support.aged.virtual_outputs import virtual_outputs
from tests.support.peers.databases import PASSWORD, USER
from tests.support.sparkplug import spb_bytes as spb
from tests.system.machines.plant_model import LAYOUTS, SENSOR, Device, Machine, Model, Row, Tag

SEEDS = int(os.environ.get("FOREBAY_PLANT_SEEDS", "4"))
CHANGES = 7
NAMES = [f"m{number}" for number in range(6 + 2 * CHANGES)]
SHARED = "tasmota"  # a login
LOGINS = [*NAMES, *(f"new{number}" for number in range(CHANGES)), SHARED]
ROUND_S = 9  # in which the gateway sees that clients or machines run side by side


class Plant(contextlib.ExitStack):
    """The owner, the devices and the gateway. Each step tells the model what it should mean."""

    def __init__(self, folder, database, seed):
        super().__init__()
        self.folder, self.database, self.random, self.model = folder, database, random.Random(seed), Model()
        self.spares, self.steps, self.has_lost_history, self._number = [], [], False, 0
        self.result = {}  # of the last change
        self._new_logins = iter(LOGINS[len(NAMES) :])
        self._running = self.enter_context(contextlib.ExitStack())
        (folder / "data").mkdir(0o700)
        (folder / "forebay.toml").write_text(f"""\
data_dir = "{folder}/data"
[[output]]
name = "db"
type = "postgresql"
url = "{database.url()}"
database = "plant"
user = "{USER}"
password = "{PASSWORD}"
topics = ["#"]
[[source]]
name = "sensors"
topic = "hall/sensors/#"
silence = "never"
""")
        access, passwords = Access(folder / "data/access.toml"), Passwords(folder / "data/passwd")
        passwords.add(NAMES[0], b"password")
        line = (folder / "data/passwd").read_text().splitlines()[-1]
        (folder / "data/passwd").write_text("".join(f"{name}:{line.partition(':')[2]}\n" for name in LOGINS))
        with access.change():
            for name in LOGINS:
                access.set_role(name, "device")

    def start(self, utc_ms=None):
        self._running.enter_context(virtual_outputs())
        self.gateway = self._running.enter_context(VirtualGateway(self.folder, utc_ms))

    def next_number(self):
        self._number += 1
        return self._number

    def run(self, line, code=0):
        self.steps.append(line)
        done = self.gateway.run(f"{line} --json", None)
        assert done.code == code and "Traceback" not in done.err, "\n".join([*self.steps, done.err])
        time.sleep(1)
        return json.loads(done.out) if code == 0 else done.err

    def send(self, *machines):
        for machine in machines:
            device = machine.device
            wire = self.gateway.wire(device.client_id, user=machine.login or machine.name)
            for pattern, fields in machine.topics().items():
                values = {field: machine.base + self.next_number() for field in fields}
                if device.layout.is_node:
                    self._live_once(wire, device.topic(pattern), values)
                else:
                    wire.publish_done(device.topic(pattern), json.dumps(values).encode())
                for field, sent in values.items():
                    self.model.receive(machine, (pattern, field), sent)
            wire.disconnect()
        time.sleep(1)

    def _live_once(self, wire, node, values):
        """The node dies at once, so no change gives its series a first row."""
        group, name = node.split("/")
        now, session = self.gateway.machine.utc_ms, self.next_number() % 256
        birth = spb.nbirth(session, 0, now, *(spb.metric(field, value) for field, value in values.items()))
        wire.publish(f"spBv1.0/{group}/NBIRTH/{name}", birth)
        time.sleep(0.2)
        wire.publish_done(f"spBv1.0/{group}/NDEATH/{name}", spb.ndeath(session, now))

    def run_all(self):
        time.sleep(ROUND_S)
        self.send(*self.model.machines)

    @contextlib.contextmanager
    def changing(self, *machines):
        """The block changes the model, and appends its command. The preview must have the rows that then differ."""
        lines, before = [], self.model.last_rows(machines)
        yield lines
        after = self.model.last_rows(machines)
        self.model.follow({key: row for key, row in before.items() if not is_of_node(row or after[key])}, after)
        self.result = self.run(*lines)
        change = self.result.get("change", {})
        expected = Counter((before[key], after[key]) for key in before if before[key] != after[key])
        assert previewed(change) == expected, "\n".join(self.steps)
        assert change.get("effects") or not expected

    # The steps

    def join(self, layout=None, is_shared=False):
        """A machine on the shared login is called by its client id."""
        layouts = [machine.device.layout for machine in self.model.machines] if layout is None else [layout]
        device = Device(self.random.choice(layouts), self.next_number())
        name, login = (device.client_id, SHARED) if is_shared else (NAMES[len(self.model.machines)], "")
        self.model.machines.append(Machine(name, device, device, login=login))
        self.steps.append(f"# {name} joins: {device.layout.name} {device.number}")
        self.send(self.model.machines[-1])

    def _new_tag(self, tag):
        """Return the changed tag, and the cells for it."""
        if not tag.is_stored:
            return tag._replace(is_stored=True), "store=yes"
        name, scale = (
            f"N{self.next_number()}",
            self.random.choice([own for own in ("0.1", "2", "0.01") if own != tag.scale]),
        )
        return self.random.choice(
            [
                (tag._replace(name=name), f"name={name}"),
                (tag._replace(scale=scale), f"scale={scale}"),
                (tag._replace(name=name, scale=scale, unit="bar"), f"name={name},scale={scale},unit=bar"),
                (tag._replace(is_stored=False), "store=no"),
            ]
        )

    def tag(self, machine=None):
        machine = machine or self.random.choice(self.model.machines)
        key = self.random.choice(machine.device.fields())
        tags, is_on_several = (
            dict(self.model.tags_of(machine)),
            [field for _, field in machine.device.fields()].count(key[1]) > 1,
        )
        tag, cells = self._new_tag(tags.get(key) or tags.get(key[1]) or Tag(key[1]))
        row = f"{key[1]} on {machine.prefix}{machine.series.topic(key[0])}" if is_on_several else key[1]
        with self.changing(*self.model.machines) as command:
            machine.tags = tags | {key if is_on_several else key[1]: tag}
            command.append(f"source tags {machine.name} --set {shlex.quote(f'{row},{cells}')}")

    def tag_all_sensors(self):
        field = self.random.choice(["temp", "hum"])
        if not any(one.device.layout is SENSOR and one.tags is None for one in self.model.machines):
            return
        tag, cells = self._new_tag(self.model.shared.get(field) or Tag(field))
        with self.changing(*self.model.machines) as command:
            self.model.shared[field] = tag
            command.append(f"source tags sensors --set {field},{cells}")

    def _typed(self, device):
        option = "--node" if device.layout.is_node else "--topic"
        return f"{option} {shlex.quote(device.topic(self.random.choice(device.layout.typed)))}"

    def _mistype(self, machine):
        """A neighbour's topic is refused. One that nobody has is harmless."""
        others = [
            one
            for one in self.model.machines
            if one is not machine and one.device.layout is machine.device.layout and one.login != SHARED
        ]
        if others and self.random.random() < 0.6:
            other = self.random.choice(others)
            assert other.name in self.run(f"source replace {machine.name} {self._typed(other.device)}", 2)
        else:
            nobody = Device(machine.device.layout, self.next_number())
            self.run(f"source replace {machine.name} {self._typed(nobody)}")
            machine.tags = dict(self.model.tags_of(machine))

    def replace(self):
        machine = self.random.choice(self.model.machines)
        self.run_all()
        former, new = machine.device, Device(machine.device.layout, self.next_number())
        if self.random.random() < 0.4:
            self._mistype(machine)
        login = next(self._new_logins) if machine.login != SHARED and self.random.random() < 0.4 else ""
        (self._replace_before_swap if self.random.random() < 0.5 else self._replace_after_swap)(machine, new, login)
        self.spares.append(former)

    def _replace_before_swap(self, machine, new, login):
        added = f" --added {login}" if login else ""
        change = self.run(f"source replace {machine.name} {self._typed(new)}{added}")["change"]
        machine.tags = dict(self.model.tags_of(machine))
        shown = {row["after"] and row_of(row["after"]) for own in change["rows"] for row in own["rows"]}
        unshifted = dataclasses.replace(machine, offsets={})
        assert shown >= set(self.model.last_rows([unshifted]).values()), "\n".join(self.steps)
        self.send(machine)  # the old device
        counter = self._counter_of(machine)
        count = counter and machine.last[counter] + machine.offsets.get(counter, 0)
        machine.device, machine.last, machine.offsets, machine.login = new, {}, {}, login or machine.login
        self.send(machine)
        if counter and self.random.random() < 0.5:
            with self.changing(machine) as command:
                first = machine.last[counter]
                machine.offsets[counter] = count - (first if first > count / 100 else 0)
                command.append(f"source replace {machine.name} --counter {self.model.row(machine, counter, 0).name}")

    def _counter_of(self, machine):
        """Return the key of a machine's counter, if it has one that is stored."""
        return next((key for key in machine.last if key[1] == "total" and self.model.row(machine, key, 0)), None)

    def _replace_after_swap(self, machine, new, login):
        """With a new login, the new device was added as a machine of its own."""
        stranger = Machine(machine.name, new, new, login=login or machine.login, later=machine.later)
        self.send(stranger)
        with self.changing(stranger) as command:
            machine.tags = dict(self.model.tags_of(machine))
            machine.device, machine.last, machine.offsets, machine.login = new, stranger.last, {}, stranger.login
            machine.base = stranger.base
            vars(stranger).update(vars(machine))
            command.append(f"source replace {machine.name} {self._typed(new)}")

    def swap_on_same_topics(self):
        """The new meter begins at zero. It has the old login, or a new one that the owner has named beforehand."""
        if not (meters := [machine for machine in self.model.machines if self._counter_of(machine)]):
            return
        machine = self.random.choice(meters)
        counter, login = self._counter_of(machine), machine.login
        if login != SHARED and self.random.random() < 0.4:
            self.run(f"source replace {machine.name} --added {(login := next(self._new_logins))}")
        machine.base += 5000
        self.send(machine)
        time.sleep(2)
        count, machine.base, machine.login = machine.last[counter], -self._number, login
        self.send(machine)
        too_low = self.model.row(machine, counter, machine.last[counter])
        with self.changing(machine) as command:
            machine.offsets[counter] = machine.offsets.get(counter, 0) + count
            machine.tags = dict(self.model.tags_of(machine))
            command.append(f"source replace {machine.name} --counter {too_low.name}")
        [resend] = self.result["resends"]
        self.steps.append(resend)
        self.gateway.run(resend.removeprefix("forebay "), None)
        self.model.rows[too_low] -= 1
        self.model.rows[self.model.row(machine, counter, machine.last[counter])] += 1

    def begin_topic(self):
        choices = [(one, own) for one in self.model.machines for own in one.device.layout.later if own not in one.later]
        if choices:
            machine, pattern = self.random.choice(choices)
            machine.later += (pattern,)
            self.steps.append(f"# {machine.name} begins {machine.device.topic(pattern)}")

    def copy(self):
        """The copy's device is new, or was replaced on another machine."""
        original, name = self.random.choice(self.model.machines), NAMES[len(self.model.machines)]
        layout = original.device.layout
        spare = next((one for one in self.spares if one.layout is layout and not layout.is_node), None)
        device = spare or Device(layout, self.next_number())
        copy = Machine(name, device, device, tags=original.tags and dict(original.tags))
        if original.tags == {}:
            copy.tags = {}
        if spare is not None:
            self.spares.remove(spare)
            if any(one.series == spare and not one.prefix for one in self.model.machines):
                copy.prefix, copy.tags = f"{name}/", dict(self.model.tags_of(original))
        self.run(f"source copy {original.name} {name} {self._typed(device)}")
        self.model.machines.append(copy)
        self.send(copy)

    def kill(self):
        """The next start finds the files as they were while the gateway ran."""
        self.steps.append("kill")
        if self.random.random() < 0.5:
            self.gateway.ask("history_flush")
        else:
            self.has_lost_history = True
        time.sleep(2)
        data, left = self.folder / "data", self.folder / "left"
        shutil.copytree(data, left, ignore=shutil.ignore_patterns("*.sock"))
        utc_ms = self.gateway.machine.utc_ms + 5000
        self._running.close()
        shutil.rmtree(data)
        left.rename(data)
        self.start(utc_ms)

    def stored(self):
        time.sleep(3)
        return Counter(self.database.rows())


def is_of_node(row):
    return row is not None and row.source.startswith("cell/")


def row_of(shown):
    return Row(shown["series"], shown["name"], float(shown["value"]), shown["unit"])


def previewed(change):
    rows = (row for own in change.get("rows", ()) if not own["is_former"] for row in own["rows"] if row["is_changed"])
    return Counter(tuple(row[side] and row_of(row[side]) for side in ("before", "after")) for row in rows)


def without_times(stored):
    """A node's rows have its decoded topics, such as uns/cell/robot1/_/speed. Each death ends them."""
    rows = Counter()
    for row in stored.elements():
        source = "/".join(row.source.split("/")[1:3]) if row.source.startswith("uns/") else row.source
        rows[Row(source, row.name, row.value if row.value is None else float(row.value), row.unit or "")] += 1
    return Counter({row: count for row, count in rows.items() if not (is_of_node(row) and row.value is None)})


@pytest.mark.parametrize("seed", range(SEEDS))
def test_database_has_exactly_the_rows_that_the_owner_has_asked_for(tmp_path, postgresql, seed):
    with Plant(tmp_path, postgresql, seed) as plant:
        plant.start()
        for layout in (*plant.random.sample(LAYOUTS[:-1], 2), SENSOR, SENSOR):
            plant.join(layout)
        shared = plant.random.choice([layout for layout in LAYOUTS[:-1] if not layout.is_node])
        for _ in range(2):
            plant.join(shared, is_shared=True)
        plant.run_all()
        weights = {
            plant.tag: 6,
            plant.replace: 5,
            plant.swap_on_same_topics: 3,
            plant.begin_topic: 3,
            plant.copy: 2,
            plant.tag_all_sensors: 1,
            plant.join: 1,
            plant.kill: 1,
        }
        for step in plant.random.choices(list(weights), list(weights.values()), k=CHANGES):
            step()
            plant.run_all()
        plant.join()

        stored = plant.stored()
        found, expected = without_times(stored), plant.model.rows
        wrong, missing = found - expected, expected - found
        assert not wrong and not missing, "\n".join([*plant.steps, f"wrong: {wrong}", f"missing: {missing}"])
        if not plant.has_lost_history:
            postgresql.query("DELETE FROM forebay_values")
        plant.gateway.run("resend db --since 1d", None)
        assert plant.stored() == stored, "\n".join(plant.steps)
