"""Check on Windows or macOS what the installed command does without a gateway: ``python -P offline_check.py``.

It needs no test tools. With ``--serve``, it runs the commands of a test instead (``session.py``).
"""

import contextlib
import io
import json
import sys
import tempfile
import traceback
from pathlib import Path
from unittest import mock

from gateway.cli import tree
from gateway.cli.main import main

CARD_TEMPLATE = Path(__file__).resolve().parents[3] / "images/fat/forebay.toml"
CARD = """hostname = "line-4"
[network]
address = "192.168.10.5/24"
[wifi]
ssid = "Łódź"
password = "a-password-1"
country = "PL"
[[user]]
name = "Michał"
role = "admin"
password = "a-password-2"
[[uplink]]
name = "cloud"
addresses = ["mqtts://broker.example.com:8883"]
rules = [{ direction = "out", filter = "Łódź/#", qos = 1 }]
[[output]]
name = "history"
type = "postgresql"
url = "postgresql://db.example.com/plant"
user = "forebay"
password = "a-password-3"
topics = ["Łódź/#"]
[[collector]]
product = "telegraf"
name = "telegraf"
password = "a-password-4"
topics = ["Łódź/#"]
[settings]
store.max_bytes = "4GiB"
"""


def forebay(*words, stdin=""):
    """Run a command in this process, redirected as on a Polish Windows. Return its exit code, stdout and stderr."""
    given, out, err = (io.TextIOWrapper(io.BytesIO(data), "cp1250") for data in (stdin.encode(), b"", b""))
    with mock.patch.multiple(sys, argv=["forebay", *words], stdin=given, stdout=out, stderr=err):
        try:
            main()
        except SystemExit as end:
            code = end.code
        except Exception:
            code = -1
            traceback.print_exc()
    return code, out.detach().getvalue().decode(), err.detach().getvalue().decode()


def command_lines(command, words):
    yield words
    for name, inner in getattr(command, "commands", {}).items():
        yield from command_lines(inner, f"{words} {name}")


def cases():
    """Yield each command line, its exit code, and a text that it prints."""
    yield "--help", 0, "login"
    yield "--help-all", 0, "uplink"
    for name in tree.SOURCES:
        for line in command_lines(tree.load(name), name):
            yield f"{line} --help", 0, "Usage"
    for name in tree.LINUX_ONLY:
        yield f"{name} any --option", 2, f"forebay {name} needs Linux"
    for line in (
        "status",
        "doctor",
        "input list",
        "user add plc --generate",
        "network show",
        "backup gw.backup",
        "update status",
    ):
        yield line, 2 if line.startswith("update") else 3, "--gateway NAME"
    yield "size --rate 200 --payload 120 --outage 3d --board pi-4", 0, "Raspberry Pi 4"
    yield "profile show wago-pfc", 0, "wago-pfc"
    yield "values Łódź/ΔP 21.5", 0, "Łódź/ΔP"
    for card in ("template.toml", "card.toml"):
        yield f"config check --config {card}", 0, "is valid"
    yield "config check --config wrong.toml", 2, "hostname"
    yield "config init settings.toml", 0, "written"
    yield "config check --config settings.toml", 0, "is valid"
    yield "config import mosquitto mosquitto.conf --out imported.toml", 0, "written"


def check():
    failures = 0
    with tempfile.TemporaryDirectory(prefix="Michał ") as folder, contextlib.chdir(folder):
        tempfile.tempdir = folder  # on Windows, its path has the user's name
        Path("template.toml").write_bytes(CARD_TEMPLATE.read_bytes())
        Path("card.toml").write_text(CARD, "utf-16", newline="\r\n")
        Path("wrong.toml").write_text('hostname = "line 4"\n', "utf-8")
        Path("mosquitto.conf").write_text("max_inflight_messages 5\n", "utf-16")
        all_cases = list(cases())
        for line, expected_code, text in all_cases:
            code, out, err = forebay(*line.split())
            if code != expected_code or text not in out + err or (code and len(err.splitlines()) != 1):
                failures += 1
                print(f"forebay {line}: exit {code}\n{out}{err}".encode("ascii", "backslashreplace").decode())
    print(f"{len(all_cases)} commands, {failures} failed")
    return failures == 0


def serve():
    for line in sys.stdin:
        words, stdin = json.loads(line)
        print(json.dumps(forebay(*words, stdin=stdin)), flush=True)


if __name__ == "__main__":
    if sys.argv[1:] == ["--serve"]:
        serve()
    else:
        sys.exit(0 if check() else 1)
