"""Generate docs/reference/metrics.md from the help texts that a gateway with every feature serves."""

import os
import sys
import textwrap

from prometheus_client import parser

from gateway.common.status.drop_reasons import DROP_REASONS
from gateway.connectors.inputs.delivery import DeliveryMeter, Traffic
from gateway.web.metrics import encode
from tests.support.appliance.pair_status import pair_status
from tests.support.sparkplug.replay_rig import status_row
from tests.unit.gateway.web.reports import report

HEAD = """# Metrics

Generated from `gateway/web/metrics.py` by `make docs`; do not edit.
[Monitor with Nagios or Prometheus](../advanced/monitoring-systems.md) sets up Prometheus.

| Metric | Labels | Meaning |
|---|---|---|
"""


def all_metrics() -> str:
    given = report(pid=os.getpid())
    given["status"]["uplinks"][0] |= {"dead_letters": 0, "no_progress_s": 0, "possible_duplicates": 0, "eta_s": 1}
    given["status"]["inputs"] = [{"name": "plc", "state": "connected", "failed_tags": 0, "values": 1, "gaps": 0}]
    given["status"]["inputs"][0]["delivery"] = DeliveryMeter(Traffic()).status(0)
    given["status"]["outputs"] = [{"name": "history", "state": "connected", "values": 1, "dead_letters": 0}]
    given["status"]["replays"] = [status_row()]
    given["status"]["decoded"] = {"state": "running", "queued": 0, "dead_letters": 0, "published": 1, "refused": 0}
    given["status"]["mapping"] = {"state": "running", "queued": 0, "dead_letters": 0, "mapped": 1, "refused": 0}
    given["status"]["pair"] = pair_status()
    return encode(given, "", 100, {"verdict": "ok", "reasons": []})[0].decode()


def page() -> str:
    rows = []
    for family in parser.text_string_to_metric_families(all_metrics()):
        name = f"{family.name}_total" if family.type == "counter" else family.name
        assert family.samples, f"the report has no {name}, so its labels are unknown"
        labels = ", ".join(sorted(family.samples[0].labels))
        rows.append(f"| `{name}` | {labels} | {family.documentation} |\n")
    names = ", ".join(f"`{name}`" for name in DROP_REASONS)
    reasons = "Reasons of `forebay_messages_dropped_total`, which the [guarantees](../design/guarantees.md) explain: "
    return HEAD + "".join(sorted(rows)) + "\n" + textwrap.fill(f"{reasons}{names}.", 130) + "\n"


if __name__ == "__main__":
    sys.stdout.write(page())
