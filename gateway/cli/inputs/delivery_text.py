"""Describe how well an input reads its PLC, for ``input show`` and ``input test``."""

from collections.abc import Iterator

from gateway.common.status.inputs import Delivery, PollFigures, shortfall_text


def delivery_rows(delivery: Delivery) -> Iterator[tuple[str, str]]:
    yield "good values", f"{delivery['good']} of {delivery['ordered']} ordered since the reading started"
    if shortfall := delivery["shortfall"]:
        yield "shortfall", shortfall_text(shortfall)
        yield "remedy", shortfall["remedy"]
    requests = str(delivery["requests"])
    if delivery["interval_ms"] is not None:
        yield "achieved interval", f"{delivery['interval_ms']} ms"
        requests += f", lately {delivery['requests_per_poll']:g} per interval"
    yield "requests", requests
    yield "timeouts", str(delivery["timeouts"])
    yield "damaged frames", str(delivery["damaged_frames"])
    if delivery["foreign_frames"]:
        yield "unasked answers", str(delivery["foreign_frames"])
    if delivery["stray_bytes"]:
        yield "stray bytes", str(delivery["stray_bytes"])
    if delivery["pause_ms"]:
        yield "learnt pause", f"{delivery['pause_ms']} ms"
    if delivery["connection_type"]:
        yield "connected as", delivery["connection_type"]


def poll_text(poll: PollFigures) -> str:
    text = (
        f"Read in {poll['duration_ms']} ms (requests: {poll['requests']}, timeouts: {poll['timeouts']}, "
        f"damaged frames: {poll['damaged_frames']})."
    )
    if poll["exceeds_interval"]:
        text += " That is longer than the interval, so polls would be missed."
    if poll["achieved_interval_ms"] is not None:
        text += f" The running source achieves an interval of {poll['achieved_interval_ms']} ms."
    return text
