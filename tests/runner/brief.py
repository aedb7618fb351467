"""``--brief`` fits a run of thousands of tests on one screen, and ends it with a line on what did not run."""

import re
from collections import Counter

import pytest
from _pytest.runner import runtestprotocol

from tests.support.peers.required import MISSING

TESTS_PER_DOT = 250


def pytest_addoption(parser):
    parser.addoption("--brief", action="store_true", help="print little progress, and one line on the skipped tests")


def pytest_configure(config):
    if config.option.brief:
        config.pluginmanager.register(FewerReports())
        if not hasattr(config, "workerinput"):
            config.pluginmanager.register(Screen())


class FewerReports:
    """A worker would send five messages for each test, which takes longer than most tests."""

    def pytest_runtest_protocol(self, item, nextitem):
        for report in runtestprotocol(item, log=False, nextitem=nextitem):
            if report.when == "call" or not report.passed:
                item.config.hook.pytest_runtest_logreport(report=report)
        return True


class Screen:
    def __init__(self):
        self.finished = 0
        self.skip_reasons = []

    def pytest_runtest_logreport(self, report):
        self.finished += 1
        self.pytest_collectreport(report)

    def pytest_collectreport(self, report):
        if report.skipped and not hasattr(report, "wasxfail"):
            _, _, reason = report.longrepr
            self.skip_reasons.append(reason)

    @pytest.hookimpl(wrapper=True)
    def pytest_report_teststatus(self, report):
        category, letter, word = yield
        if not report.failed:
            letter = "" if self.finished % TESTS_PER_DOT else "."
        return category, letter, word

    def pytest_unconfigure(self, config):
        if self.finished:
            print(last_line(self.skip_reasons, config.option.without_costly))


def _remedy(reason):
    if MISSING in reason:
        return "for missing tools ('tools/prepare-debian fast' installs them)"
    if re.search(r"\broot\b", reason):
        return "that only root can run"
    return "for another kind of machine"


def last_line(skip_reasons, without_costly):
    parts = [f"{count} {remedy}" for remedy, count in Counter(map(_remedy, skip_reasons)).most_common()]
    if without_costly:
        parts.append("the costly tests ('make test ALL=1' adds them)")
    return f"Skipped: {'; '.join(parts) or 'nothing'}."
