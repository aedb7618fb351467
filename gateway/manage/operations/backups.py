"""Back up and restore the running gateway."""

import os
import shutil
import socket
import tempfile
import threading
from pathlib import Path
from typing import BinaryIO, Final

from gateway.common.auth.tokens import ADMIN
from gateway.common.control import commands
from gateway.common.errors import NotStartedError, RefusedError
from gateway.common.installation import privileged
from gateway.common.messages import message
from gateway.common.status.appliance import RestoreStatus
from gateway.manage.delivery import queued
from gateway.manage.gateway import Gateway
from gateway.manage.operation import Download, chunks_of, operation
lazy from gateway.appliance import backups  # these need Linux
lazy from gateway.broker.store.space import DOWNLOAD_PREFIX

BACKUP_BYTES_MAX: Final = 1 << 40  # the free disk space is the usual limit
_creating: Final = threading.Lock()


@operation("GET", "/backup", ADMIN, audited=True, slow=True)
def download(gateway: Gateway, history: bool = False) -> Download:
    """Download a backup: database, settings, users, keys, and a flashed gateway's host name and network.

    `history` includes the delivered messages that are kept for a resend.
    """
    if not _creating.acquire(blocking=False):
        raise RefusedError("another backup is being created: try again when it has finished")
    try:
        for leftover in gateway.data_dir.glob(f"{DOWNLOAD_PREFIX}*"):  # of a crash
            shutil.rmtree(leftover, ignore_errors=True)
        with tempfile.TemporaryDirectory(prefix=DOWNLOAD_PREFIX, dir=gateway.data_dir) as folder:
            path = Path(folder) / "backup"
            backups.create(gateway.settings, path, lambda done, total: None, gateway.warn, keeps=False, history=history)
            file = path.open("rb")
    finally:
        _creating.release()
    return Download(f"{socket.gethostname()}.backup", chunks_of(file), os.fstat(file.fileno()).st_size)


@operation("PUT", "/restore", ADMIN, slow=True, upload_bytes_max=BACKUP_BYTES_MAX)
def restore(gateway: Gateway, upload: BinaryIO, data_only: bool = False, replace: bool = False) -> RestoreStatus:
    """Verify a backup, then stop the gateway, restore it and start it again. Poll GET /restore for the result.

    Afterwards the gateway has the backup's CA, users and tokens. `replace` must allow the loss of queued messages.
    """
    try:
        status = gateway.ask(commands.status)
        at_risk = queued.in_gateway(status) if queued.has_backlog(status) else 0
    except NotStartedError as error:
        if not replace:
            raise _refusal(f"{error}; it may have queued messages", ": use --replace to restore anyway") from None
        at_risk = 0
    if at_risk and not replace:
        raise _refusal(f"the gateway has {at_risk} queued messages", ": collect them first, or use --replace")
    return privileged.restore(upload.fileno(), data_only=data_only)


def _refusal(risk: str, advice: str) -> RefusedError:
    form_advice = '. To restore anyway, tick "Also if that deletes queued messages"'
    return RefusedError(message("refused", "{risk}", advice=advice, form_advice=form_advice, risk=risk))


@operation("GET", "/restore", ADMIN)
def restore_status(gateway: Gateway) -> RestoreStatus:
    """Return the last restore; its `state` is none, running, done or failed."""
    return privileged.restore_status()
