"""Run many commands in one Python of another system, whose start takes seconds."""

import contextlib
import json
import subprocess
import sys
from pathlib import Path

from tests.support.process.command import Result

OFFLINE_CHECK = str(Path(__file__).with_name("offline_check.py"))


def simulated_python(platform):
    return [sys.executable, "-P", str(Path(__file__).with_name("simulated.py")), platform]


@contextlib.contextmanager
def session(python, env):
    """Yield a function like the fixture ``forebay``."""
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    with subprocess.Popen(
        [*python, OFFLINE_CHECK, "--serve"], env=env, text=True, errors="replace", **pipes
    ) as process:

        def forebay(*words, stdin=b""):
            print(json.dumps([words, stdin.decode()]), file=process.stdin, flush=True)
            answer = process.stdout.readline()
            assert answer.startswith("["), answer + process.communicate()[0]
            return Result(*json.loads(answer))

        yield forebay
