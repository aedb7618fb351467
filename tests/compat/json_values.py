"""List the JSON values on which scripts match, such as names, kinds and states, one per line.

``python -m tests.compat.json_values VERSION`` writes json-values-VERSION.txt from the code of that release.
"""

import json
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.compat.release import Gateway, configure, extract
from tests.compat.scenario import birth, put, session, subscribe_and_leave
from tests.support.process.waiting import wait_for

# Each destination is paused or away, so that no state depends on timing.
SETTINGS = """
data_dir = "data"
tls = { cert = "cert.pem", key = "cert.pem" }
primary_host.id = "scada"
source = [{ name = "press", topic = "plant/press" }, { name = "oven", node = "plant/oven" }]
collector = [{ name = "historian", client_id = "historian", topics = ["plant/#"], product = "telegraf" }]
mapping = [{ name = "meters", topic = "meters/+", group = "plant", node = "meters" }]

[[output]]
name = "history"
type = "influxdb"
url = "http://127.0.0.1:9"
database = "plant"
topics = ["plant/#", "spBv1.0/#"]
paused = true

[[uplink]]
name = "central"
addresses = ["mqtt://127.0.0.1:9"]
rules = [{ direction = "out", filter = "plant/#", qos = 1 }]
"""
ROUTES = """/sources /sources/overview /sources/show?name=press /sources/show?name=oven /destinations /collectors
    /outputs /uplinks /mappings /sessions /report /tokens /sparkplug/nodes /sparkplug/ladder""".split()
MATCHED_KEYS = """client_id client_type declaration destinations direction filter kind labels name node product
    proof role session state topic topics type verdict""".split()
# The words of situations that this gateway is not in
VOCABULARY = """
from gateway.common.problems import catalogue, states
from gateway.common.status import health, inputs, outputs, report, sources, uplinks

for name, problem in catalogue.PROBLEMS.items():
    print(f"problem {name} has the alarm {problem.alarm!r}")
for name, state in (states.OF_DESTINATIONS | states.OF_SOURCES).items():
    print(f"problem {name} gives the state {state!r}")
for module in (health, inputs, outputs, report, sources, uplinks):
    for name, word in vars(module).items():
        if name.isupper() and isinstance(word, str) and word.isidentifier():
            print(f"word {word}")
"""


def pinned_file(version):
    return Path(__file__).with_name(f"json-values-{version}.txt")


def matched_values(value, path, is_matched=False):
    if isinstance(value, dict):
        for key, item in value.items():
            if key != "reasons":  # they come after a delay
                yield from matched_values(item, f"{path}.{key}", key in MATCHED_KEYS or path.endswith(".labels"))
    elif isinstance(value, list):
        for item in value:
            name = item.get("name", item.get("client_id", "")) if isinstance(item, dict) else ""
            yield from matched_values(item, f"{path}[{name}]", is_matched)
    elif isinstance(value, str) and is_matched:
        yield f"{path} = {json.dumps(value)}"


def describe(root, folder):
    """Run the code in ``root``, with a source and a destination of each kind."""
    (configure(folder) / "forebay.toml").write_text(SETTINGS)
    with Gateway(root, folder, web=True) as gateway:
        token = json.loads(gateway.cli("token add script --role admin --json -c forebay.toml"))["token"]

        def get(route):
            answer = gateway.page.ask("GET", f"/api/v1{route}", None, {"authorization": f"Bearer {token}"})
            assert answer.status == 200, f"{route}: {answer.text}"
            return json.loads(answer.text)["result"]

        assert gateway.control(cmd="uplink_pause", name="central")["ok"]
        for client_id in ("historian", "dashboard"):
            subscribe_and_leave(session(gateway, client_id), "plant/#")
        put(gateway.connect("press"), "plant/press", b'{"force": 12.5}')
        put(gateway.connect("oven"), "spBv1.0/plant/NBIRTH/oven", birth("oven"))
        gateway.page.wait()
        wait_for(lambda: len(get("/sources/show?name=press")["destinations"]) == 4, "the report knows each destination")
        lines = {line for route in ROUTES for line in matched_values(get(route), f"{route} ")}
        words = subprocess.check_output(
            [sys.executable, "-c", VOCABULARY], cwd=folder, env=gateway.broker.environment()
        )
    return sorted(lines | set(words.decode().splitlines()))


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as temporary:
        source = extract(Path(temporary), sys.argv[1])
        pinned_file(sys.argv[1]).write_text("\n".join(describe(source, source / "site")) + "\n")
