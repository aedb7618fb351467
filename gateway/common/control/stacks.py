"""The command of the broker's second socket, which answers even while the event loop hangs."""
# mypy: disable-error-code="empty-body"

from typing import Final, TypedDict

from gateway.common.control.declaration import command

SOCKET: Final = "stacks.sock"  # in the data folder


class ThreadStack(TypedDict):
    name: str
    frames: list[str]  # the innermost first


class TaskStack(TypedDict):
    count: int  # of the tasks that wait at this place
    frames: list[str]


class Stacks(TypedDict):
    threads: list[ThreadStack]
    tasks: list[TaskStack]


@command
def stacks() -> Stacks:
    """Say where each thread and each task is. Compiled functions have no frames."""
