"""Lockout of an address after failed logins."""

import pytest

from gateway.broker_access.login_lockout import ADDRESSES_MAX, FAILURES_MAX, FAILURES_S, BusyError, LoginLockout


class Clock:
    now = 1000.0

    def __call__(self) -> float:
        return self.now


@pytest.fixture
def clock() -> Clock:
    return Clock()


@pytest.fixture
def guesses(clock: Clock) -> LoginLockout:
    return LoginLockout(clock)


def test_address_is_locked_out_after_failures(guesses: LoginLockout, clock: Clock) -> None:
    for _ in range(FAILURES_MAX):
        guesses.check("10.0.0.5")
        guesses.wrong("10.0.0.5")
    with pytest.raises(BusyError) as busy:
        guesses.check("10.0.0.5")
    assert busy.value.wait_s == FAILURES_S + 1
    guesses.check("10.0.0.6")
    clock.now += FAILURES_S
    guesses.check("10.0.0.5")
    guesses.wrong("10.0.0.5")
    guesses.check("10.0.0.5")


def test_successful_login_resets_the_failure_count(guesses: LoginLockout) -> None:
    for _ in range(3):
        for _ in range(FAILURES_MAX - 1):
            guesses.wrong("10.0.0.5")
        guesses.right("10.0.0.5")
    guesses.check("10.0.0.5")


def test_ipv6_addresses_are_locked_out_by_network_prefix(guesses: LoginLockout) -> None:
    for number in range(FAILURES_MAX):
        guesses.wrong(f"2001:db8::{number + 1}")
    with pytest.raises(BusyError):
        guesses.check("2001:db8::ffff")
    guesses.check("2001:db8:0:1::1")
    guesses.check("no address")


def test_ipv4_mapped_addresses_are_counted_separately(guesses: LoginLockout) -> None:
    for _ in range(FAILURES_MAX):
        guesses.wrong("::ffff:10.0.0.5")
    guesses.check("::ffff:10.0.0.6")
    with pytest.raises(BusyError):
        guesses.check("10.0.0.5")


def test_tracked_addresses_are_bounded(guesses: LoginLockout) -> None:
    for _ in range(FAILURES_MAX):
        guesses.wrong("first")
    for number in range(ADDRESSES_MAX - 1):
        guesses.wrong(str(number))
    with pytest.raises(BusyError):
        guesses.check("first")
    guesses.wrong("one more")
    guesses.check("first")
    assert len(guesses._failures) == ADDRESSES_MAX


@pytest.mark.parametrize(("forgive", "left"), [(LoginLockout.undo, 2), (LoginLockout.right, 1)])
def test_success_of_one_user_keeps_the_failures_of_another(guesses, clock, forgive, left):
    for user in ("ann", "ann", "admin"):
        guesses.wrong("host", user)
    forgive(guesses, "host", "ann")
    guesses.undo("host", "bob")
    for _ in range(FAILURES_MAX - left):
        clock.now += FAILURES_S - 1
        guesses.check("host")
        guesses.wrong("host", "admin")
    assert guesses.wait_s("host") == FAILURES_S + 1
