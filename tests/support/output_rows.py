"""The settings of an output, for tests that connect to no database."""

from gateway.common.settings.groups.output import TYPES, Outputs


def output_row(type="influxdb", **keys):
    url = f"{TYPES[type].schemes[0]}://127.0.0.1"
    row = {"name": "db", "type": type, "url": url, "topics": ["#"], "database": "plant", "user": "writer"}
    return Outputs().row(row | keys, "output")
