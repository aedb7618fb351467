"""The payload shapes of shapes.jsonl, which test_shapes.py describes, and the points of the general reader."""

import json
from pathlib import Path

from gateway.values import forms
from gateway.values.field_points import FieldPoints
from gateway.values.ties.undecided import DeliveryCounter

START = 1_772_445_600_000
ARRIVED = START + 60_000
SHAPES = [json.loads(line) for line in Path(__file__).with_name("shapes.jsonl").read_text("utf-8").splitlines()]


def general_lines(topic, values, as_fields):
    """Return the points of a message that carries no ties."""
    points = forms.ExactPoints(b"", False, DeliveryCounter(), "", 0)
    return (FieldPoints(points, topic) if as_fields else points).lines(topic, values)
