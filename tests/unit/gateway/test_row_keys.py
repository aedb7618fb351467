"""One declaration gives a key its option, its argument, its form field, its reference and its place in the gate."""

import json
import os
import subprocess
import sys

import pytest

from tests.support import added_keys
from tests.support.process.harness import gateway_root

pytestmark = pytest.mark.slow


def test_plain_key_of_any_row_takes_one_declaration(tmp_path):
    environment = os.environ | {"PYTHONPATH": str(gateway_root())}
    done = subprocess.run(
        [sys.executable, "-P", added_keys.__file__, tmp_path], capture_output=True, text=True, env=environment
    )
    assert done.returncode == 0, done.stderr
    outcome = json.loads(done.stdout)

    line = "| `copies` | `1` | 1 to 9 | How many. |\n"
    assert outcome.pop("reference") == [line] * 5
    expected = {
        "added": {"colour": "green", "copies": 3, "polite": False},
        "shown": {"colour": "green", "copies": "3", "polite": ""},
        "edited": {"colour": "blue"},
    }
    assert outcome.pop("collector") == expected | {"edited": {"colour": "blue", "polite": True}}, "a switch is stored"
    assert outcome == dict.fromkeys(("input", "uplink", "mapping", "source"), expected)
