"""Values and steps that the tests of each database and layout share."""

import time

T = (time.time_ns() // 10**9 - 40 * 86_400) * 1000  # with a synchronised clock, a gateway rejects times of years ago
ODD_NAME = "it's \"a\", b=c\\ %41 {x} ü'); DROP TABLE forebay_values;--"
ODD_TEXT = 'line\nvalues,topic=x value=1 1\n"quoted" \\ NULL,{}\\'


def store(site, *values):
    site.publish([("plant/a", {"speed": value}) for value in values])
    site.drains()


def values_in(database):
    return sorted(row.value for row in database.rows())


def wait_for_mark(site, database):
    now_ms = time.time_ns() // 10**6
    query = f"SELECT * FROM forebay_progress WHERE complete_until > {now_ms}"
    if database.type == "postgresql":
        query = f"SELECT 1 FROM forebay_values_progress WHERE complete_until > to_timestamp({now_ms / 1000})"
    site.until(lambda: database.query(query), "the mark follows")
