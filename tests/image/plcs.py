"""The steps of docs/how-to/connect-plc.md, for a gateway that a laptop has logged in to."""

import csv
import json
import re


def read_plcs(laptop, name, opcua, modbus, tls_port):
    """``opcua`` and ``modbus`` are the addresses at which the gateway reaches the servers."""

    def cli(line):
        return laptop.run(f"--gateway {name} {line}")

    refused = laptop.attempt(f"--gateway {name} input browse {opcua} --timeout 60 --recursive")
    (trust,) = re.findall(r"--trust \w{64}", refused.stderr) or [None]
    assert trust, refused
    assert "Types/Float" in cli(f"input browse {opcua} --timeout 60 --recursive {trust}")
    password = json.loads(cli("collector add other historian -t 'inputs/#' --json"))["password"]
    (laptop.folder / "historian.pw").write_text(password)
    cli(f"input add press {opcua} --timeout 60 --folder Types {trust}")
    cli(f"input add oven {modbus} --interval 1h --tag 'Temperature=30008,type=int16,scale=0.1,unit=°C'")
    login = f"--id historian --user historian --password-file historian.pw --port {tls_port}"
    cli(f"collect 'inputs/#' --values --into values.csv --count 2 {login}")
    with (laptop.folder / "values.csv").open() as file:
        values = {row["metric"]: row["value"] for row in csv.DictReader(file)}
    assert (values["Float"], values["Temperature"]) == ("21.3", "21.5")
    assert [row["status"]["state"] for row in json.loads(cli("input list --json"))] == ["connected"] * 2
