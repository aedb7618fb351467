"""Keep two gateways from writing under one name, where each would replace the other's rows.

The gateway that writes keeps renewing a *claim* in the database. That is a mark whose writer stands for the name, and
whose offset for the gateway. Any other gateway waits until the claim has stood still for a while. If the claim moves
instead, that gateway is a *twin*: it writes no row, and shows itself with a receipt for the claim.
"""

import asyncio
import contextlib
import hashlib
import secrets
from pathlib import Path
from typing import Final, final

from gateway.common.installation import pair
from gateway.common.settings.groups.output import OutputRow
from gateway.common.status import failures
from gateway.common.system.clock import boot_id
from gateway.common.util.times import utc_ms
from gateway.connectors.outputs.database import Database, Found, Mark, Receipt, RefusedValuesError, UnavailableError
from gateway.connectors.outputs.expected import BEGINNING

RENEW_S, VALID_S = 2.5, 10.0  # the ages of a claim at which a check renews it, and at which a write waits for that
SILENCE_S: Final = 20  # after which another gateway's claim has ended
SETTLE_S: Final = 1.0  # for the claim of a gateway that has found the name free at the same time
STEP_MS: Final = 1000  # by which a claim's number rises at least, even if the clock goes back
TWIN_MS: Final = 30_000  # for which a twin's receipt counts


class TwinError(UnavailableError):
    def __init__(self, name: str) -> None:
        super().__init__(f"another gateway has used the same name there, {name}", failures.NAME_TAKEN)


def _number_for(*parts: object) -> int:
    return int.from_bytes(hashlib.sha256(repr(parts).encode()).digest()[:6])


def identity_of(data_dir: Path) -> int:
    """It outlasts a restart of the broker, but no copy of the files has it. A standby pair is one gateway."""
    if (status := pair.read_status()) is not None:
        return _number_for(*sorted(status["addresses"]))
    folder = data_dir.stat()
    return _number_for(boot_id() or secrets.token_hex(), folder.st_dev, folder.st_ino)


@final
class NameClaim:
    """``name`` is the ``gateway`` of the output's rows. Rows without one are meant to be shared, and need no claim."""

    def __init__(self, row: OutputRow, name: str, identity: int) -> None:
        self.name, self._identity = name, identity
        self.has_twin = False  # which holds its values
        self.is_twin = False  # until the other gateway's claim has ended
        other_tags = sorted(tag for tag in row.tags if not tag.startswith("gateway="))
        self._key = f"name-{_number_for(name, *other_tags):x}"
        self._number = 0  # the highest that the claim has had
        self._now = asyncio.get_running_loop().time
        self._renewed_at = self._now() - VALID_S

    def is_older_than(self, seconds: float) -> bool:
        return bool(self.name) and self._now() >= self._renewed_at + seconds

    async def renew(self, database: Database) -> None:
        """Return when the name is this gateway's, or if the database cannot tell. Raises UnavailableError."""
        found = await self.look(database)
        if found.lacks_table or found.no_mark_reason:
            return
        if self.is_twin or self._is_foreign(found.mark):
            for _ in range(SILENCE_S):
                await asyncio.sleep(1)
                await self.look(database)
        began, is_new = self._now(), found.mark is None or self._is_foreign(found.mark)
        self._number = max(self._number + STEP_MS + (TWIN_MS if is_new else 0), utc_ms())  # past its own receipts
        with contextlib.suppress(RefusedValuesError):  # the health tells that the database keeps no marks
            await asyncio.to_thread(database.write_mark, self._key, Mark(self._number, self._identity, 0))
            if is_new:
                await asyncio.sleep(SETTLE_S)
                if self._is_foreign((await self.look(database)).mark):
                    raise TwinError(self.name)
        self._renewed_at, self.is_twin = began, False
        self.has_twin = bool(found.receipts) and not is_new

    async def look(self, database: Database) -> Found:
        """Raises TwinError if another gateway has renewed the claim since the last look."""
        known = self._number
        found = await asyncio.to_thread(database.inspect, self._key, BEGINNING, [(known or utc_ms()) - TWIN_MS])
        self._number = max(known, (found.mark or BEGINNING).number)
        if self._is_foreign(found.mark) and 0 < known < self._number:
            self.is_twin = True
            with contextlib.suppress(RefusedValuesError):
                await asyncio.to_thread(database.write, [], Receipt(self._key, self._number))
            raise TwinError(self.name)
        return found

    def _is_foreign(self, claim: Mark | None) -> bool:
        return claim is not None and claim.offset != self._identity
