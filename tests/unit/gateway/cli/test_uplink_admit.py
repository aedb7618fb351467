"""``uplink admit`` and ``dismiss``."""

import shlex
import tomllib

from gateway.manage.access.endpoint import Endpoint
from gateway.manage.operations.line_gateways import _command
from tests.support.process.command import Forebay
from tests.unit.gateway.manage.doctor.printed_commands import assert_works


def test_the_printed_command_has_only_options_that_exist():
    printed = _command("line 4", "secret", ["plant/#", "spBv1.0/#"], Endpoint("::1", 8883, True, ca_pem="PEM"))
    variable, *words = shlex.split(printed)
    assert variable == "FOREBAY_PASSWORD=secret" and "mqtts://[::1]:8883" in words
    assert_works(shlex.join(words))


def test_password_goes_to_a_new_file_and_a_dismissed_line_is_no_longer_listed(forebay: Forebay, tmp_path):
    (tmp_path / "data").mkdir()
    (settings := tmp_path / "forebay.toml").write_text('data_dir = "data"\n')
    admit = ("uplink", "admit", "lyon/line-4", "--topic", "#", "--host", "127.0.0.1", "--no-tls", "--out")
    assert forebay(*admit, "forebay.toml").code == forebay(*admit, "missing/secret").code == 1
    assert not (tmp_path / "data/passwd").exists(), "no password was lost"

    code, out, err = forebay(*admit, "secret")
    assert code == 0 and (tmp_path / "secret").read_text().strip() not in out + err
    assert (tmp_path / "secret").stat().st_mode & 0o777 == 0o600
    assert tomllib.loads(settings.read_text())["timestamp"]["trusted_users"] == ["lyon/line-4"]

    assert forebay("uplink", "dismiss", "lyon/line-5").code == 2
    assert forebay("uplink", "dismiss", "lyon/line-4").code == 0
    assert tomllib.loads(settings.read_text())["timestamp"]["trusted_users"] == []
