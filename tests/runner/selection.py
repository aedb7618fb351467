"""Apply the markers that decide which make target runs a test. pyproject.toml describes each of them."""

import functools
import re

import pytest

TIER_OF_MARKER = {"fast": "fast", "slow": "slow", "both_builds": "slow"}

# Every test below one of these folders of tests/ gets the marker.
FOLDERS = {
    "slow": ("browser", "campaigns", "compat", "fuzz", "system"),
    "no_fork": ("image",),
    # The modules that mypyc compiles, and their callers, since compiled code enforces argument types.
    "both_builds": (
        "conformance",
        "unit/gateway/broker/core",
        "unit/gateway/broker/features",
        "unit/gateway/broker/machines",
        "unit/gateway/broker/report",
        "unit/gateway/broker/services",
        "unit/gateway/common/base",
        "unit/gateway/values",
        "unit/gateway/mqtt",
    ),
}


def pytest_addoption(parser):
    parser.addoption("--tier", choices=("fast", "slow"), help="do not import files that have no test of this tier")
    parser.addoption("--feature", default="", metavar="WORD", help="run only the files that have WORD in their path")


def _name_below_tests(config, file):
    return str(file).removeprefix(f"{config.rootpath}/tests/")


@functools.cache
def _markers_of_folder(config, file):
    name = _name_below_tests(config, file)
    return {marker for marker, folders in FOLDERS.items() if any(name.startswith(f"{one}/") for one in folders)}


@functools.cache
def _possible_tiers(config, file):
    """Judge a file by its text, since otherwise every worker would import and collect all of them."""
    of_folder = _markers_of_folder(config, file)
    markers = {*of_folder, *re.findall(r"mark\.(\w+)", file.read_text())}
    tiers = {tier for marker, tier in TIER_OF_MARKER.items() if marker in markers}
    if "slow" not in of_folder:
        tiers.add("fast")
    return tiers


def pytest_ignore_collect(collection_path, config):
    if not collection_path.match("test_*.py"):
        return None
    if config.option.feature not in _name_below_tests(config, collection_path):
        return True
    if config.option.tier and config.option.tier not in _possible_tiers(config, collection_path):
        return True
    return None


def pytest_itemcollected(item):
    for marker in _markers_of_folder(item.config, item.path):
        item.add_marker(marker)


def _check_that_its_tier_finds(case):
    """A marker that comes from another module must not hide a test from both tiers."""
    for marker in case.iter_markers():
        tier = TIER_OF_MARKER.get(marker.name)
        if tier and tier not in _possible_tiers(case.config, case.path):
            raise pytest.Collector.CollectError(f"write pytest.mark.{marker.name} in the file of {case.name} itself")


@pytest.hookimpl(wrapper=True)
def pytest_pycollect_makeitem(collector):
    cases = yield
    if isinstance(cases, list):
        for case in cases:
            _check_that_its_tier_finds(case)
    return cases
