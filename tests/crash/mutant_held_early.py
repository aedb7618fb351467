"""A faulty broker that acknowledges a deferred message as soon as it is sent. The crash tests must catch it."""

from gateway.core.inbound.publisher_acks import release_acks
from gateway.store.driver import StoreDriver
from tests.crash.mutant import serve

real_run = StoreDriver.run


def run(self: StoreDriver, now: int) -> None:
    core = self._router.core
    for message in core.log.deferred:
        if message.answers and not message.done:
            message.done = True
            release_acks(core, message.client)
            self._answered()
    real_run(self, now)


StoreDriver.run = run  # type: ignore[method-assign]

if __name__ == "__main__":
    serve()
