"""Flash and boot an appliance in a folder, with the code of a release or the code under test."""

import json
import os
import subprocess
import sys

BOOT = """
import contextlib, json, pathlib, sys
try:
    from gateway.provisioning import applying, effects
except ImportError:
    from gateway.appliance.provisioning import applying, effects
top = pathlib.Path.cwd()
places = effects.Places(top / "fat", top / "own", top / "etc/forebay.toml", top / "data")
outcome = applying.apply(places, contextlib.nullcontext, int(sys.argv[1]), sys.argv[1])
print(json.dumps({"errors": outcome.errors, "applied": outcome.applied}))
"""
CARD = """hostname = "line-4"
[network]
address = "192.0.2.5/24"
[wifi]
ssid = "plant"
password = "radio-secret"
[user]
name = "plc"
password = "plc-secret"
[[uplink]]
name = "cloud"
addresses = ["mqtt://127.0.0.1:9"]
user = "gateway"
password = "uplink-secret"
rules = [{ direction = "out", filter = "line4/#" }]
"""


def run_python(root, folder, program, *arguments):
    line, env = [sys.executable, "-c", program, *map(str, arguments)], os.environ | {"PYTHONPATH": str(root)}
    return subprocess.run(line, cwd=folder, env=env, stdout=subprocess.PIPE, text=True, check=True).stdout


def boot(root, folder, now_ms):
    """Provision without an error, and return whether the card counted as changed."""
    outcome = json.loads(run_python(root, folder, BOOT, now_ms))
    assert outcome["errors"] == []
    return outcome["applied"]


def flash(root, folder, now_ms):
    for name in ("fat", "own", "data"):
        (folder / name).mkdir(parents=True)
    (folder / "own/machine-id").write_text("0" * 32)
    (folder / "fat/forebay.toml").write_text(CARD)
    assert boot(root, folder, now_ms)
