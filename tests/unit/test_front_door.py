"""The broker's front door, a contract in .importlinter, can only shrink. The broker holds only what it imports."""

import configparser
from pathlib import Path

import grimp
import pytest

ROOT = Path(__file__).parents[2]
MODULES_MAX = 91  # lower it with each module that leaves the list


def is_of_broker(module):
    return module.startswith("gateway.broker.")


@pytest.fixture(scope="module")
def graph():
    return grimp.build_graph("gateway", cache_dir=None)


def test_the_front_door_lists_only_what_others_import_and_has_not_grown(graph):
    contracts = configparser.ConfigParser()
    contracts.read(ROOT / ".importlinter")
    lines = contracts["importlinter:contract:front-door"]["ignored_imports"].split("\n")
    listed = [line.rpartition(" ")[2] for line in lines if line]
    assert len(listed) == MODULES_MAX
    assert [
        module for module in listed if all(map(is_of_broker, graph.find_modules_that_directly_import(module)))
    ] == []


def test_no_module_of_the_broker_serves_only_other_areas(graph):
    for module in filter(is_of_broker, graph.modules):
        importers = graph.find_modules_that_directly_import(module)
        assert not importers or any(map(is_of_broker, importers)), f"move {module} out of the broker"
