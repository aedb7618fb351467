"""The intended breaks since the latest release. Empty both tables after a release.

Each key is a regular expression for the start of a line that the test prints. Its value is words of the upgrade notes
that name the break, such as "`--original`".
"""

import re

_NOW_DEFAULTS = "leave out the keys that now are defaults"
_END_ROW = "null row of quality 0"
_PACKET_COUNTS = "bytes_received|packets_received|packets_sent|sent_qos1|sent_bytes_qos1|puback_received"
_DELIVERY_COUNTS = "received|matched|inflight|queued|acknowledged|values|stored_at"
_RETIRED_NOTES = (
    "collector_known_by_id",
    "declaration_outdated",
    "history_off",
    "input_programming_connection",
    "output_uncompressed",
    "uplink_retains",
    "uplink_unpaced",
)

# Lines of interface.txt, such as r"cli forebay resend --original\b"
OF_INTERFACE: dict[str, str] = {
    r"cli forebay collector (add|set) --(no-)?grow-window ": "`--grow-window`, `--no-grow-window`",
    r"(json collector \w+ \S*\.|row-key collector\.|operation POST /collectors\S* \()grow_window\b": "`grow_window`",
    r"cli forebay resend --original ": "`--original`",
    r"operation \w+ /resend\S* \(original\)": "the API's `original`",
    r"cli forebay (resend|history export) --own-times ": "`--own-times`",
    r"operation \w+ /(resend|history)\S* \(own_times\)": "the API's `own_times`",
    r"operation POST /users \((strict|default_role)\)": "the API's `strict` and `default_role`",
    r"operation POST /collectors \(values\)": "`values` is now true for Telegraf",
    r"(environment FOREBAY_STORE_FORMAT|setting store\.format|json api /settings \.result\.store\.format)": (
        "`--set store.format` and `FOREBAY_STORE_FORMAT`"
    ),
    r"(doctor-code|problem) disk_free\b": "`disk_free` is now part of `disk_budget`",
    r"json (board|size) \S*\.store\.max_bytes": "`forebay board` no longer lists `store.max_bytes`",
    **{f"doctor-code {code}$": f"`{code}`" for code in _RETIRED_NOTES},
    r"json (api /doctor/facts|control doctor) \S*\.(earlier_s7_inputs|\w+_uplinks|uncompressed_outputs)": (
        "Its facts lack their lists"
    ),
    r"json collector add \.raised ": "lacks `raised`",
    r"json (config export|uplink add) \S*\.(catch_up|max_inflight|queue_qos0|status_topics) ": _NOW_DEFAULTS,
    r"problem (collector|uplink)_(loses|discards)_": "`messages_not_queued` is no longer raised",
    r"cli forebay source replace --finish ": "`source replace --finish`",
    r"operation POST /sources/replace \(finish\)": "API's `finish`",
    r"(doctor-code|problem) former_device_sends\b": "`former_device_sends`",
    r"(doctor-code|problem) values_misread\b": "`values_misread`",
    r"problem collector_window_full ": "A collector behind a fixed window",
}

# Differences in the answers to script.py, as "STEP | PATH: ...", such as r"\w+: output show .* \| \.json\.gzip"
OF_ANSWERS: dict[str, str] = {
    r".* \| \.json\.change\.differences\S*\.(gzip|catch_up|max_inflight|queue_qos0): ": _NOW_DEFAULTS,
    r".* \| \.json\S*\.grow_window: ": "`grow_window`",
    r"setup: collector add .* \| \.json\.raised: ": "lacks `raised`",
    r"setup: mapping add .* \| \.stderr: ": "no longer gets the mapped node too",  # so there is no warning of it
    # The silent machine's end is one more message for the output.
    rf"(faults|changed): status \| \.json\.(inflight|counters\.({_PACKET_COUNTS})): ": _END_ROW,
    rf"(faults|changed): .* \| \S*plantdb\S*\.({_DELIVERY_COUNTS}): ": _END_ROW,
    r"faults: output show plantdb \| \.json\.(queued|status\.values|status\.stored_at): ": _END_ROW,
    r"changed: (GET /)?report \| \S*\.interruptions\[\d+\]\.(to|ongoing): ": "ends the interruptions of its nodes",
    # In this step, only a resend has entered messages.
    r"changed: status \| \.json\.(store\.lasts_s|first_limit): ": "no longer count resent messages",
    # The meter's level names the topics of its successor and of its copy, so its table applies to them already.
    r"machines: source tags meter .* \| \.json\.change\.differences: ": "`own_levels`",
    r"machines: source (copy|replace) meter .* \| \.json\.(change\.(effects|rows)|counters\[ai1\])": "`own_levels`",
}


def assert_lists_exactly(intended: dict[str, str], found: list[str]) -> None:
    unlisted = [line for line in found if not any(re.match(pattern, line) for pattern in intended)]
    assert not unlisted, "\n".join(["mend these, or list them in breaks.py and in the upgrade notes:", *unlisted])
    stale = [pattern for pattern in intended if not any(re.match(pattern, line) for line in found)]
    assert not stale, f"these breaks do not occur: {stale}"
