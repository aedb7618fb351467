"""mypyc turns an int into a float where it has inferred a float, so a compiled constant can differ from its source."""

import json
import os
import subprocess
import sys

from tests.support.process.harness import REPO, gateway_root, modules_to_compile

LISTING = """
import importlib, json, sys

def spelled(value):
    if isinstance(value, set | frozenset):
        return sorted(map(str, map(spelled, value)))
    if isinstance(value, dict):
        return [spelled(item) for item in value.items()]
    if isinstance(value, list | tuple):
        return [spelled(item) for item in value]
    return repr(value) if isinstance(value, int | float | str | bytes) else ""

members = ((module, *member) for module in sys.argv[1:] for member in vars(importlib.import_module(module)).items())
print(json.dumps({f"{module}.{name}": spelled(value) for module, name, value in members if name.isupper()}))
"""


def constants_in(root):
    line = [sys.executable, "-P", "-c", LISTING, *modules_to_compile()]
    return json.loads(subprocess.check_output(line, env=os.environ | {"PYTHONPATH": str(root)}))


def test_each_constant_of_the_compiled_core_equals_that_of_its_source():
    of_source = constants_in(REPO)
    assert len(of_source) > 1000
    assert constants_in(gateway_root()) == of_source
