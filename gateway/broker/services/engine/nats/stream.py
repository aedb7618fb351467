"""Create the JetStream stream, keep its limits from deleting unread messages, and trim it."""

import contextlib
import logging
import sys
from collections.abc import AsyncIterator
from typing import Any, Final, final

from gateway.broker.services.engine.base.protocol import EngineDown, EngineError, EngineRefused
from gateway.broker.services.engine.nats.consumer import ApiError, ConsumerInfo, Consumers, base, floor, subjects_of
from gateway.broker.services.engine.nats.subjects import collide, purgeable_parts

DUPLICATES_S: Final = 30  # the deduplication window
RECORD_BYTES: Final = 64  # upper bound of the storage overhead of a message
RESERVED: Final = "forebay.start."  # prefix of the metadata keys that hold reserved positions
REQUIRED: Final = ("subjects", "retention", "discard", "storage")
UNSUPPORTED: Final = ("sealed", "no_ack", "subject_transform")
UNLIMITED: Final = {"max_age": 0, "max_msgs_per_subject": -1, "consumer_limits": {}}

# error codes of the server
NO_STREAM: Final = 10059
NO_MESSAGE: Final = 10037
TEMPORARY: Final = (10008, 10023)

log: Final = logging.getLogger(__name__)


@final
class Stream:
    """Manages the JetStream stream. All coroutines raise EngineDown and EngineRefused."""

    def __init__(self, name: str, replicas: int, max_bytes: int, consumers: Consumers) -> None:
        self.warnings: dict[str, str] = {}
        self._name = name
        self._api = consumers.api
        self._consumers = consumers
        self._sizes = {"num_replicas": replicas, "max_bytes": max_bytes or -1}
        self._message_bytes = sys.maxsize

    def largest(self, subject: str) -> int:
        """Return the size of the largest message that the stream could ever store."""
        if self._sizes["max_bytes"] < 0:
            return self._message_bytes
        return min(self._message_bytes, self._sizes["max_bytes"] - len(subject.encode()) - RECORD_BYTES)

    async def ensure(self) -> None:
        """Create the stream, or check and update the existing one."""
        config = {
            "name": self._name,
            "description": "Forebay: the log of the applications",
            "subjects": [f"{self._name}.>"],
            "retention": "limits",
            "discard": "new",  # a full stream rejects new messages and keeps unread ones
            "storage": "file",
            "duplicate_window": DUPLICATES_S * 1_000_000_000,
            **self._sizes,
        }
        found = await self._api(f"STREAM.INFO.{self._name}")
        if found.get("error", {}).get("err_code") == NO_STREAM:
            found = await self._api(f"STREAM.CREATE.{self._name}", **config)
        self._check(found.get("error"))
        there = found["config"]
        self._consumers.found_stream(found["created"])
        for key in REQUIRED:
            if there.get(key) != config[key]:
                raise EngineRefused(f"stream {self._name}: {key} is {there.get(key)!r}: expected {config[key]!r}")
        for key in UNSUPPORTED:
            if there.get(key):
                raise EngineRefused(f"stream {self._name}: {key} is set: expected a stream without it")
        await self._adopt(there, self._sizes)

    async def _adopt(self, config: dict[str, Any], wanted: dict[str, int]) -> None:
        """Record the stream's settings.

        Apply ``wanted``, and remove limits that delete unread messages or consumers.
        """
        self._consumers.reserved = {
            key.removeprefix(RESERVED): int(value)
            for key, value in (config.get("metadata") or {}).items()
            if key.startswith(RESERVED) and value.isdecimal()
        }
        size = config.get("max_msg_size", -1)
        self._message_bytes = size if size > 0 else sys.maxsize
        self._warn("size", f"max_msg_size is {size}: larger messages are dead-lettered" if size > 0 else "")
        lossy = {key: value for key, value in UNLIMITED.items() if config.get(key) and config[key] != value}
        if not lossy and all(config.get(key) == value for key, value in wanted.items()):
            return
        named = ", ".join(f"{key} = {config[key]}" for key in lossy)
        update = {**config, **wanted, **lossy, "discard_new_per_subject": False}
        try:
            self._check((await self._api(f"STREAM.UPDATE.{self._name}", **update)).get("error"))
        except EngineRefused as e:
            if not lossy:
                raise
            self._warn("limits", text := f"{named} can delete unread messages and cannot be removed ({e})")
            raise EngineRefused(f"stream {self._name}: {text}") from e
        self._warn("limits", "")
        if lossy:
            log.warning("stream %s: removed %s, which may have deleted unread messages", self._name, named)

    def _check(self, error: ApiError | None) -> None:
        if error is not None:
            kind = EngineDown if error.get("code") == 503 or error.get("err_code") in TEMPORARY else EngineRefused
            raise kind(f"stream {self._name}: {error.get('description', 'refused')}")

    def _warn(self, key: str, text: str) -> None:
        """Log a warning once and keep it for the status; "" withdraws it."""
        if not text:
            self.warnings.pop(key, None)
        elif self.warnings.get(key) != (text := f"stream {self._name}: {text}"):
            self.warnings[key] = text
            log.warning("%s", text)

    async def info(self) -> dict[str, Any]:
        info = await self._api(f"STREAM.INFO.{self._name}")
        if "error" in info:
            raise EngineDown(str(info["error"].get("description")))
        return dict(info)

    # applications without a consumer

    @contextlib.asynccontextmanager
    async def reserving(self, application: str) -> AsyncIterator[None]:
        """Wrap the creation of a consumer. If creation is refused, keep all later messages in the stream until it
        succeeds.
        """
        try:
            yield
        except EngineRefused:
            if base(application) not in self._consumers.reserved:
                await self._reserve(application, True)
            raise
        await self.release(application)

    async def release(self, application: str) -> None:
        if base(application) in self._consumers.reserved:
            with contextlib.suppress(EngineError):  # retried at its next connection
                await self._reserve(application, False)

    async def _reserve(self, application: str, on: bool) -> None:
        """Store the reserved position in the stream's metadata, where it survives restarts and applies to other
        gateways too.
        """
        info = await self.info()
        key, config = RESERVED + base(application), info["config"]
        metadata = config["metadata"] = config.get("metadata") or {}
        if on:
            metadata.setdefault(key, str(info["state"]["last_seq"] + 1))
        else:
            metadata.pop(key, None)
        self._check((await self._api(f"STREAM.UPDATE.{self._name}", **config)).get("error"))
        await self._adopt(config, {})

    # trimming

    async def trim(self) -> None:
        """Delete the messages that no consumer needs."""
        info = await self.info()
        await self._adopt(info["config"], {})
        last: int = info["state"]["last_seq"]  # later consumers start after this
        last = min([last, *(start - 1 for start in self._consumers.reserved.values())])
        consumers = await self._consumers.all()
        if not info["state"]["messages"]:
            return
        floors = [(subjects_of(consumer), await self._floor(consumer, last)) for consumer in consumers]
        lowest = min([last, *(at for _, at in floors)])
        await self._purge(lowest)
        consumed = {subject for subjects, _at in floors for subject in subjects}
        # One consumer's backlog must not keep the subjects that only others read.
        for subject in sorted({subject for subjects, at in floors if at > lowest for subject in subjects}):
            upto = min(at for subjects, at in floors if any(collide(subject, other) for other in subjects))
            if upto > lowest:
                for part in purgeable_parts(subject, consumed):
                    await self._purge(upto, filter=part)

    async def _floor(self, consumer: ConsumerInfo, last: int) -> int:
        """Return the position up to which the consumer needs no message, at most ``last``."""
        acked = floor(consumer)
        if acked >= last or consumer["num_ack_pending"] or (consumer["num_pending"] and consumer["num_waiting"]):
            return min(acked, last)
        # Ask the stream: the consumer's num_pending is updated asynchronously.
        for subject in subjects_of(consumer):
            try:
                found = await self._api(f"STREAM.MSG.GET.{self._name}", seq=acked + 1, next_by_subj=subject)
            except EngineRefused as e:
                self._warn("get", f"absent applications prevent trimming: {e}")
                return acked
            if "error" not in found:
                last = min(last, found["message"]["seq"] - 1)
            elif found["error"].get("err_code") != NO_MESSAGE:
                return acked
        self._warn("get", "")
        return last

    async def _purge(self, upto: int, **more: str) -> None:
        if upto < 1:
            return
        try:
            self._check((await self._api(f"STREAM.PURGE.{self._name}", seq=upto + 1, **more)).get("error"))
        except EngineRefused as e:
            self._warn("purge", f"read messages cannot be deleted, so it keeps growing ({e})")
        else:
            self._warn("purge", "")
