"""A gateway whose many inputs are written straight into its settings."""

import json

from gateway.common.status.report import CONNECTION, FAILING_TAGS, MISSED_POLLS
from tests.support.process.configured_gateway import ConfiguredGateway


def input_tables(plcs):
    """Return the TOML for the keys of each input, which are given by its name."""
    lines = []
    for name, keys in plcs.items():
        lines += ["[[input]]", *(f"{key} = {json.dumps(value)}" for key, value in {"name": name, **keys}.items())]
    return "\n".join(["", *lines, ""])


class ManyPlcs(ConfiguredGateway):
    def declare(self, plcs):
        """Start or reload the gateway with these inputs."""
        self.config.write_text(f'data_dir = "{self.broker.data_dir}"\n{input_tables(plcs)}')
        if self.broker.running():
            self.ask("reload")
        else:
            self.start_with_child_processes()

    def inputs(self):
        return {row["name"]: row for row in self.ask("status")["inputs"]}

    def until_all(self, names, is_true, what):
        self.until(lambda: all(map(is_true, map(self.inputs().get, names))), what)

    def reach(self, state, names):
        self.until_all(names, lambda row: row["state"] == state, f"the inputs are {state}")

    def deliver(self, names, values):
        """Wait until each of these inputs has published so many further values."""
        before = self.inputs()
        self.until_all(names, lambda row: row["values"] >= before[row["name"]]["values"] + values, "the polls go on")

    def interrupted(self):
        """Return the names of the inputs whose reading was interrupted, according to the report."""
        found = self.json("report")["interruptions"]
        causes = (CONNECTION, MISSED_POLLS, FAILING_TAGS)
        return {row["source"].removeprefix("inputs/") for row in found if row["cause"] in causes}
