"""The settings of a line gateway and of the central gateway that trusts it, each with a database of values."""

from datetime import datetime

from gateway.common.auth.passwords import Passwords
from tests.support.aged import life

TOPICS = ("plant/#", "spBv1.0/g/#")
DATABASE = life.collector_settings("db", *TOPICS).replace(
    "topics =", 'product = "telegraf"\nvalues = true\nexact_times = true\ntopics ='
)


def milliseconds(text):
    return round(1000 * datetime.fromisoformat(text).timestamp())


def line_settings(port):
    rules = ", ".join(f'{{ direction = "out", filter = "{topic}", qos = 1 }}' for topic in TOPICS)
    return f"""{DATABASE}
[[uplink]]
name = "central"
addresses = ["mqtt://127.0.0.1:{port}"]
user = "line"
password = "secret"
queue_qos0 = true
rules = [{rules}]
"""


def make_central(folder):
    (folder / "data").mkdir(0o700, parents=True)
    (folder / "forebay.toml").write_text(f"""data_dir = "{folder}/data"
timestamp.trusted_users = ["line"]
{DATABASE}""")
    for user in ("line", "db"):
        Passwords(folder / "data/passwd").add(user, b"secret")
