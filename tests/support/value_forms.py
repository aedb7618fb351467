"""Write values as the gateway writes those of a single message."""

from gateway.values.forms import ChecksumPoints, ChecksumTies, Origin, json_document, json_metrics


def as_json(values, arrived):
    return json_document(json_metrics(values), arrived)


def as_lines(topic, values, serial):
    return ChecksumPoints(serial, ChecksumTies(), Origin("", serial, 0)).lines(topic, values)
