import pytest

from gateway.appliance import backups
from gateway.common.settings.table import Settings


def test_backup_has_the_state_and_nested_files_but_no_leftovers_of_a_restore(tmp_path):
    wanted = [
        "passwd",
        "access.toml",
        backups.TOKENS,
        backups.UPLINKS,
        backups.RANDOM_NAME_FILE,
        backups.TAKEN_NAMES_FILE,
        "ca/issued/a.crt",
        "certs/b",
        "profiles/c",
        "named.crt",
    ]
    for name in (*wanted, "ca/ca.key.before-restore", "mosquitto.db"):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).touch()
    settings = Settings(
        data_dir=tmp_path, tls_cert=tmp_path / "named.crt", import_mosquitto_db=tmp_path / "mosquitto.db"
    )
    assert set(backups._files(settings, pytest.fail)) == {tmp_path / name for name in wanted}
