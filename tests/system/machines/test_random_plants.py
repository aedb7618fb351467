"""Random changes to random plants, through the commands. PostgreSQL must get exactly the rows of ``plant_model``.

Time is virtual. FOREBAY_PLANT_SEEDS=100 runs more seeds.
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
from decimal import Decimal

import pytest

from gateway.common.auth.passwords import Passwords
from gateway.common.auth.policy import Access
from tests.support.aged.virtual_gateway import VirtualGateway
from tests.support.aged.virtual_outputs import virtual_outputs
from tests.support.peers.databases import PASSWORD, USER
from tests.system.machines.plant_model import LAYOUTS, SENSOR, Device, Machine, Model, Row, Tag

SEEDS = int(os.environ.get("FOREBAY_PLANT_SEEDS", "4"))
CHANGES = 7
NAMES = [f"m{number}" for number in range(4 + 2 * CHANGES)]


class Plant(contextlib.ExitStack):
    """The owner, the devices and the gateway. Each step tells the model what it should mean."""

    def __init__(self, folder, database, seed):
        super().__init__()
        self.folder, self.database, self.random, self.model = folder, database, random.Random(seed), Model()
        self.spares, self.steps, self.has_lost_history, self._number = [], [], False, 0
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
        (folder / "data/passwd").write_text("".join(f"{name}:{line.partition(':')[2]}\n" for name in NAMES))
        with access.change():
            for name in NAMES:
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
        assert done.code == code, (self.steps, done)
        time.sleep(1)
        return json.loads(done.out) if code == 0 else done.err

    def send(self, *machines, login=""):
        for machine in machines:
            device = machine.device
            wire = self.gateway.wire(device.client_id, user=login or machine.name)
            for pattern, fields in device.layout.topics.items():
                values = {field: 1000 + self.next_number() for field in fields}
                wire.publish_done(device.topic(pattern), json.dumps(values).encode())
                for field, sent in values.items():
                    self.model.receive(machine, (pattern, field), sent)
            wire.disconnect()
        time.sleep(1)

    @contextlib.contextmanager
    def changing(self, *machines):
        """The block changes the model, and appends its command. The preview must have the rows that then differ."""
        lines, before = [], self.model.last_rows(machines)
        yield lines
        after = self.model.last_rows(machines)
        self.model.follow(before, after)
        change = self.run(*lines).get("change", {})
        expected = Counter((before[key], after[key]) for key in before if before[key] != after[key])
        assert previewed(change) == expected, "\n".join(self.steps)
        assert change.get("effects") or not expected

    # The steps

    def join(self, layout=None):
        layouts = [machine.device.layout for machine in self.model.machines] if layout is None else [layout]
        device = Device(self.random.choice(layouts), self.next_number())
        self.model.machines.append(Machine(NAMES[len(self.model.machines)], device, device))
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
        return shlex.quote(device.topic(self.random.choice(device.layout.typed)))

    def _mistype(self, machine):
        """A neighbour's topic is refused. One that nobody has is harmless."""
        others = [
            one for one in self.model.machines if one is not machine and one.device.layout is machine.device.layout
        ]
        if others and self.random.random() < 0.6:
            other = self.random.choice(others)
            assert other.name in self.run(f"source replace {machine.name} --topic {self._typed(other.device)}", 2)
        else:
            nobody = Device(machine.device.layout, self.next_number())
            self.run(f"source replace {machine.name} --topic {self._typed(nobody)}")
            machine.tags = dict(self.model.tags_of(machine))

    def replace(self):
        machine = self.random.choice(self.model.machines)
        former, new = machine.device, Device(machine.device.layout, self.next_number())
        if self.random.random() < 0.4:
            self._mistype(machine)
        (self._replace_before_swap if self.random.random() < 0.5 else self._replace_after_swap)(machine, new)
        self.spares.append(former)

    def _replace_before_swap(self, machine, new):
        change = self.run(f"source replace {machine.name} --topic {self._typed(new)}")["change"]
        machine.tags = dict(self.model.tags_of(machine))
        shown = {row["after"] and row_of(row["after"]) for own in change["rows"] for row in own["rows"]}
        unshifted = dataclasses.replace(machine, offsets={})
        assert shown >= set(self.model.last_rows([unshifted]).values()), "\n".join(self.steps)
        self.send(machine)  # the old device
        counts = {key: row for (_, key), row in self.model.last_rows([machine]).items() if key[1] == "total" and row}
        machine.device, machine.last, machine.offsets = new, {}, {}
        self.send(machine)
        if counts and self.random.random() < 0.5:
            [(key, row)] = counts.items()
            with self.changing(machine) as command:
                [first] = [own for (_, other), own in self.model.last_rows([machine]).items() if other == key]
                brought_along = Decimal(repr(first.value)) if first.value > row.value / 100 else 0
                machine.offsets[key] = float(Decimal(repr(row.value)) - brought_along)
                command.append(f"source replace {machine.name} --counter {row.name}")

    def _replace_after_swap(self, machine, new):
        stranger = Machine(machine.name, new, new)
        self.send(stranger)
        with self.changing(stranger) as command:
            machine.tags = dict(self.model.tags_of(machine))
            machine.device, machine.last, machine.offsets = new, stranger.last, {}
            vars(stranger).update(vars(machine))
            command.append(f"source replace {machine.name} --topic {self._typed(new)}")

    def copy(self):
        """The copy's device is new, or was replaced on another machine."""
        original, name = self.random.choice(self.model.machines), NAMES[len(self.model.machines)]
        spare = next((one for one in self.spares if one.layout is original.device.layout), None)
        device = spare or Device(original.device.layout, self.next_number())
        copy = Machine(name, device, device, tags=original.tags and dict(original.tags))
        if original.tags == {}:
            copy.tags = {}
        if spare is not None:
            self.spares.remove(spare)
            if any(one.series == spare and not one.prefix for one in self.model.machines):
                copy.prefix, copy.tags = f"{name}/", dict(self.model.tags_of(original))
        self.run(f"source copy {original.name} {name} --topic {self._typed(device)}")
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


def row_of(shown):
    return Row(shown["series"], shown["name"], float(shown["value"]), shown["unit"])


def previewed(change):
    rows = (row for own in change.get("rows", ()) if not own["is_former"] for row in own["rows"] if row["is_changed"])
    return Counter(tuple(row[side] and row_of(row[side]) for side in ("before", "after")) for row in rows)


def without_times(stored):
    return Counter(
        Row(row.source, row.name, row.value if row.value is None else float(row.value), row.unit or "")
        for row in stored.elements()
    )


@pytest.mark.parametrize("seed", range(SEEDS))
def test_database_has_exactly_the_rows_that_the_owner_has_asked_for(tmp_path, postgresql, seed):
    with Plant(tmp_path, postgresql, seed) as plant:
        plant.start()
        for layout in (*plant.random.sample(LAYOUTS[:-1], 2), SENSOR, SENSOR):
            plant.join(layout)
        steps = [plant.tag, plant.replace, plant.copy, plant.tag_all_sensors, plant.join, plant.kill]
        for step in plant.random.choices(steps, [6, 5, 2, 2, 2, 1], k=CHANGES):
            step()
            plant.send(*plant.model.machines)
        plant.join()

        stored = plant.stored()
        found, expected = without_times(stored), plant.model.rows
        assert (found - expected, expected - found) == ({}, {}), "\n".join(plant.steps)
        if not plant.has_lost_history:
            postgresql.query("DELETE FROM forebay_values")
        plant.gateway.run("resend db --since 1d", None)
        assert plant.stored() == stored, "\n".join(plant.steps)
