"""Give a source its label or new name in its alarms. Their subjects stay, so a rename ends none of them."""

from collections.abc import Mapping
from typing import Final

from gateway.common.problems import catalogue
from gateway.common.problems.problem import Found
from gateway.common.settings.groups.input import USER_PREFIX

_OF_LOGINS: Final = (
    catalogue.CLIENT_CERTIFICATE_EXPIRING,
    catalogue.CLIENT_CERTIFICATE_EXPIRED,
    catalogue.LOGIN_REFUSED,
)
_OF_INPUTS: Final = (
    catalogue.INPUT_OFFLINE,
    catalogue.INPUT_HALTED,
    catalogue.INPUT_TAGS_FAILING,
    catalogue.INPUT_SHORTFALL,
    catalogue.INPUT_CLOCK,
    catalogue.INPUT_CERTIFICATE_EXPIRING,
)


def label_of(found: Found, names: Mapping[str, str]) -> str:
    """Return "NAME (SUBJECT)" for a labelled or renamed source, or else the subject.

    ``names`` has the new names by login, and the labels by each name of their machines.
    """
    name = None
    if found.problem in _OF_INPUTS:
        name = names.get(USER_PREFIX + found.subject)
    elif found.problem in _OF_LOGINS or found.problem.source_state:
        name = names.get(found.subject)
    return found.subject if name in (None, found.subject) else f"{name} ({found.subject})"


def with_name(found: Found, names: Mapping[str, str]) -> Found:
    """Word a problem with the name of its source. That needs all its fields, which the survey does not send."""
    label = label_of(found, names)
    return found if label == found.subject else found.worded(found.problem.message, subject=label)
