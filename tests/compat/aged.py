"""Open the folder of an aged gateway with real processes, and read what it holds."""

import json

from tests.compat.release import Gateway
from tests.support.aged import life


def open_with(root, folder):
    return Gateway(root, folder, authority="data/ca/ca.crt")


def what_it_holds(gateway):
    def run(command):
        return gateway.cli(f"{command} -c forebay.toml")

    return {
        "values": run("history export --since 200d --until 1d --format csv --topic spBv1.0/works/#").splitlines(),
        "messages": run("history export --since 200d --until 1d --topic works/#").splitlines(),
        "holes": json.loads(run("history show --json"))["holes"],
        "dead letters": gateway.control(cmd="session", client_id=life.DEAD_LETTER_QUEUE)["result"]["queue_messages"],
    }
