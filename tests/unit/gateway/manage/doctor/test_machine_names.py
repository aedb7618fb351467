"""People's names in the place of client ids."""

from gateway.common.problems import catalogue
from gateway.manage.doctor.finding import Flow, finding_of
from gateway.manage.doctor.machine_names import MachineNames


def source(name, kind, topic, *client_ids, **keys):
    clients = [{"client_id": client_id} for client_id in client_ids]
    return {"name": name, "kind": kind, "topics": [topic], "clients": clients, **keys}


def flow(publisher, *topics):
    return Flow(publisher, topics, len(topics), "db", (1,), 1, 1, "yes", "")


SOURCES = [
    source("p4", "device", "press/#", "a", label="Press \\1"),
    source("hall", "device", "hall/#", "own", "guest", own_clients=["own"]),
    source("G/N", "node", "spBv1.0/G/+/N/#"),
    source("yard/#", "topics", "yard/#"),
]
FLOWS = [flow("edge", "spBv1.0/G/NDATA/N"), flow("hub", "press/x", "hall/x"), flow("scale", "yard/x")]


def test_a_client_has_the_name_of_its_one_machine():
    names = MachineNames(SOURCES, FLOWS)
    expected = {"a": "Press \\1", "own": "hall", "guest": "guest", "edge": "G/N", "hub": "hub", "scale": "scale"}
    assert {client_id: names.of_client(client_id) for client_id in expected} == expected


def test_other_words_and_a_text_about_the_id_stay():
    names = MachineNames(SOURCES)
    rows = (catalogue.PUBLISHER_CLEAN_SESSION, catalogue.PUBLISHER_RANDOM_ID)
    assert [names.what(finding_of(row.found("a", fix="").at(publisher="a"))) for row in rows] == [
        "Press \\1 has no persistent session",
        "the client id a changes at every start",
    ]
