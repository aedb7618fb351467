"""A destination that 0.9.0 has served keeps its shape, and every other one gets today's."""

import tomllib

import pytest

from gateway.broker.store.db.totals import KEY_RUNNING
from gateway.broker.upgrade.destinations import keep_shapes, must_wait, stamp_rows, stored_record
from gateway.common.auth.policy import Access
from gateway.common.base.acl import READ, WRITE, Rule
from gateway.common.base.store_batch import Snapshot
from gateway.common.changes.snapshot import snapshot, values_of
from gateway.common.settings.earlier_settings import SHAPES_FILE
from gateway.common.settings.table import SettingsOrigins, load
from gateway.common.system.clock import KEY_WALL_MS

POSTGRESQL = '[[output]]\nname = "{}"\ntype = "postgresql"\nurl = "postgresql://ann@db/plant?sslmode=require"\n'
POSTGRESQL += 'topics = ["#"]\n'
ROWS = f"""{POSTGRESQL.format("pg")}
[[output]]
name = "influx"
type = "influxdb"
url = "http://db:8086"
database = "plant"
topics = ["#"]
[[collector]]
name = "raw"
product = "telegraf"
topics = ["#"]
[[collector]]
name = "points"
product = "telegraf"
topics = ["#"]
values = true
[[collector]]
name = "json"
topics = ["#"]
values = true
[[uplink]]
name = "hq"
addresses = ["mqtt://hq"]
rules = [{{ direction = "out", filter = "#" }}]
"""
FORMER = (False, False, "verify-full", False, False, False, False, False, "both")
PRESENT = (True, True, "require", True, True, True, True, True, "local")


def shape(settings):
    (pg, influx), (raw, points, json), (hq,) = settings.output[:2], settings.collector[:3], settings.uplink
    of_outputs = (pg.partitioned, pg.exact_times, pg.sslmode, influx.gateway_tag, influx.exact_times)
    return (*of_outputs, raw.values is not None, points.exact_times, json.sparkplug_values, hq.status_topics)


class Site:
    def __init__(self, folder, forebay):
        self.file, self.data, self._forebay = folder / "forebay.toml", folder / "data", forebay
        self.data.mkdir()
        self.file.write_text(f'data_dir = "{self.data}"\n{ROWS}')
        self.snapshot = Snapshot()

    def settings(self):
        return load(SettingsOrigins(self.file), {})

    def append(self, text):
        self.file.write_text(self.file.read_text() + text)

    def command(self, line):
        done = self._forebay(*line.split(), "-c", str(self.file))
        assert done.code == 0, done.err
        return done.out

    def run_earlier_release(self):
        (self.data / "forebay.db").touch()
        self.snapshot.meta[KEY_RUNNING] = 0
        self.snapshot.sessions = [(1, row.client_id, 0, 0, 0) for row in self.settings().output]
        self.snapshot.meta[KEY_WALL_MS] = self.snapshot.meta.get(KEY_WALL_MS, 0) + 1000

    def start(self):
        settings = self.settings()
        keep_shapes(settings, self.snapshot)
        self.run_earlier_release()
        stored, wall_ms = stored_record(self.snapshot), self.snapshot.meta[KEY_WALL_MS]
        self.snapshot.meta |= stamp_rows(settings, stored, wall_ms)
        assert settings == self.settings(), "a command sees what the broker runs"
        return settings


@pytest.fixture
def site(tmp_path, forebay):
    return Site(tmp_path, forebay)


@pytest.fixture
def upgraded(site):
    site.run_earlier_release()
    site.start()
    return site


def test_new_gateway_gives_hand_written_rows_the_present_shape(site):
    assert [shape(site.start()) for _ in range(2)] == [PRESENT, PRESENT]


def test_served_rows_keep_their_shape_get_the_safe_delivery_and_leave_the_file_alone(site):
    site.run_earlier_release()
    text = site.file.read_text()
    assert shape(site.settings()) == FORMER, "also for a command before the first start"
    assert [shape(site.start()) for _ in range(2)] == [FORMER, FORMER]
    settings = site.settings()
    assert all(rule.queue_qos0 and rule.keep_queue for rule in settings.collector)
    assert (settings.uplink[0].queue_qos0, settings.uplink[0].catch_up) == (True, "paced")
    assert site.file.read_text() == text


def test_row_that_is_written_after_the_upgrade_gets_the_present_shape(upgraded):
    upgraded.append(POSTGRESQL.format("new"))
    settings = upgraded.start()
    assert (shape(settings), settings.output[2].partitioned, settings.output[2].exact_times) == (FORMER, True, True)


def test_output_that_has_never_run_keeps_only_its_tls_check(site):
    site.run_earlier_release()
    site.append(POSTGRESQL.format("new"))
    new = site.start().output[2]
    assert (new.partitioned, new.exact_times, new.sslmode) == (True, True, "verify-full")


def test_rows_of_an_old_backup_keep_their_shape_also_on_a_gateway_that_has_run(site):
    site.start()
    site.snapshot = Snapshot()
    site.run_earlier_release()
    assert shape(site.start()) == FORMER


def test_after_a_rollback_only_the_rows_that_it_has_added_get_the_former_shape(site):
    site.start()
    site.append(POSTGRESQL.format("new"))
    site.run_earlier_release()
    settings = site.start()
    assert (shape(settings), settings.output[2].partitioned) == (PRESENT, False)


def test_start_without_the_settings_file_decides_nothing(site):
    site.run_earlier_release()
    assert must_wait(load(SettingsOrigins(options=(("data_dir", str(site.data)),)), {}), site.snapshot)
    assert not must_wait(site.settings(), site.snapshot)


@pytest.mark.parametrize("content", [None, b"", b"[1]", b'{"output": {"pg": 1}}', b"{}"])
def test_store_renews_a_lost_copy_as_after_a_restore_of_only_the_data(upgraded, content):
    upgraded.append(POSTGRESQL.format("new"))
    upgraded.start()
    record = upgraded.data / SHAPES_FILE
    record.unlink()
    if content is not None:
        record.write_bytes(content)
    settings = upgraded.start()
    assert (shape(settings), settings.output[2].partitioned) == (FORMER, True)


def test_kept_key_gives_way_to_a_preset(upgraded):
    upgraded.command("uplink set hq --preset hivemq")
    assert upgraded.start().uplink[0].status_topics == "local"


def test_shape_is_kept_although_the_record_cannot_be_written(site):
    site.run_earlier_release()
    (site.data / SHAPES_FILE).mkdir()
    settings = site.settings()
    with pytest.raises(IsADirectoryError):
        keep_shapes(settings, site.snapshot)
    assert shape(settings) == shape(site.settings()) == FORMER


def test_destination_that_is_added_under_a_former_name_gets_the_present_shape(upgraded):
    upgraded.file.write_text(f'data_dir = "{upgraded.data}"\n')
    upgraded.command("output add postgresql pg postgresql://ann@db/plant?sslmode=require -t #")
    upgraded.command("output add influxdb influx http://db:8086 --database plant -t #")
    for words in ("telegraf raw", "telegraf points", "other json --values"):
        upgraded.command(f"collector add {words} -t #")
    upgraded.command("uplink add hq mqtt://hq --out #")
    assert shape(upgraded.start()) == PRESENT


def test_owner_can_give_up_a_kept_shape_and_is_told_the_effect(upgraded):
    assert "under other names" in upgraded.command("output set influx --gateway-tag --exact-times --dry-run")
    upgraded.command("output set influx --gateway-tag --exact-times")
    upgraded.command("output set pg --partitioned --exact-times --libpq-url")
    upgraded.command("collector set raw --values")
    upgraded.command("collector set points --exact-times")
    upgraded.command("collector set json --sparkplug-values")
    upgraded.command("uplink set hq --set status_topics=local")
    assert shape(upgraded.start()) == PRESENT
    exported = upgraded.command("config export")
    upgraded.file.write_text(f'data_dir = "{upgraded.data}"\n{exported}')
    assert shape(upgraded.start()) == PRESENT, "an export does not bring the kept shape back"


def test_other_changes_keep_the_shape(upgraded):
    upgraded.command("output set pg --url postgresql://ann@other/plant?sslmode=require")
    for name in ("raw", "points", "json"):
        upgraded.command(f"collector set {name} -t # -t more")
    upgraded.command("collector set raw --timestamp")
    upgraded.command("collector set raw --no-timestamp")
    assert shape(upgraded.start()) == FORMER


def test_export_carries_the_shape_and_the_unchanged_file_shows_no_drift(upgraded, tmp_path):
    upgraded.command(f"config diff {upgraded.file}")
    exported = tmp_path / "plant.toml"
    exported.write_text(f'data_dir = "{tmp_path}/other"\n' + upgraded.command("config export"))
    assert shape(load(SettingsOrigins(exported), {})) == FORMER


def test_sparkplug_host_can_connect_as_before(site):
    site.append('[[collector]]\nname = "scada"\ntopics = ["spBv1.0/#"]\n')
    access = Access(site.data / "access.toml")
    with access.change():
        access.rules.append(Rule(True, READ | WRITE, "spBv1.0/STATE/host", "scada"))
    site.run_earlier_release()
    scada = site.start().collector[3]
    assert (scada.keep_queue, scada.by_login, scada.queue_qos0) == (False, False, True)


def test_file_with_retired_keys_loads_on_a_new_gateway_and_its_telegraf_keeps_raw_payloads(tmp_path):
    file = tmp_path / "forebay.toml"
    file.write_text(f"""store.format = "compatible"
collector = [
  {{ name = "t", product = "telegraf", grow_window = true }},
  {{ name = "nr", product = "node-red", grow_window = true }},
]
client_type = [{{ username = "nr", type = "application", drain_rate = 100 }}]
{ROWS[ROWS.index("[[uplink]]") :]}catch_up = "undecided"
""")
    settings = load(SettingsOrigins(file), {})
    assert (settings.collector[0].values, settings.uplink[0].catch_up) == (None, "paced")
    assert [one.is_paced for one in settings.limits().declared] == [False, True]
    assert "grow_window" in tomllib.loads(file.read_text())["collector"][0]
    values = values_of(file.read_text())
    assert snapshot(values) == values, "or the record of changes would report an edit of each retired key"
