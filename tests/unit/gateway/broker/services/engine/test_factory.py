"""Creating the configured engine, and the errors if that fails."""

import importlib.util
import sys
from pathlib import Path
from unittest.mock import Mock

import pytest

from gateway.broker.services.engine import factory
from gateway.broker.services.engine.base.credentials import Files
from gateway.broker.services.engine.base.protocol import EngineRefused
from gateway.broker.services.engine.factory import identity, make
from gateway.common.settings.table import Settings, SettingsOrigins, load


def settings(folder: Path, *more: str, engine: str = "nats") -> Settings:
    given = (f"application_log.engine={engine}", f"data_dir={folder}")
    return load(SettingsOrigins(sets=(*given, *(f"application_log.{one}" for one in more))), {})


def test_gateway_identity_is_persisted_and_replaced_if_corrupt(tmp_path: Path) -> None:
    made = identity(tmp_path)
    assert identity(tmp_path) == made
    (tmp_path / "engine-identity").write_bytes(b"\xff")
    assert identity(tmp_path) != made
    assert len(identity(tmp_path)) == 8


@pytest.mark.parametrize("engine", ["nats", "kafka"])
def test_engine_is_created_despite_unreadable_credential_files(tmp_path: Path, engine: str) -> None:
    """The credential files are read at each connection attempt, not when the engine is created."""
    given = settings(tmp_path, "engine_user=u", f"engine_password_file={tmp_path}/there-is-none", engine=engine)
    assert make(given, lambda: None).name == engine


@pytest.mark.parametrize(("engine", "package"), [("nats", "nats"), ("kafka", "aiokafka")])
def test_missing_package_error_gives_the_pip_install_command(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, engine: str, package: str
) -> None:
    for name in [name for name in sys.modules if name.partition(".")[0] == package]:
        monkeypatch.delitem(sys.modules, name)
    for name in [name for name in sys.modules if name.startswith(f"gateway.broker.services.engine.{engine}")]:
        monkeypatch.delitem(sys.modules, name)
    monkeypatch.setitem(sys.modules, package, None)
    unused = importlib.util.module_from_spec(factory.__spec__)  # a copy whose lazy imports are not resolved yet
    factory.__spec__.loader.exec_module(unused)
    with pytest.raises(EngineRefused, match=rf'pip install "forebay\[{engine}\]"'):
        unused.make(settings(tmp_path, engine=engine), lambda: None)


def test_error_names_the_folder_if_the_identity_file_cannot_be_written(tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    with pytest.raises(EngineRefused, match=f"application_log: .*{tmp_path}/file"):
        make(settings(tmp_path / "file"), lambda: None)


def test_settings_reach_the_kafka_engine(tmp_path):
    given = "max_age=1h max_bytes=1GiB kafka.prefix=p kafka.pack=7 kafka.replication=3 kafka.tls=true engine_timeout=9s"
    options = make(settings(tmp_path, *given.split(), engine="kafka"), Mock())._options
    assert (options.retention_ms, options.retention_bytes, options.timeout_s) == (3_600_000, 1 << 30, 9)
    assert (options.prefix, options.pack, options.replication, options.login.tls) == ("p", 7, 3, True)


def test_one_tls_address_gives_the_nats_engine_its_certificates(tmp_path):
    files = {name: tmp_path / name for name in ("ca", "cert", "key")}
    given = Settings(
        data_dir=tmp_path,
        application_log_engine="nats",
        application_log_nats_servers=["nats://127.0.0.1:1", "tls://127.0.0.1:2"],
        **{f"application_log_engine_{name}": path for name, path in files.items()},
    )
    assert make(given, Mock())._options.login == Files(tls=True, **files)
