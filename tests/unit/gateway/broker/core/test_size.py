"""The core can be read, and imported, without its features."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

LINES_MAX = 35_900
ROOT = Path(__file__).parents[5]
LIST_MODULES = """
import json, sys
import gateway.broker.core.router
print(json.dumps([name for name in sys.modules if name.partition(".")[0] in ("gateway", "sparkplug")]))
"""


@pytest.fixture(scope="module")
def loaded():
    """The project's modules that importing the router loads. It is always the source tree's router."""
    program = f"import sys; sys.path.insert(0, {str(ROOT)!r})" + LIST_MODULES
    return json.loads(subprocess.run([sys.executable, "-c", program], capture_output=True, check=True).stdout)


def source_of(module):
    path = ROOT.joinpath(*module.split("."))
    return (path / "__init__.py" if path.is_dir() else path.with_suffix(".py")).read_text()


def test_the_router_loads_a_limited_number_of_lines(loaded):
    assert "gateway.broker.core.router" in loaded
    assert sum(len(source_of(module).splitlines()) for module in loaded) <= LINES_MAX


def test_the_router_loads_no_values_uplinks_or_ports(loaded):
    assert [name for name in loaded if name.startswith(("gateway.values", "gateway.broker.features"))] == []
    classes = [line for module in loaded for line in source_of(module).splitlines() if line.startswith("class ")]
    assert [line for line in classes if line.partition("(")[0].rstrip(":").endswith("Port")] == []
