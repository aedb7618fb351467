"""``--shares`` gives each worker of pytest-xdist its own test files.

Otherwise every worker collects all tests, and the scheduler's work grows with the square of their number. Fixed shares
suit thousands of short tests. With long ones, some workers would finish much earlier than others.
"""

import functools

import pytest


def pytest_addoption(parser):
    parser.addoption("--shares", action="store_true", help="let each worker collect and run a fixed share of the files")


@pytest.hookimpl(wrapper=True)
def pytest_cmdline_main(config):
    if config.option.shares and not hasattr(config, "workerinput"):
        config.option.dist = "each"  # a worker runs all that it has collected
        config.option.maxworkerrestart = "0"  # a replacement would have another number, and so another share
    return (yield)


@functools.cache
def _files_of_others(root, worker, worker_count):
    files = sorted(root.glob("tests/**/test_*.py"))
    return set(files) - set(files[worker::worker_count])


def pytest_ignore_collect(collection_path, config):
    if config.option.shares and hasattr(config, "workerinput"):
        worker = int(config.workerinput["workerid"].removeprefix("gw"))
        if collection_path in _files_of_others(config.rootpath, worker, config.workerinput["workercount"]):
            return True
    return None


def pytest_testnodedown(node, error):
    """xdist blames a crash on the running test. During the collection there is none, and the run would pass."""
    if error and node.config.option.shares:
        node.config.pluginmanager.get_plugin("session").testsfailed += 1
