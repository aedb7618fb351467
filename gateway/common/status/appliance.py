"""The results of the root service: updates, restores and the network of a flashed gateway."""

from collections.abc import Sequence
from typing import NotRequired, TypedDict


class UpdateCheck(TypedDict):
    source: str
    version: str
    running: str
    same: bool
    refused: str  # why the bundle cannot be installed; "" if it can


class NextBoot(TypedDict):
    boots_next: str  # a version


class OtherSlot(TypedDict):
    slot: str
    version: str | None
    can_boot: bool


class StoredHistory(TypedDict):
    """The JSON form of ``UpdateHistory``."""

    slots: dict[str, dict[str, str | int]]
    pending: dict[str, str | bool] | None
    ended: list[dict[str, str]]


class UpdateStatus(StoredHistory):
    board: str
    disk: str
    slot: str
    version: str
    on_trial: bool
    boots_next: str  # a slot
    other: OtherSlot
    publishers_locked: NotRequired[bool]


class UpdateAuthority(TypedDict):
    """A CA whose updates the gateway installs."""

    name: str
    fingerprint: str  # SHA-256
    built_in: bool  # part of the running image, so it cannot be removed


class RestoreStatus(TypedDict):
    id: str
    state: str  # "none", "running", "done" or "failed"
    at: str
    error: str
    actions: list[str]


type NetworkTable = dict[str, str | int | Sequence[str]]  # the fields of ``Network`` that are set


class HostTables(TypedDict):
    hostname: str
    network: NetworkTable | list[NetworkTable] | None
    wifi: dict[str, str | bool] | None


class NetworkTrial(TypedDict):
    id: str
    in_effect: bool
    revert_in_s: float


class NetworkChange(TypedDict):
    id: str
    revert_after_s: int


class NetworkStatus(HostTables):
    ports: list[str]
    chosen_port: str
    firewall: dict[str, tuple[str, ...]] | None
    addresses: list[dict[str, str]]
    trial: NetworkTrial | None
