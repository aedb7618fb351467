"""Suggested commands address the gateway that suggested them."""

from gateway.cli.common.remote import addressed


def test_only_commands_that_work_remotely_get_the_options() -> None:
    text = "run forebay sessions remove x, or forebay login again; see /etc/forebay status and forebay config init"
    assert addressed(text, "--gateway a") == text.replace("forebay sessions", "forebay --gateway a sessions")
    assert addressed(text, "") == text
