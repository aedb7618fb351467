"""Error paths, and the equality of model objects."""

from sparkplug.model import Metric, Payload, PayloadError


def test_error_path_lists_the_outermost_element_first() -> None:
    error = PayloadError("bad").within("property 'p'").within("metric 'm'")
    assert (str(error), error.reason, error.where) == (
        "metric 'm', property 'p': bad",
        "bad",
        "metric 'm', property 'p'",
    )
    assert isinstance(error, ValueError)
    assert (str(PayloadError("bad")), PayloadError("bad").where) == ("bad", "")


def test_wire_encoding_does_not_affect_metric_equality() -> None:
    assert Metric("m", value=1, wire=10, unknown=b"x") == Metric("m", value=1)
    assert Metric("m", value=1) != Metric("m", value=2)


def test_payloads_do_not_share_a_default_metrics_list() -> None:
    assert Payload().metrics is not Payload().metrics
