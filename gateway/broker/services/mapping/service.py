"""Start and stop the mappings of plain topics to Sparkplug edge nodes."""

from typing import final

from gateway.broker.core.sparkplug.ingest import MAPPED_KEY
from gateway.broker.features.mapped_port import MappedNodePort
from gateway.broker.features.stream_port import StreamPort
from gateway.broker.net.control import CommandError
from gateway.broker.services.base import Context, Request, Service
from gateway.broker.services.mapping.reader import STREAM, MappingReader
from gateway.common.control import commands
from gateway.common.settings.table import Settings
from gateway.common.status.inputs import DISCONNECTED
from gateway.common.status.sparkplug import MappingStatus


@final
class Mappings(Service):
    """After the last mapping is removed, the reader empties its queue and ends. The node ids stay reserved for later
    mappings, since their stored births would otherwise count as those of real nodes.
    """

    def __init__(self, context: Context, settings: Settings) -> None:
        super().__init__(context, settings)
        self._port = context.turn.router.port(StreamPort)
        self._mapped = context.turn.router.port(MappedNodePort)
        for key, data in context.take_rows(MAPPED_KEY).items():
            self._mapped.restore_node(key.removeprefix(MAPPED_KEY), data, context.turn.now())
        self._reader: MappingReader | None = None
        self._input_names: dict[str, str] = {}  # by topic

    def configure(self, settings: Settings) -> None:
        if self._reader is not None and self._port.exists(STREAM):
            self._reader.configure(settings.mapping)
        elif settings.mapping or self._port.exists(STREAM):
            self._reader = MappingReader(self.context, settings.mapping, self.context.take_rows("mapping "))
        else:
            self._reader = None
        if self._reader is not None:
            self._reader.mapper.source_options = settings.source_options
            self._input_names = {row.topic: row.name for row in settings.input}
            self._reader.mapper.input_tags = {row.topic: len(row.tags) for row in settings.input}
            self._reader.mapper.is_input_up = self._is_input_up
            self._reader.clock.configure(settings.mapping, settings.decoded_prefix if settings.decoded_enabled else "")
            if not self.context.held:
                self._reader.start()

    def _is_input_up(self, topic: str) -> bool:
        if (name := self._input_names.get(topic)) is None:
            return False
        rows = self.context.service_status("inputs") or ()
        return any(row["name"] == name and row["state"] != DISCONNECTED for row in rows)

    def wake(self) -> None:
        if self._reader is not None:
            self._reader.stream.wake()

    def stop(self) -> None:
        if self._reader is not None:
            self._reader.stop()

    def status(self) -> MappingStatus | None:
        return self._reader.view() if self._reader is not None and self._port.exists(STREAM) else None

    def command(self, name: str, request: Request) -> bool | int:
        if name == commands.forget_metrics:
            return self._forget_metrics(request)
        return self._real_node(str(request.get("node")), reclaim=name == commands.reclaim_node)

    def _forget_metrics(self, request: Request) -> int:
        age_ms = request.get("older_than_ms")
        if not isinstance(age_ms, int) or age_ms < 0:
            raise CommandError("older_than_ms: expected a number of milliseconds")
        if self._reader is None:
            return 0
        return self._reader.forget_stale(str(request.get("name")), age_ms, str(request.get("node") or ""))

    def _real_node(self, key: str, reclaim: bool) -> bool:
        """Tell whether GROUP/NODE is a real edge node. ``reclaim`` takes its id."""
        real = self._mapped.is_real_node(key)
        if real and reclaim:
            if self._reader is not None:
                self._reader.drop_displaced()  # so that the mapped node begins with a birth
            if not self._mapped.reclaim_node(key, self.context.turn.now()):
                raise CommandError(f"{key}: a real edge node with this id is connected")
            self.context.turn.touch()
        return real
