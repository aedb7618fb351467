"""A restore brings another store's counters, while the file of the alarms stays."""

import shutil
import time

from gateway.broker_access.restore import restore
from tests.support.aged.virtual_gateway import VirtualGateway


def test_old_drops_of_a_backup_raise_no_alarm_on_a_spare(gateway_folder):
    backup = gateway_folder / "backup"
    with VirtualGateway(gateway_folder) as gateway:
        gateway.run(f"backup {backup}")
    shutil.rmtree(gateway_folder / "data")
    with VirtualGateway(gateway_folder, gateway.machine.utc_ms) as gateway:
        time.sleep(30)
    restore(backup, None, "before", True)
    with VirtualGateway(gateway_folder, gateway.machine.utc_ms) as gateway:
        time.sleep(30)
        assert "messages_dropped" not in [row["alarm"] for row in gateway.ask("alarms")["active"]]
