"""Report the backlogs of uplinks that were renamed or removed, as rows of ``forebay uplink list``."""

from typing import Final

from gateway.core.uplink.port import UplinkPort
from gateway.status.uplinks import OrphanSession, UplinkStatus, without_client

ORPHANED: Final = "orphaned"


def rows(port: UplinkPort, now: int) -> list[UplinkStatus]:
    return [_row(name, session) for name, session in port.orphans(now).items()]


def _row(name: str, session: OrphanSession) -> UplinkStatus:
    move = f"run forebay uplink rename {name} NEW"
    if session["orphaned_history"]:
        move = f"add the uplink {name} again with its [uplink.sparkplug] table"
    error = (
        f"{session['orphaned_messages']} messages wait for the uplink {name}, which is no longer configured: "
        f"{move}, or forebay uplink remove {name} --discard"
    )
    return {
        "name": name, "state": ORPHANED, "since_s": session["oldest_ms"] // 1000, "address": None, "addresses": [],
        "error": error, "last_error": None, "warnings": [], "remote_session_expiry_s": None, "remote_client_id": "",
        "denied": {}, "rate_s": 0, "remote": None, "session_present": None, "pause_ms": 0, "blocked": None,
        "rejecting": False, "suspects": 0, "throttled_rate": None, "refused": {}, "too_large": 0, "dead_topic": None,
        "dead_session": None, "dead_letters": 0, "possible_duplicates": 0, "no_progress_s": None,
        "has_progressed": False, "takeovers": None,
        **without_client(session),
        "orphaned_messages": session["orphaned_messages"], "orphaned_history": session["orphaned_history"],
    }  # fmt: skip
