"""Keep the tests away from the developer's own gateway.

A command without ``--config`` finds a gateway through its working directory, its environment, the saved logins or the
list of running brokers. This plugin replaces all four, for the tests and for the processes that they start.
It also keeps the developer's terminal, proxy, PostgreSQL variables and umask from changing a result.
"""

import os
import shutil
import tempfile
from pathlib import Path

import pytest

from gateway.cli.common import target
from gateway.common.settings.table import TABLE

COMMAND_VARIABLES = ("FOREBAY_CONFIG", "FOREBAY_PASSWORD", "FOREBAY_CONTAINER", "FOREBAY_PORTS", "FOREBAY_BOOT_ID")
SYSTEMD_VARIABLES = ("NOTIFY_SOCKET", "RUNTIME_DIRECTORY", "CREDENTIALS_DIRECTORY")
# These change the width of a command's output, or add control codes even in a pipe.
TERMINAL_VARIABLES = ("COLUMNS", "FORCE_COLOR", "PY_COLORS", "GITHUB_ACTIONS", "TTY_COMPATIBLE", "TTY_INTERACTIVE")
LOOPBACK = "localhost,127.0.0.1,::1"
# Options of a test run that name files, perhaps relative to the folder in which it was started.
PATH_VARIABLES = (
    "PYTHONPATH",
    "FOREBAY_ARCHIVE",
    "FOREBAY_IMAGE",
    "FOREBAY_OLD_IMAGE",
    "FOREBAY_PICTURES",
    "FOREBAY_RECORDING",
    "FOREBAY_SIGNING",
    "FOREBAY_TEST_CACHE",
)
_WORKING = pytest.StashKey[Path]()
_SAVED_LOGINS = pytest.StashKey[Path]()


def pytest_configure():
    """Change the environment before any test module can copy it."""
    unwanted = {*COMMAND_VARIABLES, *SYSTEMD_VARIABLES, *TERMINAL_VARIABLES}
    unwanted |= {name for name in os.environ if name.startswith("PG")}
    for setting in TABLE.values():
        unwanted |= {setting.env, f"{setting.env}_FILE", setting.foreign_env}
    for name in unwanted.intersection(os.environ):
        del os.environ[name]
    for name in PATH_VARIABLES:
        if paths := os.environ.get(name):
            os.environ[name] = os.pathsep.join(map(os.path.abspath, paths.split(os.pathsep)))
    # Nothing can be created below these, so a test also finds no other test's broker.
    os.environ["XDG_STATE_HOME"] = os.devnull
    os.environ["XDG_CONFIG_HOME"] = os.devnull
    os.environ["PATH"] += ":/usr/sbin:/sbin"  # Debian has mosquitto there, outside the path of an ordinary user
    os.umask(0o022)
    _exempt_loopback_from_proxy()


def _exempt_loopback_from_proxy():
    """The proxy itself stays, since some tests install packages."""
    exempt = os.environ.get("no_proxy") or os.environ.get("NO_PROXY")
    if exempt != "*":
        os.environ["no_proxy"] = os.environ["NO_PROXY"] = f"{exempt},{LOOPBACK}" if exempt else LOOPBACK


@pytest.hookimpl(wrapper=True)
def pytest_runtestloop(session):
    """Leave the checkout before the first fixture runs. Hooks cost each test much less than automatic fixtures."""
    with (
        tempfile.TemporaryDirectory(prefix="forebay-working-") as working,
        tempfile.TemporaryDirectory(prefix="forebay-logins-") as logins,
        pytest.MonkeyPatch.context() as patch,
    ):
        session.stash[_WORKING], session.stash[_SAVED_LOGINS] = Path(working), Path(logins, "forebay")
        if not session.config.pluginmanager.has_plugin("dsession"):  # xdist's controller only starts workers
            patch.chdir(working)
        patch.setenv("XDG_CONFIG_HOME", logins)
        patch.setenv("FOREBAY_ROOT_SOCKET", f"{working}/no-root-service.sock")
        return (yield)


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup():
    """A command that an earlier test ran in this process may have left its ``--gateway`` chosen."""
    target.choose(None)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_teardown(item):
    """Remove what a test has left. The working directory itself stays, since a shared server may run in it."""
    try:
        return (yield)
    finally:
        stash = item.session.stash
        for path in (*stash[_WORKING].iterdir(), stash[_SAVED_LOGINS]):
            _remove(path)


@pytest.hookimpl(trylast=True)
def pytest_sessionfinish(session, exitstatus):
    """pytest would keep the fast tier's temporary files, almost a gigabyte, although every test has passed."""
    config = session.config
    if exitstatus == pytest.ExitCode.OK and config.getoption("tier", None) == "fast" and not config.option.basetemp:
        shutil.rmtree(config._tmp_path_factory.getbasetemp(), ignore_errors=True)


def _remove(path: Path):
    if path.is_dir() and not path.is_symlink():
        shutil.rmtree(path)
    else:
        path.unlink(missing_ok=True)
