import pytest

from tests.support.aged.fixtures import AGED
from tests.support.peers.databases import Influx, Postgres
from tests.system.outputs.site import OutputGateway
from tests.unit.gateway.cli.conftest import forebay as forebay


@pytest.fixture
def site(age, tmp_path, request):
    """The aged gateway, or a new one with the default quota."""
    if age == AGED:
        request.getfixturevalue("gateway_folder")
    with OutputGateway(tmp_path, existing=age == AGED) as made:
        yield made
    assert "Traceback" not in made.broker.log(), made.broker.log()


@pytest.fixture(params=[Influx, Postgres], ids=lambda server: server.type)
def database(request, shared_databases):
    return shared_databases.as_new(request.param)
