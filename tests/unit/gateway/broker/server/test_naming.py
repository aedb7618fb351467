"""Which name an output or uplink takes, and that it keeps that name."""

from unittest import mock

import pytest

from gateway.broker.server.naming import Naming
from gateway.broker.services.uplink.core_config import client_id_of
from gateway.broker.store.db.totals import KEY_RUNNING
from gateway.common.base.store_batch import Snapshot
from gateway.common.settings.gateway_name import TAKEN_NAMES_FILE, name_in_rows, random_name
from gateway.common.settings.table import SettingsError, SettingsOrigins, load
from gateway.common.util.log import Log

OUTPUT = '[[output]]\nname = "{}"\ntype = "influxdb"\nurl = "http://db:8086"\ndatabase = "d"\ntopics = ["#"]\n'
UPLINK = '[[uplink]]\nname = "{}"\naddresses = ["mqtt://hub"]\nrules = [{{ filter = "#", direction = "out" }}]\n'


def settings_of(folder, name, *destinations):
    rows = "".join(OUTPUT.format(one) + UPLINK.format(one) for one in destinations)
    (folder / "forebay.toml").write_text(f"name = '{name}'\ndata_dir = '{folder}'\n{rows}")
    return load(SettingsOrigins(config=folder / "forebay.toml"), {})


def started(folder, name, *destinations, snapshot=None):
    settings, naming = settings_of(folder, name, *destinations), Naming(mock.Mock(spec=Log))
    naming.start(settings, snapshot or Snapshot())
    return naming, settings


def names(settings):
    return [name_in_rows(row, settings.data_dir) for row in settings.output]


def test_new_destinations_take_the_name_and_existing_ones_keep_theirs(tmp_path):
    naming, settings = started(tmp_path, "", "old")
    drawn = random_name(settings.data_dir)
    assert names(settings) == [drawn]
    naming.reload(settings := settings_of(tmp_path, "lyon/line-4", "old", "new"))
    assert names(settings) == [drawn, "lyon/line-4"]
    _, settings = started(tmp_path, "paris", "old", "new", "newest")
    assert names(settings) == [drawn, "lyon/line-4", "paris"]
    assert [client_id_of(row, "1f") for row in settings.uplink] == [
        "forebay-1f-old",
        "forebay-lyon-line-4-1f-new",
        "forebay-paris-1f-newest",
    ]


def test_destination_that_is_added_again_is_new(tmp_path):
    naming, _ = started(tmp_path, "", "db")
    naming.reload(settings_of(tmp_path, "lyon"))
    naming.reload(settings := settings_of(tmp_path, "lyon", "db"))
    assert names(settings) == ["lyon"]


def test_destination_of_the_previous_release_keeps_the_random_name(tmp_path):
    snapshot = Snapshot()
    snapshot.meta[KEY_RUNNING] = 0
    _, settings = started(tmp_path, "lyon", "db", snapshot=snapshot)
    assert names(settings) == [random_name(tmp_path)]
    assert client_id_of(settings.uplink[0], "1f") == "forebay-1f-db"


@pytest.mark.parametrize("record", [None, "[", "[]"])
def test_backup_without_a_readable_record_keeps_the_random_name(tmp_path, record):
    drawn = random_name(tmp_path)
    if record is not None:
        (tmp_path / TAKEN_NAMES_FILE).write_text(record)
    assert names(started(tmp_path, "lyon", "db")[1]) == [drawn]


def test_start_without_the_settings_file_forgets_no_name(tmp_path):
    started(tmp_path, "lyon", "db")
    Naming(mock.Mock(spec=Log)).start(load(SettingsOrigins(), {"FOREBAY_DATA_DIR": str(tmp_path)}), Snapshot())
    assert names(started(tmp_path, "paris", "db")[1]) == ["lyon"]


@pytest.mark.parametrize("name", ["x" * 65, " lyon", "lyon:4", "lyon\\4"])
def test_name_that_no_tag_or_login_can_hold_is_refused(tmp_path, name):
    with pytest.raises(SettingsError, match="expected a name such as lyon/line-4"):
        settings_of(tmp_path, name)
