"""Give each output and uplink the gateway's name, before the broker runs it (``common.settings.gateway_name``)."""

from typing import final

from gateway.broker.upgrade.destinations import follows_earlier_release
from gateway.common.base.store_batch import Snapshot
from gateway.common.settings.gateway_name import TakenNames, drawn_name, save_taken_names, take_names, taken_names
from gateway.common.settings.table import Settings
from gateway.common.util.log import Log


@final
class Naming:
    def __init__(self, log: Log) -> None:
        self._log = log
        self._names: TakenNames = {}

    def start(self, settings: Settings, snapshot: Snapshot) -> None:
        """A destination that has run without a record has used no name, and goes on without one."""
        recorded = taken_names(settings.data_dir)
        is_record_lost = recorded is None and bool(drawn_name(settings.data_dir))
        have_run = is_record_lost or follows_earlier_release(snapshot)
        self._names = recorded or {}
        self._take(settings, "" if have_run else settings.name)

    def reload(self, settings: Settings) -> None:
        self._take(settings, settings.name)

    def _take(self, settings: Settings, new_name: str) -> None:
        if settings.sources.config is None and not settings.destination_tables:  # the file may merely be left out
            return
        self._names = take_names(settings, self._names, new_name)
        try:
            save_taken_names(settings.data_dir, self._names)
        except OSError as error:
            self._log.warning(f"{error.filename}: cannot be written: {error.strerror}; the next reload tries again")
