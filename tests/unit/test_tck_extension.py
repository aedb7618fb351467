"""``make campaign NAME=tck`` takes Eclipse's download, the extension inside it, or the extension's jar."""

import io
from zipfile import ZipFile

import pytest

from tests.tck.extension import File, jar_in


def zipped(files):
    archive = io.BytesIO()
    with ZipFile(archive, "w") as writer:
        for name, content in files.items():
            writer.writestr(name, content)
    return archive.getvalue()


JAR = zipped({"org/eclipse/sparkplug/tck/SparkplugHiveMQExtension.class": ""})
EXTENSION = zipped({"sparkplug-tck/hivemq-extension.xml": "", "sparkplug-tck/sparkplug-tck-3.0.0.jar": JAR})
INNER = "SparkplugTCK/hivemq-extension/sparkplug-tck-3.0.0.zip"
DOWNLOAD = zipped({f"{INNER}.sig": "", INNER: EXTENSION})


@pytest.mark.parametrize(
    "archive",
    [File("download.zip", DOWNLOAD), File("extension.zip", EXTENSION), File("sparkplug-tck-3.0.0.jar", JAR)],
    ids=lambda file: file.name,
)
def test_the_jar_is_found_at_any_depth(archive):
    assert jar_in(archive) == File("sparkplug-tck-3.0.0.jar", JAR)


def test_an_archive_of_the_source_is_refused():
    with pytest.raises(ValueError, match="expected one built"):
        jar_in(File("source.zip", zipped({"sparkplug-3.0.0/tck/build.gradle.kts": ""})))


def test_an_interrupted_download_is_refused():
    with pytest.raises(ValueError, match="not a whole ZIP file"):
        jar_in(File("download.zip", DOWNLOAD[:200]))
