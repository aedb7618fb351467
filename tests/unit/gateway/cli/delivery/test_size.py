"""``forebay size``: estimates from given and measured rates, and writing the resulting settings."""

import dataclasses
import json
import tomllib
from pathlib import Path
from typing import Any

import pytest

from gateway.cli.common.options import UsageError
from gateway.cli.delivery.size import measured
from gateway.common.system.boards import board
from gateway.common.system.commit_pacer import earned_per_s
from gateway.common.system.disk_info import Mount
from gateway.common.util import units
from gateway.connectors.inputs.broker_link import payload_of
from gateway.connectors.inputs.model import Sample
from gateway.manage.commission.queued_load import Measured
from gateway.manage.commission.sizing import Load
from gateway.manage.operations import machine
from tests.support.mqtt.wire import Wire
from tests.support.process.command import Forebay
from tests.support.process.harness import Broker
from tests.unit.gateway.cli.scripted import Scripted, printed


def test_size_is_estimated_from_given_rates(forebay: Forebay) -> None:
    code, out, err = forebay("size", "--rate", "50", "--payload", "200", "--board", "pi-4", "--outage", "3d")
    assert (code, err) == (0, "")
    for word in ("disk limit", "years", "RAM", "drained in", "Raspberry Pi 4", "12960000 messages"):
        assert word in out, word


def test_json_output_reports_a_load_that_does_not_fit(forebay: Forebay) -> None:
    code, out, _ = forebay(
        "size", "--rate", "1000", "--payload", "10000", "--outage", "7d", "--board", "pi-4", "--json"
    )
    told = json.loads(out)
    assert code == 1
    assert told["fits"] is False
    assert told["load"]["rate"] == 1000
    assert told["longest_s"] < 7 * 86_400


def test_short_flash_life_and_a_quota_above_the_default_are_warnings(forebay: Forebay) -> None:
    load = ("size", "--rate", "200", "--sparkplug", "--board", "pi-4", "--payload", "1200")
    code, out, _ = forebay(*load, "--outage", "3d", "--batching")
    assert code == 0 and out.count("WARNING") == 2
    told = json.loads(forebay(*load, "--outage", "3d", "--batching", "--json").out)
    wear, quota = told["warnings"]
    assert told["fits"] and "wears out" in wear and "no room for its second copy" in quota
    assert json.loads(forebay(*load, "--endurance", "100TB", "--json").out)["warnings"] == []


def test_number_of_tags_gives_the_payload_and_the_growth_of_the_database(forebay: Forebay) -> None:
    def estimate(*options: str) -> dict[str, Any]:
        return json.loads(forebay("size", "--rate", "10", "--tags-per-message", "200", "--json", *options).out)

    poll = payload_of([Sample(f"Temperature{number}", 21.5, 1769860800000, 192, "°C") for number in range(200)])
    assert estimate()["load"]["payload"] == pytest.approx(len(poll), rel=0.1)
    assert estimate("--sparkplug")["load"]["payload"] == 200 * 40
    given = estimate("--payload", "3000")
    assert given["load"]["payload"] == 3000
    assert given["postgresql_bytes_day"] == estimate()["postgresql_bytes_day"] == 2000 * 86_400 * 12


def test_guessed_number_of_tags_is_marked(forebay: Forebay) -> None:
    assert "8 guessed from the payload size" in forebay("size", "--rate", "1", "--payload", "200").out
    assert "guessed" not in forebay("size", "--rate", "1", "--tags-per-message", "8").out


def test_default_sparkplug_payload_size_matches_the_benchmark(forebay: Forebay) -> None:
    told = json.loads(forebay("size", "--rate", "500", "--sparkplug", "--board", "pi-4", "--json").out)
    assert told["disk_per_message"] == pytest.approx(235, rel=0.1)


@pytest.mark.parametrize(
    ("product", "options", "prompt"),
    [("telegraf", (), False), ("telegraf", ("--no-batching",), True), ("ignition", (), True)],
)
def test_batching_assumption_depends_on_the_declared_collectors(
    forebay: Forebay, tmp_path: Path, product: str, options: tuple[str, ...], prompt: bool
) -> None:
    file = tmp_path / "forebay.toml"
    file.write_text(f'[[collector]]\nname = "h"\nclient_id = "h"\nproduct = "{product}"\ntopics = ["t/#"]\n')
    told = json.loads(forebay("size", "--rate", "50", "--json", "-c", str(file), *options).out)
    assert told["load"]["prompt"] is prompt


def test_endurance_option_changes_the_flash_lifetime(forebay: Forebay) -> None:
    usual = json.loads(forebay("size", "--rate", "50", "--json").out)
    other = json.loads(forebay("size", "--rate", "50", "--endurance", "10TiB", "--json").out)
    assert other["years"] < usual["years"]


def test_flash_wear_is_shown_for_online_and_offline_collectors(forebay: Forebay) -> None:
    told = json.loads(forebay("size", "--rate", "50", "--json").out)
    assert told["flash_year_online"] < told["flash_year"] < told["flash_year_away"]
    for option, end in (("0", "flash_year_online"), ("365", "flash_year_away")):
        other = json.loads(forebay("size", "--rate", "50", "--away", option, "--json").out)
        assert other["flash_year"] == pytest.approx(told[end])
    lines = forebay("size", "--rate", "50").out
    assert "destinations online" in lines and "destinations offline" in lines


def test_settings_are_written_to_the_file(forebay: Forebay, tmp_path: Path) -> None:
    file = tmp_path / "forebay.toml"
    file.write_text("# ours\nstore.max_bytes = 2000000\n")
    assert forebay("size", "--rate", "50", "--write", "-c", str(file)).code == 0
    assert tomllib.loads(file.read_text())["store"]["max_bytes"].endswith("MiB")
    assert "# ours" in file.read_text()
    assert forebay("config", "check", "-c", str(file)).code == 0


@pytest.mark.parametrize(
    ("arguments", "words"),
    [
        ((), "--rate"),
        (("--rate", "1", "--board", "cray"), "--board cray: expected one of beaglebone"),
        (("--rate", "1", "--endurance", "much"), "--endurance much: expected"),
        (("--rate", "1", "--outage", "0"), "--outage 0: expected"),
        (("--rate", "1", "--write"), "--config"),
    ],
)
def test_wrong_usage_gives_a_one_line_error(forebay: Forebay, arguments: tuple[str, ...], words: str) -> None:
    result = forebay("size", *arguments)
    assert result.code == 2
    assert words in result.err and result.err.count("\n") == 1


def test_load_is_measured_on_a_running_broker(forebay: Forebay, tmp_path: Path) -> None:
    with Broker(tmp_path / "data") as broker:
        data = ("--data-dir", str(tmp_path / "data"))
        result = forebay("size", "--measure", "1s", *data)
        assert result.code == 2
        assert "nothing was published" in result.err
        with Wire.connect(broker.port, "h", clean=False) as wire:
            wire.subscribe("#", qos=1)
    assert forebay("size", "--measure", "1s", *data).code == 3


def test_load_is_computed_from_two_status_reports() -> None:
    def status(count: int, size: int) -> dict[str, Any]:
        counters = {f"received_qos{qos}": count if qos == 1 else 0 for qos in (0, 1, 2)}
        counters |= {f"received_bytes_qos{qos}": size if qos == 1 else 0 for qos in (0, 1, 2)}
        return {"counters": counters, "connections": 7, "sessions": {"persistent": 2}}

    found = measured(Load(rate=0, payload=0, collectors=3), status(10, 1000), status(110, 21_000), 10)
    assert (found.rate, found.payload, found.connections, found.collectors) == (10, 200, 7, 2)
    with pytest.raises(UsageError, match="nothing was published"):
        measured(Load(rate=0, payload=0), status(10, 1000), status(10, 1000), 10)


def test_btrfs_is_detected_and_its_writes_are_counted(forebay: Forebay, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(machine, "mount_of", lambda path: Mount(file_system="btrfs"))
    load = ("size", "--rate", "1", "--board", "x86", "--json")
    btrfs, ext4 = json.loads(forebay(*load).out), json.loads(forebay(*load, "--no-btrfs").out)
    assert btrfs["written_per_message"] - ext4["written_per_message"] == pytest.approx(109 * 1024, rel=0.01)
    assert btrfs["years"] < ext4["years"]
    assert "btrfs" in btrfs["warnings"][0] and not ext4["warnings"]


def test_history_reaches_less_far_and_wears_more_at_a_higher_rate(forebay: Forebay) -> None:
    slow, fast = (
        json.loads(forebay("size", "--rate", rate, "--board", "pi-4", "--json").out) for rate in ("10", "5000")
    )
    assert round(slow["history_s"] / fast["history_s"]) == 500
    assert 0 < slow["history_written_s"] < earned_per_s(board("pi-4")) < fast["history_written_s"]


def test_history_writes_the_same_for_a_batching_collector(forebay: Forebay) -> None:
    load = ("size", "--rate", "100", "--board", "pi-4", "--json")
    prompt, batching = json.loads(forebay(*load).out), json.loads(forebay(*load, "--batching").out)
    assert batching["history_written_s"] == prompt["history_written_s"]


@pytest.mark.parametrize(
    ("rate", "months", "months_without_history", "life_without_history"),
    [("150", 17, 27, "2.3 years"), ("200", 12, 20, "20 months")],
)
def test_wear_warning_gives_the_flash_life_with_and_without_the_history(
    forebay: Forebay, rate: str, months: int, months_without_history: int, life_without_history: str
) -> None:
    told = json.loads(forebay("size", "--rate", rate, "--sparkplug", "--batching", "--board", "pi-4", "--json").out)
    (warning,) = told["warnings"]
    assert f"wears out in about {months} months ({life_without_history} with the history off)" in warning
    assert (round(told["years_with_history"] * 12), round(told["years"] * 12)) == (months, months_without_history)


@pytest.mark.parametrize("load", ["--rate 50 --away 365", "--rate 100 --batching --away 60"])
def test_history_causes_no_wear_while_the_collectors_are_offline(forebay: Forebay, load: str) -> None:
    told = json.loads(forebay("size", "--board", "pi-4", "--json", *load.split()).out)
    assert told["years"] >= told["years_with_history"] > 0.8 * told["years"] > 2


SHARING = {"store": {"pacing": {"shared": True}}}  # the status of a gateway whose publishers share commits


def estimate(options, accepted_years="10", **status):
    answers = {"machine.board": {"board": "pi-4"}, "collectors.list": [], "broker.status": SHARING | status}
    answers["config.running"] = {"store.accepted_life_years": accepted_years}
    return Scripted(answers).run(f"size --rate 10 {options}")


@pytest.mark.parametrize(
    ("accepted_years", "shared", "warns"), [("10", True, True), ("3", True, False), ("10", False, False)]
)
def test_wear_warning_begins_where_the_gateway_would_report_the_load(accepted_years, shared, warns):
    told = estimate("--rate 4 --retained --waiting --json", accepted_years, store={"pacing": {"shared": shared}})
    sized = json.loads(told.out)
    assert 3 < sized["years_with_history"] < 10
    assert any(f"about {sized['years_with_history']:.1f} years" in text for text in sized["warnings"]) == warns


def test_own_board_has_the_gateways_storage_and_endurance():
    def years(options="", **board):
        answers = {"machine.board": {"board": "pi-5", **board}, "collectors.list": [], "broker.status": SHARING}
        answers["config.running"] = {}
        return json.loads(Scripted(answers).run(f"size --rate 10 --json {options}").out)["years"]

    card = {"name": "mmcblk0", "storage": "sd"}
    assert years(disk=card) == pytest.approx(years("--board pi-4"), rel=0.05)
    assert years(disk=card) < years(disk=None) / 10
    assert years(disk=card, endurance_bytes=100 << 40) == years("--endurance 100TiB", disk=card) > years(disk=card)
    assert years("--board x86", disk=card, endurance_bytes=1 << 40) == years("--board x86")


def test_waiting_publishers_cost_a_commit_for_each_message_also_with_prompt_collectors():
    prompt, waiting = (json.loads(estimate(f"--json {option}").out) for option in ("", "--waiting"))
    assert waiting["written_s_online"] > 10 * 4096 > 10 * prompt["written_s_online"]


@pytest.mark.parametrize(
    ("options", "status", "load"),
    [
        ("", {"mapping": [1], "replays": [1]}, {"mapped": True, "replayed": True}),
        ("--no-mapping", {"mapping": [1], "replays": [1]}, {"mapped": False, "replayed": False}),
        ("--sparkplug", {"mapping": [1], "replays": [1]}, {"mapped": False, "replayed": True}),
        ("--qos0", {"store": {"pacing": {"shared": False}}}, {"shared": False, "qos0": True, "retained": False}),
        ("--board x86 --waiting", {"store": {"pacing": {"shared": False}}}, {"shared": True, "waiting": True}),
        (
            "--sessions 2 --connections 3 --burst 4 --away 6",
            {},
            {"collectors": 2, "connections": 3, "burst": 4, "away_days": 6},
        ),
    ],
)
def test_load_follows_the_options_and_then_the_gateway(options, status, load):
    assert json.loads(estimate(f"{options} --json", **status).out)["load"].items() >= load.items()


def test_a_load_beyond_the_processor_does_not_fit(forebay: Forebay) -> None:
    def sized(options):
        code, out, _ = forebay("size", *options.split(), "--json")
        return code, json.loads(out)

    polls = "--rate 50 --tags-per-message 200 --plcs modbus=50"
    code, found = sized(f"{polls} --board pi-3")
    assert (code, found["busiest_process"]) == (1, "the process that reads 50 Modbus PLCs")
    assert "processor of the Raspberry Pi 3 B+ is too slow" in found["warnings"][0]
    assert sized(f"{polls} --board pi-5")[0] == 0
    assert sized("--rate 5 --tags-per-message 200 --plcs modbus=50 --board pi-3")[0] == 0
    code, found = sized("--rate 6000 --tags-per-message 1 --outage 1m --board pi-3")
    assert (code, found["busiest_process"]) == (1, "the broker")
    few, many = (sized(f"--rate 100 --connections {count} --board pi-3")[1] for count in (10, 5000))
    assert many["load"]["processor_share"] > 2 * few["load"]["processor_share"]


def test_the_drain_follows_the_board_and_the_values_in_a_message(forebay: Forebay) -> None:
    def values_per_s(options, tags):
        out = forebay("size", "--rate", "1", "--tags-per-message", str(tags), *options.split(), "--json").out
        return tags * json.loads(out)["load"]["drain"]

    assert 16_500 < values_per_s("--board pi-4", 8) < 66_000  # measured: 33,000
    assert values_per_s("--board pi-3 --drain 5000", 200) < 0.6 * values_per_s("--board pi-4", 200) < 66_000


def test_table_has_the_figures_of_the_json_in_their_units():
    sized = json.loads(estimate("--drain 20 --json").out)
    rows = dict(line.split("|") for line in printed(estimate("--drain 20")))
    assert rows["outage"] == "8 h 0 min: 288000 messages"
    assert rows["drained in"] == "8 h 0 min, at 20 messages/s"
    for name, key in {
        "disk limit": "default_s",
        "longest outage": "longest_s",
        "history": "history_s",
    }.items():
        assert units.span(1000 * sized[key]) in rows[name]
    for name, key in {
        "writes, offline": "written_s_away",
        "writes, online": "written_s_online",
        "destinations online": "flash_year_online",
        "destinations offline": "flash_year_away",
    }.items():
        assert rows[name].startswith(units.size(round(sized[key])))


@pytest.mark.parametrize("measured_gb", [0.53, 0.76], ids=["running", "with a stop"])
def test_estimate_without_a_gateway_fits_a_line_with_an_output(forebay: Forebay, measured_gb: float) -> None:
    sized = json.loads(forebay("size", "--rate", "50", "--payload", "410", "--board", "pi-4", "--json").out)
    day_gb = (sized["written_s_online"] + sized["history_written_s"]) * 86_400 / 1e9
    assert day_gb == pytest.approx(measured_gb, rel=0.3)


@pytest.mark.parametrize("setting", ["", 'store.max_bytes = "200MiB"'])
@pytest.mark.parametrize(("rate", "code"), [("1", 0), ("500", 0), ("500000", 1)])
def test_writing_only_ever_raises_the_disk_limit(forebay: Forebay, setting, rate, code):
    Path("f.toml").write_text(setting + "\n")
    result = forebay("size", "--rate", rate, "--board", "pi-4", "--write", "-c", "f.toml")
    assert (result.code, "does not fit" in result.err) == (code, code == 1)
    limit = tomllib.loads(Path("f.toml").read_text()).get("store", {}).get("max_bytes")
    if rate == "500000" or (setting and rate == "500"):
        assert int(limit.removesuffix("MiB")) > 200
    else:
        assert limit == ("200MiB" if setting else None)


def test_measured_sparkplug_decides_the_defaults_for_mapping_and_host(monkeypatch):
    monkeypatch.setattr(
        "gateway.cli.delivery.size._measured",
        lambda load, *_: Measured(dataclasses.replace(load, sparkplug=True), None, ""),
    )
    for mapping in ([], [1]):
        load = json.loads(estimate("--measure 1s --json", mapping=mapping, replays=[1]).out)["load"]
        assert (load["mapped"], load["replayed"]) == (False, True)


@pytest.mark.parametrize(
    ("plcs", "code", "words"),
    [
        ("modbus=256", 0, "MiB for 256"),
        ("opc.tcp=30", 1, "too little RAM"),
        ("modbus=257", 2, "at most 256"),
        ("50", 2, "modbus=50"),
    ],
)
def test_plcs_count_in_the_memory(forebay: Forebay, plcs: str, code: int, words: str) -> None:
    result = forebay("size", "--rate", "5", "--board", "pi-4", "--plcs", plcs)
    assert result.code == code
    assert words in result.out + result.err


def test_measured_plcs_give_their_number_of_tags(monkeypatch):
    monkeypatch.setattr(
        "gateway.cli.delivery.size._measured",
        lambda load, *_: Measured(dataclasses.replace(load, payload=150), None, "", plc_tags=2),
    )
    assert " 2 estimated from the PLCs' counts" in estimate("--measure 1s").out
