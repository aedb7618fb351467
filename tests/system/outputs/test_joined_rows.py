"""In a real database, a join by time finds the values of each message together, also under a whole-second clock."""

import json
import random
import time
from collections import defaultdict

MESSAGES = 10_000
PER_SECOND = 7


def joined(database):
    """Return the times and the values that the database has under one key, in the order of the keys."""
    if database.type == "postgresql":
        rows = database.query("SELECT extract(epoch FROM time) * 1000, tie, name, value FROM forebay_values")
    else:
        _, answer = database.request("/query", db="plant", epoch="ns", q="SELECT metric, value FROM history_values")
        (series,) = json.loads(answer)["results"][0]["series"]
        rows = [(*divmod(nanoseconds, 10**6), name, value) for nanoseconds, name, value in series["values"]]
    by_key = defaultdict(dict)
    for time_ms, tie, name, value in rows:
        by_key[int(time_ms), tie][name] = value
    return [{"timestamp": time_ms} | values for (time_ms, _tie), values in sorted(by_key.items())]


def test_messages_under_a_whole_second_clock_stay_whole_after_a_kill_and_a_resend(site, database):
    rng, start = random.Random(1), (time.time_ns() // 10**9 - 3600) * 1000
    sent = [
        {"timestamp": start + part // PER_SECOND * 1000, "part": part, "force": rng.randrange(400, 600) / 10}
        | {"ok": int(rng.random() < 0.8), "tool": part // 1000, "line": 4}
        for part in range(MESSAGES)
    ]
    messages = [("plant/press", values) for values in sent]
    within_a_second = 700 * PER_SECOND + 3
    site.add_output(database)
    site.publish(messages[:3000])
    site.drains()
    site.publish(messages[3000:within_a_second])
    site.broker.kill9()
    site.broker.start()
    site.publish(messages[within_a_second:])
    site.drains()
    assert joined(database) == sent

    written = site.status()["values"]
    site.run("resend history --since 2h", code=None)  # the kill has cost the history its last seconds
    site.until(lambda: site.status()["values"] >= written + 5 * (MESSAGES - within_a_second), "the copies are stored")
    site.drains()
    assert joined(database) == sent
