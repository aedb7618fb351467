"""An uplink's record of its sessions at remote brokers. It is persisted across connections and restarts."""

from typing import Final, final

ADDRESSES_MAX: Final = 16
OPEN_IDS_MAX: Final = 1024  # per address


@final
class RemoteSessions:
    """An uplink's sessions at remote brokers, by address. An address consists of the client id, host and port."""

    def __init__(self) -> None:
        self.last: str = ""  # the address of the last CONNACK
        self.last_ip: str = ""  # IP address of the last CONNACK, "" = unknown
        self.doubted: bool = False  # since then there was a takeover, or a CONNECT without an answer
        self.unanswered: list[str] = []  # addresses whose last CONNECT has no outcome on record
        self.unseen: list[str] = []  # addresses at which an unanswered CONNECT may have created an empty session
        self.failed_probes: int = 0  # connections in a row that ended during the probe for it; not stored
        self.open_ids: dict[str, list[int]] = {}  # by address: QoS 2 packet ids that the remote broker may still hold
        self.ambiguous: list[str] = []  # addresses that may have several sessions, as a load balancer's may
        self.duplicates: int = 0  # QoS 2 messages that were repeated although they may have arrived

    def continues(self, address: str) -> bool:
        """Tell whether Session Present 1 from this address refers to the session that the previous connection used."""
        return address == self.last and not self.doubted and address not in self.ambiguous

    def suspect(self, address: str) -> None:
        self.leave_open(address, [])
        if address not in self.ambiguous:
            self.ambiguous.append(address)

    def leave_open(self, address: str, packet_ids: list[int]) -> None:
        self.open_ids[address] = list(dict.fromkeys(self.open_ids.pop(address, []) + packet_ids))[-OPEN_IDS_MAX:]
        if len(self.open_ids) > ADDRESSES_MAX:
            del self.open_ids[next(iter(self.open_ids))]
            self.ambiguous = [one for one in self.ambiguous if one in self.open_ids]
