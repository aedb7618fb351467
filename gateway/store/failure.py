"""Why a commit failed. The type decides what happens next, and the text is one line for the operator."""

import sqlite3

from gateway.store.db.connection import is_corrupt, one_line


class Failure(str):
    """Nothing was applied, and the batch may be submitted again."""


class NoSpace(Failure):
    """The disk has no room for the batch."""


class Fatal(Failure):
    """No retry can succeed before the store is opened again."""


class Damaged(Fatal):
    """The database needs a salvage."""


class Gone(Fatal):
    """No restart would see further writes to the open database file."""


def failure_of(error: BaseException) -> Failure:
    full = getattr(error, "sqlite_errorcode", None) == sqlite3.SQLITE_FULL
    return (Damaged if is_corrupt(error) else NoSpace if full else Failure)(one_line(error))
