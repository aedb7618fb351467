"""The commands that problems print work on a real gateway, typed locally and with ``--gateway``."""

import asyncio

import pytest

from gateway.common.installation.privileged import SOCKET_VARIABLE
from gateway.common.problems.catalogue import PROBLEMS
from tests.support.process.harness import Mosquitto, free_port
from tests.support.process.managed_gateway import PASSWORD
from tests.system.management.steps import TRIALS, Operator, furnish
from tests.unit.gateway.manage.doctor.problem_cases import CASES, await_alarm, commands_of
from tests.unit.gateway.manage.doctor.problem_rig import ProblemRig


@pytest.fixture(scope="module")
def printed(tmp_path_factory):
    """The commands of all rows, as they are printed when each is provoked."""

    async def provoke(problem):
        plant = ProblemRig(tmp_path_factory.mktemp("plant"))
        CASES[problem.name](plant)
        return commands_of(await_alarm(plant, problem)[1])

    rows = [row for row in PROBLEMS.values() if "`" in row.step or "{fix}" in row.step]
    return {command.removeprefix("forebay ") for row in rows for command in asyncio.run(provoke(row))}


@pytest.mark.timeout(600)
@pytest.mark.parametrize("is_remote", [False, True])
def test_every_printed_command_does_its_job(gateway, forebay, printed, tmp_path, monkeypatch, is_remote):
    if not is_remote:
        monkeypatch.setenv(SOCKET_VARIABLE, gateway.broker.env[SOCKET_VARIABLE])
    operator, untried = Operator(gateway, forebay, is_remote), set(printed)
    with Mosquitto(tmp_path / "remote") as remote:
        furnish(operator, remote.port)
        for trial in TRIALS:
            commands = sorted(command for command in untried if command.startswith(trial.start))
            assert commands, trial.start
            for command in commands:
                untried.remove(command)
                trial.check(operator, command)
    assert not untried, "each needs a row in TRIALS"


def test_printed_steps_end_their_problems(gateway, forebay):
    for is_remote, name in ((False, "near"), (True, "far")):
        operator = Operator(gateway, forebay, is_remote)

        operator.run(f"source add {name} --topic other/{name}")
        operator.follow("source_uncollected", 0)

        operator.leave_session(name)
        operator.run(f"source add {name} --topic {name}/press --silence 1s")
        operator.follow("source_silent", 0)

        with operator.connect("tank") as wire:
            wire.publish(f"{name}/Tank #2", b"1", 1)
            wire.expect_closed()
        operator.follow("gap_uncertain", 0, 1)

        for topic, chosen in (("first", (1, 2)), ("second", (0,))):  # acknowledge it, or ignore the session
            with operator.connect("plc") as wire:
                wire.publish(f"{name}/{topic}", b"dropped")
                wire.ping()
            operator.follow("gap_undeclared", *chosen)

        operator.run(f"user add {name} --role application --password-file -", PASSWORD.encode())
        operator.leave_session(f"of-{name}", name)
        operator.run(f"user remove {name}")
        operator.follow("session_user_removed", 0)
        operator.run("report --acknowledge 'user removed'")

        operator.run(f"uplink add {name} mqtt://127.0.0.1:{free_port()} --out up/#")
        operator.run(f"uplink pause {name}")
        operator.follow("uplink_paused", 0)
