"""How a collector gets the values of Sparkplug."""

from unittest.mock import Mock

import pytest

from gateway.common.settings.table import Settings
from gateway.connectors.presets.sparkplug_values import KEY, plan


@pytest.mark.parametrize(
    ("product", "topic", "engine", "keys", "decoded"),
    [
        ("other", "#", "sqlite", {KEY: True}, False),
        ("other", "a/#", "sqlite", {}, False),
        ("ignition", "#", "sqlite", {KEY: False}, False),
        ("other", "spBv1.0/#", "sqlite", {KEY: False}, True),
        ("telegraf", "spBv1.0/#", "sqlite", {}, False),
        ("telegraf", "spBv1.0/#", "memory", {KEY: False}, True),
    ],
)
def test_names_at_delivery_are_the_default_only_where_they_are_safe(product, topic, engine, keys, decoded):
    assert plan(Mock(application_log_engine=engine), product, [topic], None) == ((topic,), keys, decoded)


def test_filters_for_data_get_their_births():
    topics = ["$share/s/spBv1.0/g/DDATA/#", "spBv1.0/g/NDATA/e", "a/g/NDATA/e"]
    assert plan(Settings(), "other", topics, True).topics == (
        *topics,
        "$share/s/spBv1.0/g/DBIRTH/#",
        "spBv1.0/g/NBIRTH/e",
    )
