"""What the tests of machines do with a virtual plant of ``table_rig``."""

import json
import time


def add(plant, *logins):
    for login in logins:
        plant.run(f"user add {login} --role device --generate")


def send(plant, login, topic, client_id="", leaves=True, **fields):
    wire = plant.gateway.wire(client_id or login, user=login)
    wire.publish_done(topic, json.dumps(fields).encode())
    if leaves:
        wire.disconnect()
    time.sleep(6)
    return wire


def values(plant, series, name):
    return [value for source, _, value in plant.tables["db"].values(name) if source == series]


def reasons(plant, code):
    return [one for one in plant.gateway.json("status")["health"]["reasons"] if one["code"] == code]


def follow(plant, step):
    for command in step.split("forebay ")[1:]:
        plant.run(command.partition(";")[0].removesuffix(", then "), None)
