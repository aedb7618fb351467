"""A declared control command is sent as before, and mypy checks its use."""

import json
import re
import subprocess
import sys

import pytest

from gateway.common.control import commands
from tests.support.process.harness import REPO

USES = """\
from gateway.broker_access.control_client import ControlConnection
from gateway.common.control import commands
broker: ControlConnection
broker.ask(commands.session.call(client_id="press"))["queue_messages"] + 1
broker.ask(commands.session.call(client="press"))
broker.ask(commands.session.call(client_id=7))
broker.ask(commands.session.call(client_id="press"))["queued_messages"]
broker.ask({"cmd": "sesion"})
"""


def test_call_has_the_name_and_only_the_given_arguments():
    assert json.dumps(commands.report.call(log_after=3)) == '{"cmd": "report", "log_after": 3}'
    assert commands.running_resend.call() == {"cmd": "resend_progress"}


@pytest.mark.slow
def test_mypy_rejects_a_wrong_argument_result_field_or_name(tmp_path):
    (tmp_path / "uses.py").write_text(USES)
    mypy = [sys.executable, "-m", "mypy", "--cache-dir", tmp_path, tmp_path / "uses.py"]
    said = subprocess.run(mypy, cwd=REPO, capture_output=True, text=True, check=False).stdout
    assert set(re.findall(r"uses.py:(\d+): error", said)) == {"5", "6", "7", "8"}, said
