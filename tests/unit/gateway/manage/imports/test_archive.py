"""The archive carries each file that the settings name."""

import io
import json
import zipfile

import pytest

from gateway.broker.imports.table import ImportFileError
from gateway.manage.imports import archive


def test_every_path_is_replaced():
    def naming(path):
        files = ["password_file", "tls.cert", "tls.key", "tls.client_ca", "tls.crl", "import.mosquitto_db"]
        return dict.fromkeys(files, path) | {
            "realm": [{"password_file": path}, {"password_file": ""}],
            "uplink": [{"name": "u", "ca": path, "cert": path, "key": path}],
        }

    assert archive.with_files(naming("old"), lambda _: "new") == naming("new")


def test_files_with_one_name_stay_apart_and_a_shared_file_is_stored_once(tmp_path):
    values, file = {}, io.BytesIO()
    for key, folder in [("tls.cert", "a"), ("tls.key", "a"), ("tls.crl", "b")]:
        path = tmp_path / folder / ("ä " * 40)
        path.parent.mkdir(exist_ok=True)
        path.write_text(folder)
        values[key] = str(path)
    archive.write(file, values)
    found = archive.read(file)
    assert ([found.files[found.values[key]] for key in values], len(found.files)) == ([b"a", b"a", b"b"], 2)


@pytest.mark.parametrize(
    ("values", "member", "compression"),
    [
        ({}, "a/b", 0),
        ({}, "a", zipfile.ZIP_DEFLATED),
        ({"unknown": 1}, "a", 0),
        ({"mqtt.max_inflight": -1}, "a", 0),
        ({"tls.key": "b"}, "a", 0),
    ],
)
def test_invalid_archive_is_refused(values, member, compression):
    file = io.BytesIO()
    with zipfile.ZipFile(file, "w", compression) as written:
        written.writestr("settings.json", json.dumps(values))
        written.writestr(member, "")
    with pytest.raises(ImportFileError, match="not a valid import archive"):
        archive.read(file)
