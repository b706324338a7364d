"""The interface by which statements get the catalogue and change it."""

from collections.abc import Awaitable, Callable, Sequence
from typing import Protocol, TypeVar

from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.draft import CatalogDraft, Exclusion
from dsdb.sql.ports.transactions import Transaction
from dsdb.storage.timestamp import Timestamp

T = TypeVar("T")


class CatalogSource(Protocol):
    """The catalogue and its changes (implemented by `catalog.leases`)."""

    node_id: int

    @property
    def newest(self) -> Catalog | None:
        """The newest catalogue that this node has read; None before its first lease."""

    def acquire_nowait(self) -> Catalog | None:
        """Return the catalogue and hold this version until `release`; None before the node's first lease."""

    def present_nowait(self) -> Catalog | None:
        """Return the catalogue without holding it; None if the lease must be renewed first."""

    async def acquire(self) -> Catalog:
        """Return the catalogue and hold this version until `release`."""

    def release(self, catalog: Catalog) -> None:
        """End one use of a version."""

    def resume(self, catalog: Catalog) -> bool:
        """Hold a given version, such as a released one.  Return False if it is no longer the current one; it must not be used then."""

    def is_current(self, catalog: Catalog) -> bool:
        """Tell whether new statements use the same version, with the same fences."""

    async def wait_for_promised(self) -> None:
        """Wait, for a moment at most, until this node knows the outcome of a change that it has made a promise to."""

    def can_get_promises(self) -> bool:
        """Tell whether a schema change in one commit may succeed."""

    async def has_expired(self, catalog: Catalog) -> bool:
        """Tell whether the lease of a version has expired."""

    @property
    def is_old(self) -> bool:
        """Whether the lease expires soon."""

    async def renew_if_old(self) -> None:
        """Renew the lease if it expires soon."""

    async def renew_after(self, catalog: Catalog) -> None:
        """Renew the lease for a statement that has failed with a catalogue, unless the node has a newer one already."""

    async def renew(self, spent_s: float = 0.0) -> None:
        """Fetch the latest catalogue under a new lease."""

    async def change(self, edit: Callable[[CatalogEditor], Awaitable[T]], *, committed: Callable[[], None] | None = None) -> T:
        """Change the catalogue in a transaction of its own.  `edit` may run several times; `committed` is called after the commit."""

    async def check_versions(self, what: str, format: int = ..., *, is_final: bool = ...) -> None:
        """Refuse a feature, as in "changefeeds are", while some nodes do not know a format of the cluster, by default the newest."""

    async def raise_format(self, what: str, format: int, *, committed: Callable[[], None] | None = None) -> None:
        """Do as `check_versions`, and then keep older nodes out for good.  The caller holds no catalogue."""

    async def take_id(self) -> int:
        """Return a new id for a database, table or sequence.  It is never reused."""

    async def take_ids(self, count: int) -> Sequence[int]:
        """Return several new ids, ascending."""

    async def commit_draft(
        self,
        txn: Transaction,
        draft: CatalogDraft,
        check: Callable[[Catalog], None],
        *,
        is_alone: bool,
        exclusion: Exclusion | None,
        committed: Callable[[], None],
        deadline: Callable[[Catalog], Awaitable[Timestamp]],
    ) -> None:
        """Commit a transaction together with its schema changes.  `committed` is called after the commit."""

    async def fence(self, tables: Sequence[TableDescriptor], owner: bytes, *, admits_readers: bool = False) -> Timestamp:
        """Fence tables against all transactions except the owner's, until their next version.  A repetition extends the time limit."""

    async def lift_fences(self, owner: bytes) -> None:
        """Lift the fences of a transaction."""

    async def wait_in_use(self, version: int) -> None:
        """Wait until no node uses an earlier version."""

    async def wait_unfenced(self, table_id: int) -> None:
        """Wait until no transaction fences the table."""
