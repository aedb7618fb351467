"""Scripts match on names, kinds and states, so these values are part of the interface."""

import pytest

from tests.compat.json_values import describe, pinned_file
from tests.support.process.harness import gateway_root


@pytest.fixture(scope="module")
def current(tmp_path_factory):
    return describe(gateway_root(), tmp_path_factory.mktemp("values") / "site")


@pytest.mark.parametrize("version", ["0.7.0"])
def test_released_values_are_unchanged(current, version):
    assert [line for line in pinned_file(version).read_text().splitlines() if line not in current] == []


@pytest.mark.parametrize(
    ("source", "kind", "name"),
    [
        ("press", "output", "history"),
        ("press", "uplink", "central"),
        ("press", "collector", "historian"),
        ("press", "subscriber", "dashboard"),
        ("oven", "sparkplug_host", "scada"),
    ],
)
def test_source_gives_the_kind_and_name_of_each_destination(current, source, kind, name):
    assert f'/sources/show?name={source} .delivers_to[{name}].kind = "{kind}"' in current
