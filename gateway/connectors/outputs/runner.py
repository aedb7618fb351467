"""Connect an output to the broker, and report its state. If a connection ends, so does the process."""

import asyncio
from pathlib import Path
from typing import Final

from gateway.broker.net.small_client import SmallClient
from gateway.broker_access.control_stream import ControlStream, open_mqtt
from gateway.common.base.limits import NEVER
from gateway.common.control import commands
from gateway.common.settings.gateway_name import name_in_rows
from gateway.common.settings.groups.output import OutputRow
from gateway.common.system import process_load
from gateway.connectors.outputs.database_types import open_connections
from gateway.connectors.outputs.delivery import Delivery
from gateway.connectors.outputs.fact_writer import FactWriter
from gateway.connectors.outputs.inbox import Inbox
from gateway.connectors.outputs.loss_watch import LossWatch
from gateway.connectors.outputs.name_claim import NameClaim, identity_of
from gateway.mqtt.packets import V5, Connect, Properties

REPORT_S: Final = 1.0
KEEP_ALIVE_S: Final = 60


async def run(row: OutputRow, data_dir: Path, control_socket: Path) -> None:
    """Raises BrokerLostError or ClientError, perhaps in a group. The broker has made the subscriptions."""
    gateway_name = name_in_rows(row, data_dir)
    control = await ControlStream.open(control_socket)
    last_run = await control.ask(commands.output_last_run.call(name=row.name, wants_last_run=True))
    connections = open_connections(row, gateway_name, data_dir)
    watch = LossWatch(row, control, last_run, NameClaim(row, gateway_name, identity_of(data_dir)))
    mqtt = await open_mqtt(control_socket)
    properties = Properties()
    properties.session_expiry_interval = NEVER
    properties.receive_maximum = row.window
    await mqtt.connect(Connect(V5, row.client_id, False, KEEP_ALIVE_S, row.client_id, properties=properties))
    facts = FactWriter(row.name, control, connections, watch)
    delivery = Delivery(
        row, Inbox(mqtt), connections, watch, lambda: control.ask(commands.output_may_write.call(name=row.name)), facts
    )
    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(delivery.run())
        tasks.create_task(_report(row.name, delivery, watch.claim, control, mqtt))


async def _report(name: str, delivery: Delivery, claim: NameClaim, control: ControlStream, mqtt: SmallClient) -> None:
    process_load.measure_cpu_time()
    while True:
        writing = delivery.progress()
        if process_load.is_saturated():
            writing["is_process_busy"] = True
        if claim.has_twin:
            writing["has_twin"] = True
        await control.ask(commands.output_progress.call(name=name, writing=writing))
        mqtt.ping()
        await mqtt.outlasts("delivery", REPORT_S)
