"""Internal client ids on the pages."""

from gateway.web.views.names import named


def test_internal_ids_are_replaced_in_names_and_sentences_but_not_within_other_names():
    ids = ["$sparkplug/mapping", "$uplink/central", "$sparkplug/uplink/a", "$dead/$sparkplug/host", "a$uplink/b"]
    assert list(map(named, ids)) == ["mappings", "uplink central", "Sparkplug host behind uplink a", *ids[3:]]
    assert named("3 messages are missing for $sparkplug/decoded") == "3 messages are missing for decoded topics"
