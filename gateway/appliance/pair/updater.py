"""The updater of a box in a pair, whose operations include the standby."""

from typing import final

from gateway.appliance.pair import trial, updating
from gateway.appliance.updates import authorities
from gateway.appliance.updates.bundle import Bundle
from gateway.appliance.updates.update_steps import Updates
from gateway.appliance.updates.updater import Progress, Updater
from gateway.common.installation.slots import SWITCHING, Appliance


@final
class PairUpdater(Updater):
    def _install(self, updates: Updates, bundle: Bundle, no_rollback: bool, progress: Progress) -> None:
        if stored := authorities.stored_pem(updates.where):  # the standby may have been away when a CA was added
            updating.store_authorities_on_standby(stored)
        if updating.install_on_standby(bundle, no_rollback, progress):
            super()._install(updates, bundle, no_rollback, progress)
        else:
            self._stay(updates)

    def _roll_back(self, updates: Updates, data_min_reader: int, progress: Progress) -> str:
        if updating.roll_back_standby(data_min_reader, updates.status()["other"]["can_boot"], progress):
            return super()._roll_back(updates, data_min_reader, progress)
        self._stay(updates)
        return updates.where.version

    def _store_authorities(self, where: Appliance, text: str) -> None:
        updating.store_authorities_on_standby(text)
        super()._store_authorities(where, text)

    def _lock_publishers(self, where: Appliance) -> None:
        updating.lock_standby(authorities.stored_pem(where))
        super()._lock_publishers(where)

    def gateway_problem(self, wait_s: float) -> str:
        return trial.trial_problem(super().gateway_problem, wait_s)

    def _stay(self, updates: Updates) -> None:
        """Keep the running version, which the standby now has too."""
        updates.cancel_pending()
        (self._root / SWITCHING).unlink()
