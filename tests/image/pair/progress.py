"""Progress messages, and waits that leave the processors to the guests."""

import time

STEP_S = 450  # for a takeover or a delivery
BOOT_S = 900  # for anything that includes a boot or a copy of the volume


def now_ms():
    return time.time_ns() // 1_000_000


def say(text):
    print(f"{time.strftime('%H:%M:%S')} {text}", flush=True)


def wait_until(what, condition, timeout_s=STEP_S, every_s=2, explain=str):
    """Return the first true result of ``condition``."""
    say(f"waiting until {what}")
    began = time.monotonic()
    while not (result := condition()):
        assert time.monotonic() - began < timeout_s, f"not within {timeout_s} s: {what}. {explain()}"
        time.sleep(every_s)
    say(f"after {time.monotonic() - began:.0f} s: {what}")
    return result


def check_for(seconds, what, condition):
    say(f"checking for {seconds} s that {what}")
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        assert condition(), f"no longer true: {what}"
        time.sleep(3)
