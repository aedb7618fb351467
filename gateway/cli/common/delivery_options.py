"""The options that decide what is queued for a collector or an uplink. A new declaration has them on."""

from typing import Annotated

import typer

QueueQos0 = Annotated[
    bool | None,
    typer.Option("--queue-qos0/--no-queue-qos0", help="Queue QoS 0 on disk and deliver it at QoS 1; on when added."),
]
KeepQueue = Annotated[
    bool | None,
    typer.Option(
        "--keep-queue/--no-keep-queue",
        help="Queue its topics even if it unsubscribes or connects with a clean session; on when added, except for a "
        "Sparkplug host.",
    ),
]
GrowWindow = Annotated[
    bool | None,
    typer.Option(
        "--grow-window/--no-grow-window", help="Widen its inflight window if it acknowledges in batches; on when added."
    ),
]
