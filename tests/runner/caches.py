"""Remember results that a gateway computes once, but a test process would compute for every test."""

import collections
import functools
import sys

import jinja2
import pytest
from argon2 import PasswordHasher
from argon2.exceptions import VerifyMismatchError
from hypothesis.internal import charmap
from hypothesis.internal.intervalsets import IntervalSet

from gateway.common.settings.groups import board
from gateway.manage.commission import profiles

_hash, _verify = PasswordHasher.hash, PasswordHasher.verify
_intervals_from_codec = charmap.intervals_from_codec

_hashes = {}
_matches = {}  # by hash and password
_times_hashed = collections.Counter()  # in the current test


def _hash_once(hasher, password, *, salt=None):
    """Return a real hash, perhaps of an earlier test. No test gets one twice, so a repeated password has a new salt."""
    request = hasher.type, hasher.time_cost, hasher.memory_cost, hasher.parallelism, password, salt
    _times_hashed[request] += 1
    key = request, _times_hashed[request]
    if key not in _hashes:
        _hashes[key] = _hash(hasher, password, salt=salt)
        _matches[_hashes[key], password] = True
    return _hashes[key]


def _verify_once(hasher, hashed, password):
    if (hashed, password) not in _matches:
        try:
            _matches[hashed, password] = _verify(hasher, hashed, password)
        except VerifyMismatchError:
            _matches[hashed, password] = False
    if not _matches[hashed, password]:
        raise VerifyMismatchError
    return True


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item):
    """Share the results of Argon2 among the unit tests, except those with the fixture ``slow_hashes``."""
    with pytest.MonkeyPatch.context() as patch:
        if item.nodeid.startswith("tests/unit/"):
            _times_hashed.clear()
            patch.setattr(PasswordHasher, "hash", _hash_once)
            patch.setattr(PasswordHasher, "verify", _verify_once)
        return (yield)


@pytest.fixture
def slow_hashes(monkeypatch):
    """Compute every password hash, for a test of what happens meanwhile."""
    monkeypatch.setattr(PasswordHasher, "hash", _hash)
    monkeypatch.setattr(PasswordHasher, "verify", _verify)


def _characters_of(codec):
    """Return the code points that a codec can encode, and those that it changes."""
    if codec == "utf-8":
        return IntervalSet([(0, 0xD7FF), (0xE000, sys.maxunicode)]), IntervalSet([])
    return _intervals_from_codec(codec)


def pytest_configure():
    # In a clean clone, Hypothesis would try each of the million code points.
    charmap.intervals_from_codec = _characters_of


@pytest.hookimpl(wrapper=True)
def pytest_runtestloop():
    """These are no fixtures, since each test would have to look them up."""
    with pytest.MonkeyPatch.context() as patch:
        _detect_each_board_once(patch)
        _read_each_shipped_profile_once(patch)
        _compile_each_template_once(patch)
        return (yield)


def _detect_each_board_once(patch):
    """Every load of the settings would parse all board profiles, which takes longer than most tests."""
    detect = functools.cache(board.detect)
    patch.setattr(board, "detect", lambda compatible, *others: detect(tuple(compatible), *others))


def _read_each_shipped_profile_once(patch):
    read, read_once = profiles.read, functools.cache(profiles.read)

    def read_shipped_once(path, **options):
        return read_once(path) if path.parent == profiles.DEVICES else read(path, **options)

    patch.setattr(profiles, "read", read_shipped_once)


def _compile_each_template_once(patch):
    compile_template, compiled = jinja2.Environment.compile, {}

    def compile_once(environment, *arguments):
        key = environment.autoescape, arguments  # the source and its names
        if key not in compiled:
            compiled[key] = compile_template(environment, *arguments)
        return compiled[key]

    patch.setattr(jinja2.Environment, "compile", compile_once)
