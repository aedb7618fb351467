"""The values that a subscription was to bring."""

from gateway.connectors.inputs.delivery import DeliveryMeter, Traffic
from gateway.connectors.inputs.model import Sample
from gateway.connectors.inputs.opcua.account import SubscriptionAccount
from gateway.connectors.inputs.opcua.items import Grant, Item
from gateway.values.model import BAD, GOOD, UNCERTAIN
from tests.unit.gateway.connectors.inputs.running import row_of


def test_each_tag_counts_by_its_last_quality_and_an_outage_does_not_count():
    row = row_of("plc", "opc.tcp://127.0.0.1", "name,address\na,i=1\nb,i=2\nc,i=3\nd,i=4", sampling="100ms")
    meter = DeliveryMeter(Traffic())
    account = SubscriptionAccount(row, meter)
    account.note_grants([Item(Grant(1, 1, 9, 500), list(row.tags[:2]))])
    for name, value, quality in [
        ("a", 1, BAD),
        ("a", 1, GOOD),
        ("b", None, BAD),
        ("c", [None], UNCERTAIN),
        ("d", 1, UNCERTAIN),
    ]:
        account.note_samples([Sample(name, value, 0, quality, "")])
    account.resume(50_000)
    account.add_round(51_000)
    account.add_round(52_000)
    assert (meter.status(0)["ordered"], meter.status(0)["good"]) == (60, 24)
