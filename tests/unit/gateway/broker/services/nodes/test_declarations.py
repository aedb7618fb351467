"""An excerpt that is put together from known declarations equals the interpreter's own."""

import random

from gateway.broker.services.nodes.declarations import Declarations
from gateway.broker.services.nodes.interpreter import Interpreter
from gateway.common.base.ingest_properties import EARLIER, UNKNOWN, UNSURE
from sparkplug.model import Payload
from sparkplug.payload import encode
from sparkplug.sparkplug_b_pb2 import Payload as Pb
from tests.support.sparkplug.messages import T0, metric, nbirth, topic
from tests.unit.gateway.broker.services.nodes.test_interpreter import NEW, OLD, message


def data(*metrics):
    return topic("NDATA"), encode(Payload(T0 + 1, list(metrics), 1))


def test_a_used_interpreter_gives_the_excerpts_of_a_fresh_one():
    chance, used = random.Random(1), Interpreter()
    metrics = [metric(None, 1), metric(None, 2), metric(None, 3), metric("same"), metric("same", 9), metric("own")]
    for _ in range(1000):
        sent = data(*chance.choices(metrics, k=chance.randrange(4)))
        births = chance.choice([[OLD], [NEW], [OLD, NEW], []])
        one = message(sent, births, chance.choice([UNKNOWN, UNKNOWN, EARLIER, UNSURE]))
        assert used.definitions(one) == Interpreter().definitions(one)


def test_metrics_of_different_messages_are_put_together():
    declarations = Declarations()
    for alias in (1, 2):
        single = message(data(metric(None, alias)), [OLD])
        declarations.learn(single, Pb.FromString(Interpreter().definitions(single).payload))
    both = message(data(metric(None, 2), metric(None, 1)), [OLD])
    assert declarations.excerpt_for(both) == Interpreter().definitions(both).payload
    assert declarations.excerpt_for(message(data(metric(None, 1)), [NEW])) is None


def test_the_declarations_of_many_births_stay_within_the_limit():
    declarations = Declarations(bytes_max=5000)
    for number in range(200):
        one = message(data(metric(None, 1)), [nbirth(metrics=[metric(f"m{number}", 1)])])
        declarations.learn(one, Pb.FromString(Interpreter().definitions(one).payload))
        assert declarations.excerpt_for(one) is not None
    assert declarations.size < 6000
