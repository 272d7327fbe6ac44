"""The interface between the shared writer and the SQL of one kind of server."""

from __future__ import annotations

import enum
import ssl
from abc import ABC, abstractmethod
from collections.abc import Collection, Mapping, Sequence
from typing import Any, ClassVar, Final, NamedTuple

from gateway.uplink.sql.database import CountingDatabase
from gateway.uplink.sql.rows import AlarmChange
from gateway.uplink.sql.samples import Block, Tag
from gateway.uplink.sql.wide_rows import RowKey, Table


class Run(NamedTuple):
    """The running gateway. Its values outrank all others in `current_samples`."""

    epoch: int
    id: int  # never 0, which stands for the backlog of an earlier run


class Skip(enum.Enum):
    """The samples that `Dialect.insert_samples` omits. Each level costs the server more."""

    NOTHING = enum.auto()  # a stored sample violates the primary key
    SAME_KEY = enum.auto()
    SAME_READING = enum.auto()  # also a snapshot of a stored reading, and a sample with its uncorrected time
    # Also a sample that is stored with any other correction. TimescaleDB searches all its history for that.
    ANY_CORRECTION = enum.auto()


class Purpose(enum.Enum):
    """What an uplink writes, which decides the tables and views that it needs."""

    OWN_TABLES = enum.auto()  # only rows in the user's tables
    ANYTHING = enum.auto()

    @classmethod
    def of(cls, tables: Collection[str], *, has_alarms: bool) -> Purpose:
        """Return the purpose of an uplink whose publish rules have these values of `table`."""
        return cls.OWN_TABLES if tables and all(tables) and not has_alarms else cls.ANYTHING

    def needs(self, relation: str) -> bool:
        """Return whether a table or view of the uplink is needed."""
        return self is Purpose.ANYTHING or relation == "written_rows"


class Dialect(ABC):
    """The connection and the statements of one gateway. Coroutines raise `ServerError` or `LinkError`.

    Those that read or write rows run between `begin` and `commit`. After an error, only `roll_back` is valid.
    """

    address: str
    """`HOST:PORT/DATABASE` of the last connection."""

    remark: str = ""
    """A note for the uplink's status."""

    binds_values: ClassVar[bool] = True
    """Whether values are parameters. Otherwise they are in the statements, which `database` counts."""

    def __init__(self, *, site: str, gateway: str) -> None:
        self.site: Final = site
        self.gateway: Final = gateway
        self.database: Final = CountingDatabase()

    @abstractmethod
    async def connect(self, *, password: str, tls: ssl.SSLContext | None) -> None:
        """Log in, and set the connection of `database`."""

    @abstractmethod
    async def begin(self) -> None:
        """Start a transaction, once no other connection writes this gateway's rows."""

    async def commit(self) -> None:
        """Commit the transaction."""
        await self.database.run("COMMIT")

    async def roll_back(self) -> None:
        """Discard the transaction."""
        await self.database.run("ROLLBACK")

    @abstractmethod
    async def inspect(self, purpose: Purpose) -> list[str]:
        """Return the tables and views that `prepare` would create, or raise its errors. It writes nothing.

        It runs without `begin`, and is followed only by `describe_table`.
        """

    @abstractmethod
    async def prepare(self, purpose: Purpose) -> None:
        """Create the missing tables and views. Raises `NotReadyError` if the uplink cannot write to them."""

    @abstractmethod
    async def has_tags(self) -> bool:
        """Return whether `tags` has a row of this gateway."""

    @abstractmethod
    async def insert_tags(self, tags: Mapping[int, Tag]) -> None:
        """Insert the tags, by id, that `tags` lacks."""

    @abstractmethod
    async def insert_samples(self, blocks: Sequence[Block], skip: Skip, run: Run) -> tuple[int, bool]:
        """Insert samples, and update `current_samples`.

        Return the number of new samples, and whether `tags` lacks one of their tags.
        """

    @abstractmethod
    async def insert_alarms(self, changes: Sequence[AlarmChange]) -> None:
        """Insert the changes that `alarms` lacks."""

    @abstractmethod
    async def describe_table(self, name: str) -> Table:
        """Look up a table of the user. Raises `NotReadyError` if the uplink cannot write to it."""

    @abstractmethod
    async def claim_rows(self, keys: Collection[RowKey]) -> set[RowKey]:
        """Insert keys into `written_rows`, and return those that are new."""

    @abstractmethod
    async def insert_rows(self, table: Table, objects: Sequence[Mapping[str, Any]]) -> None:
        """Insert the results of `Table.objects`, which all have the same columns."""

    @abstractmethod
    async def has_row(self, table: Table, fields: Mapping[str, Any]) -> bool:
        """Return whether the table has a row with exactly these values, a result of `Table.objects`."""
