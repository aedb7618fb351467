"""The names of the tables, views and functions of a PostgreSQL output."""

import zlib
from typing import Final, final

HOME: Final = '"@home@"'  # stands for the schema of the values, until the server puts that in
_STEM_CHARS_MAX: Final = 48  # PostgreSQL cuts a name off after 63


@final
class Names:
    """The quoted names of all that belongs to the table ``[SCHEMA.]TABLE``."""

    def __init__(self, table: str) -> None:
        schema, dot, self._table = table.rpartition(".")
        self.stem = self._table
        if len(self.stem) > _STEM_CHARS_MAX:
            self.stem = f"{self.stem[: _STEM_CHARS_MAX - 8]}{zlib.crc32(self.stem.encode()):08x}"
        self._prefix = schema + dot + self.stem
        self.values = quoted_table(table)
        self.tags, self.data, self.last = self._own("tags"), self._own("data"), self._own("last")
        self.other = self._own("data_other")  # the partition for times that have no month of their own
        self.progress, self.old = self._own("progress"), self._own("old")
        self.add_month, self.expire = self._own("add_month"), self._own("expire")
        self.write_row = self._own("write_row")  # the function of the view's trigger
        self.sets, self.other_sets, self.days = self._own("sets"), self._own("sets_other"), self._own("days")
        self.make_set, self.fold, self.merged = self._own("make_set"), self._own("fold"), self._own("merged")
        self.follow_data = self._own("follow_data")  # the function of the triggers on the narrow rows
        self.machines, self.gaps, self.writers = self._own("machines"), self._own("gaps"), self._own("writers")
        self.complete, self.durations = self._own("complete"), self._own("durations")
        self.gap_keys = self._own("gap_keys")  # the function of the index that finds a tag's gaps
        self.named, self.named_rows = self._own("named"), self._own("named_rows")
        self.catalog, self.catalog_rows = self._own("catalog"), self._own("catalog_rows")

    def _own(self, suffix: str) -> str:
        return quoted_table(f"{self._prefix}_{suffix}")

    def at_home(self) -> Names:
        """Return the names with HOME as their schema, for the body of a function."""
        return Names(HOME.strip('"') + "." + self._table)

    def executed_at_home(self, statements: str) -> str:
        """Return a statement of PL/pgSQL that runs these, with the schema of the values in place of HOME."""
        home = f"(SELECT relnamespace::regnamespace::text FROM pg_class WHERE oid = '{self.values}'::regclass)"
        return f"EXECUTE replace($sql$\n{statements}$sql$, '{HOME}',\n    {home});\n"


def quoted_table(table: str) -> str:
    return ".".join(map(quoted, table.split(".")))


def quoted(identifier: str) -> str:
    return '"' + identifier.replace('"', '""') + '"'
