"""Apply the markers that decide which make target runs a test. pyproject.toml describes each of them."""

import functools
import os
import re
import zlib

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
        "unit/gateway/broker/services",
        "unit/gateway/common/base",
        "unit/gateway/values",
        "unit/gateway/mqtt",
    ),
}
# CI repeats one in so many of those unit test files on the compiled build, on which its other slow tests run anyway.
REPEATED_ONE_IN = 5


def pytest_addoption(parser):
    parser.addoption("--tier", choices=("fast", "slow"), help="do not import files that have no test of this tier")


def _is_sampling(config):
    return "exhaustive" in config.option.markexpr


@functools.cache
def _markers_of_folder(config, file):
    name = str(file).removeprefix(f"{config.rootpath}/tests/")
    markers = {marker for marker, folders in FOLDERS.items() if any(name.startswith(f"{one}/") for one in folders)}
    lot = zlib.crc32(f"{os.environ.get('FOREBAY_SEED', '')} {name}".encode())
    if _is_sampling(config) and name.startswith("unit/") and lot % REPEATED_ONE_IN != 0:
        markers.discard("both_builds")
    return markers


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
    if config.option.tier and collection_path.match("test_*.py"):
        if config.option.tier not in _possible_tiers(config, collection_path):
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
    """Mark the cases outside a test's sample. This hook sees all cases, even if the command line names only one."""
    cases = yield
    if not isinstance(cases, list):
        return cases
    for case in cases:
        _check_that_its_tier_finds(case)
    # A campaign's variables may change the ids, so a run without sampling does not check them.
    if cases and _is_sampling(collector.config):
        if sample := cases[0].get_closest_marker("sample"):
            _leave_out_the_others(cases, sample.args)
    return cases


def _leave_out_the_others(cases, sampled_ids):
    by_id = {case.callspec.id: case for case in cases if hasattr(case, "callspec")}
    if not sampled_ids or not set(sampled_ids) <= set(by_id):
        raise pytest.Collector.CollectError(
            f"the sample of {cases[0].originalname} is {list(sampled_ids)}, but its cases are {list(by_id)}"
        )
    for case_id, case in by_id.items():
        if case_id not in sampled_ids:
            case.add_marker("exhaustive")
