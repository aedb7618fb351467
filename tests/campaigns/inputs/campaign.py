"""Seeded faults around an OPC UA input. Each value must be at the historian under its own name, or in a gap."""

import os
import random
import signal
import time

from gateway.common.util.times import utc_ms
from tests.support.peers.plc import STRIDE
from tests.system.relay import Relay

FAULTS = ("kill input", "kill gateway", "stop gateway", "cut link", "silent link", "kill server")
DATING_MS = 10_000  # how far from its step a value may be dated, if its source time cannot be used


class Campaign:
    """``time_error`` is the expected time of a value minus that of its step, or None if the source time is unusable."""

    def __init__(self, plant, server, options, tags="--folder Line", time_error=0, timeout_s=2):
        self.plant, self.server, self.time_error = plant, server, time_error
        self.relay = plant.enter_context(Relay("127.0.0.1", server.port))
        self.strikes, self.server_down = [], []  # periods
        # The faults need a short timeout, which browsing the folder could miss on a busy machine.
        plant.run(f"input add plc opc.tcp://127.0.0.1:{self.relay.port} {tags} --timeout 30 {options}")
        plant.reaches("connected")
        first_pid, changed_at = plant.status()["pid"], utc_ms()
        plant.run(f"input set plc --timeout {timeout_s} --json")
        plant.until(lambda: plant.status()["pid"] != first_pid, "the input restarts with the short timeout")
        plant.reaches("connected")
        self.begin = utc_ms()
        self.strikes.append((changed_at, self.begin))  # a server's short queues can overflow during that restart too
        self.await_new_value()

    def await_new_value(self):
        """Go by the values, since their times can be wrong."""
        asked_at = utc_ms()

        def has_arrived():
            new = {value for at, value in self.server.steps().items() if at >= asked_at}
            return any(value["quality"] and value["value"] % STRIDE in new for value in self.plant.received()[-2000:])

        self.plant.until(has_arrived, "a new value arrives")

    def draw(self, seed, rounds, faults=FAULTS):
        rng = random.Random(seed)
        for _ in range(rounds):
            self.strike(rng.sample(faults, rng.choice((1, 1, 2, 3))), rng.uniform(0.5, 7))
            time.sleep(rng.uniform(0, 2))

    def strike(self, faults, seconds):
        """Cause faults together, end them after a time, and wait until values flow again."""
        print(utc_ms(), faults, seconds)
        plant, began = self.plant, utc_ms()
        pid = plant.status()["pid"]
        for fault in sorted(faults, key=FAULTS.index):
            match fault:
                case "kill input":
                    os.kill(pid, signal.SIGKILL)
                case "kill gateway":
                    plant.broker.kill9()
                case "stop gateway" if plant.broker.running():
                    plant.broker.sigterm()
                case "cut link":
                    self.relay.cut()
                case "silent link":
                    self.relay.freeze(True)
                case "kill server":
                    self.server.kill9()
                    if "decoys" in getattr(self.server, "plan", ()):
                        self.server.plan["decoys"] += 1  # the counters' namespace moves
        time.sleep(seconds)
        self.relay.freeze(False)
        for process in (plant.broker, self.server):
            if not process.running():
                process.start()
        self.await_new_value()
        self.strikes.append((began, utc_ms()))
        if "kill server" in faults:
            self.server_down.append((began, utc_ms()))

    def finish(self, count):
        """Check every value. Return the times of the steps of which some are missing, and the report's gaps."""
        plant = self.plant
        self.server.hold()
        steps = self.server.steps()
        last_step = {steps[max(steps)] + index * STRIDE for index in range(count)}
        plant.until(lambda: last_step <= {value["value"] for value in plant.received()}, "the last step")
        got = self._names_by_step()
        missing = [at for at in steps if at > self.begin and len(got.get(at, ())) < count]
        report = plant.json("report --source input:plc")
        gaps, causes = [(gap["from"], gap["to"]) for gap in report["gaps"]], {gap["cause"] for gap in report["gaps"]}
        print(f"{count * len(steps)} values, {len(plant.values)} received, {len(missing)} steps missing, gaps {gaps}")
        assert [at for at in missing if not any(first <= at <= last for first, last in gaps)] == []
        assert causes <= {"input_gap", "server_restart"} and (self.server_down or "server_restart" not in causes)
        assert not gaps or report["verdict"] == "unknown"
        assert ("gap" in plant.reasons()) == ("input_gap" in causes)
        return missing, gaps

    def _names_by_step(self):
        """Check the name and the time of each value, and return the names that have arrived for each step."""
        received = self.plant.received()
        step_of = {value: at for at, value in self.server.steps().items()}  # with one that was under way at the hold
        names, rows = {}, {}
        for value in received:
            if not value["quality"]:
                continue
            name, timestamp = value["name"], value["timestamp"]
            step = step_of.get(value["value"] - int(name.removeprefix("v")) * STRIDE)
            assert step is not None, f"not a value of this tag: {value}"
            if value.get("repeat"):  # it supersedes the bad value of a lost server
                continue
            names.setdefault(step, set()).add(name)
            assert rows.setdefault((name, timestamp), step) == step, f"overwrites another value: {value}"
            if self.time_error is not None:
                assert timestamp == step + self.time_error, value
            elif step > self.begin:
                is_near_outage = any(first - DATING_MS <= step <= last for first, last in self.strikes)
                assert timestamp >= step - DATING_MS and (timestamp <= step + DATING_MS or is_near_outage), value
        return names
