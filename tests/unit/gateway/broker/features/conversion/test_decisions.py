"""What a gateway sends along with a Sparkplug message."""

from tests.support.sparkplug.messages import T0, data, nbirth
from tests.support.sparkplug.two_tiers import Site, add_uplink, join
from tests.support.uplink.uplink_rig import settle


def test_birth_is_attached_once_to_each_connection_that_has_not_had_it():
    line, central = Site(), Site(trusted_time_users=["line"])
    add_uplink(line.broker)
    node = line.client()
    node.put(*nbirth())
    for seqs, attached in (((1, 2), 0), ((3, 4), 1), ((5, 6), 1)):
        link = join(line.broker, central.broker)
        settle(link)
        for seq in seqs:
            node.put(*data(T0 + seq, seq, seq))
        line.broker.advance(1000)
        sent = bytes(link.near.inbox)
        assert (sent.count(b"forebay-carried-sparkplug"), sent.count(b"forebay-carried-birth")) == (2, attached)
        settle(link)
        link.cut()


def test_birth_is_not_attached_if_the_packet_could_become_too_large():
    line, central = Site(), Site(trusted_time_users=["line"], max_packet_bytes=2000)
    node = line.client()
    node.put(*nbirth())
    add_uplink(line.broker)
    link = join(line.broker, central.broker)
    settle(link)
    node.put(*data(T0 + 1, 1, 1))
    sent = bytes(link.near.inbox)
    assert (sent.count(b"forebay-carried-sparkplug"), sent.count(b"forebay-carried-birth")) == (1, 0)
