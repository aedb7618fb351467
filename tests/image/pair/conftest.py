"""One pair for all tests. Each gets it protected, and uses topics of its own, so any of them can run alone."""

import pytest

from tests.image.pair.historian import Historian
from tests.image.pair.network import SERVERS, plant_network
from tests.image.pair.plant import Plant
from tests.image.pair.progress import now_ms, say
from tests.image.timeserver import time_server

PLANT = pytest.StashKey[Plant]()


@pytest.fixture(scope="session")
def empty_plant(built, tmp_path_factory, pytestconfig):
    with plant_network() as network, time_server(now_ms() / 1000, SERVERS), Historian() as historian:
        plant = pytestconfig.stash[PLANT] = Plant(tmp_path_factory.mktemp("pair"), built, network, historian)
        yield plant
        for box in plant.flashed:
            box.destroy()


@pytest.fixture(scope="session")
def founded_plant(empty_plant):
    empty_plant.found_pair()
    return empty_plant


@pytest.fixture
def plant(founded_plant, request):
    try:
        founded_plant.heal()
    except AssertionError as error:
        if not request.session.testsfailed:
            raise
        say(f"the pair has not recovered from a failed test, so a new one takes its place: {error}")
        founded_plant.found_pair()
    return founded_plant


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item):
    """Show a failure at once, and save the evidence while the boxes still run."""
    report = yield
    if report.failed and PLANT in item.config.stash:
        say(report.longreprtext[-3000:])
        item.config.stash[PLANT].save_diagnoses(item.name)
    return report
