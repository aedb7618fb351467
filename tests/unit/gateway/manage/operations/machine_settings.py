"""The settings of a PLC and a meter, and a gateway that has them."""

import tomllib

from gateway.manage.machines.source_directory import NO_FACTS
from tests.unit.gateway.manage.prepared import prepared

OVEN = """[[input]]
name = "oven"
address = "modbus://192.0.2.5"
word_order = "low-first"
tag_topics = "tags/oven"
tags = "name,address,type\\nHeat,40001,float32"
"""
METER = """[[source]]
name = "meter"
label = "Zähler"
topic = "meters/SN1/#"
series = "meters/SN0"
silence = "1h"
values = {decimal_comma = true}
tags = "name,address,topic\\nPressure,ai1,meters/SN1/data"
"""
DECLARED_OVEN = '[[source]]\nname = "furnace"\ntopic = "inputs/oven"\n'


def gateway_with(folder, text):
    return prepared(folder, text, source_facts=NO_FACTS, traffic={"rows": []}, status={"inputs": []})


def rows(gateway, table):
    return tomllib.loads(gateway.settings_file.read_text()).get(table, [])
