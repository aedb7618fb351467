from gateway.web.views.replays import card, problem
from tests.support.sparkplug.replay_rig import status_row


def test_replay_card_shows_the_state_and_the_backlog() -> None:
    shown = card(status_row(state="waiting_for_host", backlog=1200))
    assert (shown["name"], shown["state"], shown["level"]) == ("wan (Sparkplug)", "waiting for host", "warn")
    assert dict(shown["facts"])["nodes"] == "2 live of 2 online"
    assert card(status_row(uplink=None))["name"] == "scada (primary host)"


def test_replay_is_a_problem_only_if_its_backlog_waits_for_a_host() -> None:
    assert problem([status_row(state="replaying", backlog=5), status_row(state="disconnected")]) == ""
    assert "wan (Sparkplug): disconnected" in problem([status_row(state="disconnected", backlog=5)])
