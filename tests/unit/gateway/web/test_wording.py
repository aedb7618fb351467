"""A form shows a message from its parts, whatever words a user has typed into it."""

import copy
import json

import pytest

from gateway.broker.net.control import CommandError, _refusal
from gateway.broker_access.control_client import refusal
from gateway.common.messages import invalid, message
from gateway.common.settings.table import SettingsError, parsed
from gateway.web.forms import wording
from gateway.web.forms.fields import Field

TOPICS, DISCARD = Field("topics", "Topic filters", aka=("topic",)), Field("discard", "Delete them")
FIELDS = (TOPICS, DISCARD)
BACKLOG = message(
    "has_backlog",
    "{name} has messages",
    advice=": run forebay uplink drain {name}",
    form_advice="; {option[discard]} allows it",
    name="a",
)


def test_the_command_line_and_the_form_each_get_their_own_advice():
    assert BACKLOG == copy.deepcopy(BACKLOG) == "a has messages: run forebay uplink drain a"
    assert wording.blame(BACKLOG, FIELDS, {}) == (None, 'a has messages; "Delete them" allows it')


def test_a_value_that_looks_like_an_option_or_a_template_is_shown_as_typed():
    value = "a --discard; forebay x {name}"
    error = invalid("topic", value, "a filter")
    assert error == f"--topic {value}: expected a filter"
    assert wording.blame(error, FIELDS, {}) == (TOPICS, f"{value}: expected a filter")
    assert wording.blame(error, (), {}) == (None, f"topic {value}: expected a filter")


def test_an_invalid_key_of_a_row_marks_its_field():
    with pytest.raises(SettingsError) as raised:
        parsed("forebay.toml", "collector", [{"name": "a", "client_id": "a", "product": "other", "topics": 7}])
    assert str(raised.value).startswith("forebay.toml: collector[1].topics = 7: expected ")
    field, text = wording.blame(str(raised.value), FIELDS, {})
    assert field is TOPICS and text.startswith("7: expected ")


def test_the_parts_pass_the_control_socket():
    error = refusal(json.loads(_refusal(CommandError(BACKLOG))))
    assert (str(error), str(error).parts) == (BACKLOG, BACKLOG.parts)
