"""A copy of a gateway replaces no row of the other one in a real database."""

import shutil

import pytest

from gateway.common.status.failures import NAME_TAKEN
from tests.support.process.configured_gateway import ConfiguredGateway
from tests.system.outputs.site import publish
from tests.system.outputs.stored_values import T, store, wait_for_mark

READINGS = 10
RENAMING = {"postgresql": "--gateway-name ", "influxdb": "--tag gateway="}


def press(gateway, first):
    publish(
        gateway.broker.port, [("plant/press", {"timestamp": T + 1000 * n, "force": first + n}) for n in range(READINGS)]
    )


def forces_by_gateway(database):
    if database.type == "postgresql":
        rows = database.query("SELECT gateway, value FROM forebay_values WHERE name = 'force'")
    else:
        points = database.query("SELECT gateway, value FROM history_values WHERE metric = 'force'")
        rows = [(point["gateway"], point["value"]) for point in points]
    return {name: sorted(value for of, value in rows if of == name) for name, _ in rows}


def steps_of(gateway):
    return {reason["code"]: reason["next_step"] for reason in gateway.json("status")["health"]["reasons"]}


def clone(site, folder):
    """Copy the files of a stopped gateway, as with its card."""
    shutil.copytree(site.folder, folder, ignore=shutil.ignore_patterns("*.sock"))
    made = site.enter_context(ConfiguredGateway(folder))
    made.config.write_text(site.config.read_text().replace(str(site.folder), str(folder)))
    return made


def status_of(gateway):
    return gateway.ask("status")["outputs"][0]


@pytest.mark.parametrize("first_to_start", ["original", "copy"])
def test_a_twin_holds_its_values_and_a_new_name_releases_them(site, database, tmp_path_factory, first_to_start):
    site.run("config set name=line-1")
    site.add_output(database)
    store(site, 1.5)
    wait_for_mark(site, database)
    site.broker.sigterm()
    copy = clone(site, tmp_path_factory.mktemp("copy") / "gateway")
    first, second = (site, copy) if first_to_start == "original" else (copy, site)
    first.start_with_child_processes()
    press(first, 100)
    written = {"line-1": list(range(100, 100 + READINGS))}
    first.until(lambda: forces_by_gateway(database) == written, "the first one writes, without any action")

    second.start_with_child_processes()
    press(second, 900)
    option = RENAMING[database.type]
    first.until(lambda: status_of(first).get("has_twin"), "the first one notices the second")
    second.until(lambda: option in steps_of(second).get("output_failing", ""), "the second one names the command")
    first.until(lambda: option in steps_of(first).get("output_twin", ""), "so does the first one")

    second.broker.kill9()
    first.broker.kill9()
    second.start_with_child_processes()
    second.until(lambda: status_of(second).get("error_code") == NAME_TAKEN, "it holds although it is alone")
    first.start_with_child_processes()
    first.until(lambda: status_of(first)["state"] == "connected", "the first one goes on")
    assert forces_by_gateway(database) == written

    second.run(f"output set {option}line-2 history")
    written["line-2"] = list(range(900, 900 + READINGS))
    second.until(lambda: forces_by_gateway(database) == written, "the held values arrive under the new name")
    second.until(lambda: "output_failing" not in steps_of(second), "its problem ends")
    assert "lacks the rows" not in first.broker.log() + second.broker.log()
    assert "Traceback" not in copy.broker.log()
