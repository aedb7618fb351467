from gateway.broker.features.conversion.carried_definitions import CarriedDefinitions
from gateway.values.sparkplug_metrics import Layout
from gateway.values.sparkplug_wire import Cursor
from sparkplug.sparkplug_b_pb2 import Payload as Pb

LIMITS = object()


def definition(carried, *declared, base="uns/plant/node", limits=LIMITS):
    """Return the definition of the first declared metric, each of which is a name and a datatype."""
    excerpt = Pb(metrics=[Pb.Metric(name=name, datatype=datatype) for name, datatype in declared]).SerializeToString()
    cursor = Cursor(excerpt)
    cursor.next_metric()
    return carried.read(excerpt, True, Layout(base, True, 0), limits).find(cursor)


def test_only_equal_metrics_of_one_source_share_their_definition():
    carried = CarriedDefinitions()
    first = definition(carried, ("speed", 3))
    assert definition(carried, ("speed", 3), ("load", 9)) is first
    assert definition(carried, ("speed", 3), base="uns/plant/other") is not first
    assert definition(carried, ("speed", 9)).datatype == 9
    assert definition(carried, ("speed", 9)) is not definition(carried, ("speed", 9), limits=object())


def test_many_sources_stay_within_the_limit():
    carried = CarriedDefinitions(bytes_max=20_000)
    for number in range(200):
        assert definition(carried, ("speed", 3), base=f"uns/plant/node{number}").name == "speed"
    assert carried.size < 25_000
