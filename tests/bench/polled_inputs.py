"""Measure the CPU time that a polled input takes for each value, with 1,000 tags. Exits with 1 on a miss.

Modbus reads 50 registers from each of 20 units of libmodbus. EtherNet/IP reads cpppo: one array, and then single tags.
"""

import sys
import tempfile
from pathlib import Path

from tests.support.peers.plc import Cpppo, Libmodbus
from tests.support.process.harness import process_cpu_s
from tests.system.inputs.plant import InputGateway

TAGS, POLLS = 1000, 15
RATIO_MAX = 2  # of EtherNet/IP to Modbus
MODBUS = [f"holding:{at % 50},int16,{10 + at // 50}" for at in range(TAGS)]
ARRAY = [f"Zones[{at}],," for at in range(TAGS)]
SINGLE = [f"Zone_{at},," for at in range(TAGS)]


def cost_us(plant, address, cells):
    """Return the CPU time for each value of the input's process."""

    def reading(values):
        plant.until(lambda: plant.status()["values"] > values, "a poll")
        status = plant.status()
        return status["values"], process_cpu_s(status["pid"])

    lines = [f"t{at},{cell}\n" for at, cell in enumerate(cells)]
    (plant.folder / "tags.csv").write_text("".join(["name,address,type,unit_id\n", *lines]))
    plant.run(f"input add plc {address} --tags tags.csv --timeout 60s")
    first = last = reading(2 * TAGS)
    while last[0] < first[0] + POLLS * TAGS:
        last = reading(last[0])
    assert not plant.status()["failed_tags"], plant.status()
    plant.run("input remove plc")
    values, cpu_s = (after - before for before, after in zip(first, last, strict=True))
    return 1e6 * cpu_s / values


def main():
    with tempfile.TemporaryDirectory() as folder, InputGateway(Path(folder)) as plant:
        modbus = plant.enter_context(Libmodbus(plant.folder / "modbus"))
        singles = (f"Zone_{at}=INT" for at in range(TAGS))
        logix = plant.enter_context(Cpppo(plant.folder / "cpppo", f"Zones=INT[{TAGS}]", *singles))
        costs = {
            "Modbus": cost_us(plant, modbus.address, MODBUS),
            "EtherNet/IP, one array": cost_us(plant, logix.address, ARRAY),
            "EtherNet/IP, single tags": cost_us(plant, logix.address, SINGLE),
        }
    ratios = {name: own / costs["Modbus"] for name, own in costs.items()}
    for name, own in costs.items():
        print(f"{name}: {own:.1f} µs for each value, {ratios[name]:.2f} times Modbus")
    return int(max(ratios.values()) > RATIO_MAX)


if __name__ == "__main__":
    sys.exit(main())
