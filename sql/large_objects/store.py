"""The large objects of a database as one call sees them: finds, creates and removes them, and checks the user's rights.

Invariants:
- The statements run as root, in the transaction of the calling statement.  So each method checks the rights itself, or says who must.
- A writer first locks the row of its object.  So no page outlives its object, and writers of one page do not lose each other's bytes.
- The transaction that creates the first object also creates the tables.  Others that need them wait for it.
"""

from collections.abc import AsyncGenerator, Iterator, Sequence
from contextlib import contextmanager
from typing import Any, NamedTuple

from dsdb.sql.bind.context.session import current_database
from dsdb.sql.bind.statements.nested import internal_statement
from dsdb.sql.catalog import large_objects
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.descriptors import SchemaDescriptor, TableDescriptor
from dsdb.sql.catalog.grants.chains import in_order_of_granting
from dsdb.sql.catalog.large_objects import COMMENTS, OBJECTS, OID_MAX, OIDS, PAGES, ROUTINE, SCHEMA
from dsdb.sql.catalog.object_ids import role_id_of_oid, role_oid
from dsdb.sql.catalog.roles import OWNER_ID, Grant, Right
from dsdb.sql.ddl.core.locks import add_to_draft
from dsdb.sql.errors import InsufficientPrivilegeError, ReadOnlyTransactionError, UndefinedObjectError, UniqueViolationError
from dsdb.sql.ports.transactions import DeadlineExceededError, Transaction
from dsdb.sql.routines.frame import Frame
from dsdb.sql.session.commands.definers import own_settings
from dsdb.sql.session.context.execution import Execution, TxnBlockNeededError
from dsdb.sql.session.locks.advisory import ADVISORY_FUNCTIONS
from dsdb.sql.session.locks.tables import present_catalog
from dsdb.sql.session.state.attempt import Nesting
from dsdb.sql.session.state.result import Parameter
from dsdb.sql.table.table_rows import rows_of
from dsdb.sql.types.sql_type import OID, TEXT, array_of
from dsdb.storage.keys import Span

SCANNED_ROWS = 1_000
"""Objects that are read at a time."""
_CREATION_LOCK = (2_613, 2_995)
"""The keys of the advisory lock under which the tables are created."""
_FREE_OIDS_MIN = 1 << 20
"""After a taken oid, the sequence skips to the highest one if so many are left above that."""
_LETTERS = {"r": Right.SELECT, "w": Right.UPDATE}
_FIELDS = "oid, owner::oid, grantees::oid[], letters, grantors::oid[]"


class LargeObject(NamedTuple):
    """The row of an object."""

    oid: int
    owner_id: int
    grants: tuple[Grant, ...] = ()

    @property
    def noun(self) -> str:
        """What it is, as messages name it."""
        return "large object"

    @property
    def name(self) -> str:
        """Its name in messages."""
        return str(self.oid)

    def column_id(self, name: str) -> None:
        """Find no column."""

    def names_role(self, role_id: int) -> bool:
        """Tell whether a role owns it, or has rights on it."""
        return role_id == self.owner_id or any(role_id == grant.role_id for grant in self.grants)


def _decoded(row: Sequence[Any]) -> LargeObject:
    oid, owner, grantees, letters, grantors = row
    grants = []
    for grantee, given, grantor in zip(grantees or (), letters or (), grantors or ()):
        rights, options = [sum(right for letter, right in _LETTERS.items() if letter + mark in given) for mark in ("", "*")]
        if (grantee, grantor) != (owner, owner) or options:
            grants.append(Grant(role_id_of_oid(grantee), rights, options, 0, OWNER_ID if grantor == owner else role_id_of_oid(grantor)))
    return LargeObject(oid, role_id_of_oid(owner), tuple(grants))


def _list_of(held: LargeObject) -> list[Parameter]:
    """Return the arrays of an object's access control list.  As in PostgreSQL, it begins with the owner, unless it is NULL."""
    own = [each for each in held.grants if (each.role_id, each.grantor_id) == (held.owner_id, OWNER_ID)]
    first = Grant(held.owner_id, Right.SELECT | Right.UPDATE, sum(each.grantable for each in own))
    grants = [first, *[each for each in in_order_of_granting(held.grants) if each not in own]]
    grantees = [role_oid(each.role_id) for each in grants]
    letters = ["".join([key + "*" * bool(each.grantable & bit) for key, bit in _LETTERS.items() if each.rights & bit]) for each in grants]
    grantors = [role_oid(held.owner_id if each.grantor_id == OWNER_ID else each.grantor_id) for each in grants]
    arrays: list[Sequence[Any]] = [grantees, letters, grantors]
    return [Parameter(array_of(type_), tuple(items) if held.grants else None) for type_, items in zip((OID, TEXT, OID), arrays)]


async def every_object(table: TableDescriptor, txn: Transaction) -> AsyncGenerator[LargeObject]:
    """Yield all objects of a database, by its table OBJECTS.  Close the generator."""
    rows = rows_of(table)
    span = rows.span
    while found := await txn.scan(span, limit=SCANNED_ROWS):
        for _, value in found:
            yield _decoded(rows.decode(value))
        span = Span(found[-1][0] + b"\0", span.end)


@contextmanager
def open_store(execution: Execution) -> Iterator["LargeObjectStore"]:
    """Act on the large objects of the session's database, for its present user."""
    root = execution.root
    nesting = root.attempt.nesting = root.attempt.nesting or Nesting()
    store = LargeObjectStore(execution.services.new_frame(execution, nesting, ROUTINE))
    with own_settings(execution, ROUTINE.routine, nesting):
        yield store


class LargeObjectStore:
    """The large objects of the session's database.  All methods raise SqlErrors, and the errors of nested statements."""

    def __init__(self, frame: Frame) -> None:
        self.frame = frame
        self._execution = execution = frame.execution
        self.access = execution.root.access
        """What the caller may do."""
        self._database_id = current_database(execution.root.catalog, execution.session).database_id

    async def run(self, text: str, *parameters: Parameter) -> Sequence[Sequence[Any]]:
        """Run a statement, and return its rows."""
        return (await self.frame.run(internal_statement(text), parameters)).rows or ()

    def table(self, name: str) -> TableDescriptor | None:
        """Return one of the tables; None if the database has not needed it yet."""
        return large_objects.stored_table(self._execution.root.catalog, self._database_id, name)

    def begin_change(self, what: str) -> None:
        """Check that the transaction may write.  what: the function or statement.  Raises TxnBlockNeededError."""
        session = self._execution.session
        if session.reads_past or (session.read_only if session.transaction is None else session.transaction.read_only):
            raise ReadOnlyTransactionError(f"cannot execute {what} in a read-only transaction")
        if session.transaction is None:
            raise TxnBlockNeededError

    # ---- Objects and rights ----

    async def find(self, oid: int, *, locks: bool = False) -> LargeObject:
        """Return an object, whatever the user's rights are.  locks: it is going to change."""
        query = f"SELECT {_FIELDS} FROM {SCHEMA}.{OBJECTS} WHERE oid = $1{' FOR UPDATE' * locks}"
        for row in await self.run(query, Parameter(OID, oid)) if self.table(OBJECTS) else ():
            return _decoded(row)
        raise UndefinedObjectError(f"large object {oid} does not exist")

    async def find_owned(self, oid: int) -> LargeObject:
        """Lock and return an object that the user owns."""
        held = await self.find(oid, locks=True)
        if not self.access.owns(held.owner_id):
            raise InsufficientPrivilegeError(f"must be owner of large object {oid}")
        return held

    async def check(self, oid: int, *, writes: bool) -> None:
        """Check that an object exists, and that the user may read it, and perhaps write it."""
        needed = Right.SELECT | Right.UPDATE if writes else Right.SELECT
        for held in (await self.find(oid), *await self._present(oid)):
            if needed & ~self.access.granted(held.owner_id, held.grants, database_id=self._database_id):
                raise InsufficientPrivilegeError(f"permission denied for large object {oid}")

    async def _present(self, oid: int) -> list[LargeObject]:
        """For a read of the past: return the object as it is now, so that no revoked right counts."""
        session, table = self._execution.session, self.table(OBJECTS)
        is_past = session.reads_past or (session.transaction is not None and session.transaction.is_historical)
        if not is_past or table is None or self.access.role.is_superuser:
            return []
        rows = rows_of(table)
        return [_decoded(rows.decode(value)) for value in await self._execution.services.begin().get([rows.key_of([oid])]) if value]

    async def replace(self, held: LargeObject) -> None:
        """LargeObjectStore the owner and the grants of an object that the caller has locked, and may change."""
        text = f"UPDATE {SCHEMA}.{OBJECTS} SET owner = $2, grantees = $3, letters = $4, grantors = $5 WHERE oid = $1"
        await self.run(text, Parameter(OID, held.oid), Parameter(OID, role_oid(held.owner_id)), *_list_of(held))

    async def create(self, wanted: int) -> int:
        """Create an empty object of the user, and return its oid.  wanted: that oid, or 0 for any."""
        await self._ensure(OBJECTS, PAGES)
        owner, sequence = Parameter(OID, role_oid(self.access.role.role_id)), f"'{SCHEMA}.{OIDS}'"
        insert = f"INSERT INTO {SCHEMA}.{OBJECTS} (oid, owner) VALUES ($1, $2) ON CONFLICT DO NOTHING RETURNING oid"
        while True:
            oid: int = wanted or (await self.run(f"SELECT nextval({sequence})"))[0][0]
            if await self.run(insert, Parameter(OID, oid), owner):
                return oid
            if wanted:
                message = 'duplicate key value violates unique constraint "pg_largeobject_metadata_oid_index"'
                raise UniqueViolationError(message, detail=f"Key (oid)=({oid}) already exists.")
            # A restore has given its objects their old oids, which are probably all in the way.
            [[highest]] = await self.run(f"SELECT max(oid) FROM {SCHEMA}.{OBJECTS}")
            if highest is not None and oid < highest < OID_MAX - _FREE_OIDS_MIN:
                await self.run(f"SELECT setval({sequence}, $1::int8)", Parameter(OID, highest))

    async def remove(self, oid: int) -> None:
        """Remove an object that the caller has locked, and may remove."""
        for name in filter(self.table, (PAGES, COMMENTS, OBJECTS)):
            await self.run(f"DELETE FROM {SCHEMA}.{name} WHERE oid = $1", Parameter(OID, oid))

    async def comment(self, oid: int) -> str | None:
        """Return the comment on an object, which everybody may read."""
        query = f"SELECT description FROM {SCHEMA}.{COMMENTS} WHERE oid = $1"
        return next((text for (text,) in (await self.run(query, Parameter(OID, oid)) if self.table(COMMENTS) else ())), None)

    async def set_comment(self, oid: int, text: str | None) -> None:
        """Change the comment on an object that the caller has locked, and may change."""
        if self.table(COMMENTS):
            await self.run(f"DELETE FROM {SCHEMA}.{COMMENTS} WHERE oid = $1", Parameter(OID, oid))
        if text is not None:
            await self._ensure(COMMENTS)
            await self.run(f"INSERT INTO {SCHEMA}.{COMMENTS} VALUES ($1, $2)", Parameter(OID, oid), Parameter(TEXT, text))

    # ---- The tables ----

    async def _ensure(self, *names: str) -> None:
        """Add some tables to the transaction's draft, unless they exist.  Raises DeadlineExceededError if another has just made them."""
        execution = self._execution
        if self.table(names[0]) is not None:
            return
        await ADVISORY_FUNCTIONS["pg_advisory_xact_lock"](execution, *_CREATION_LOCK)
        if large_objects.stored_table(await present_catalog(execution), self._database_id, names[0]) is not None:
            raise DeadlineExceededError("another transaction has stored the first large object of the database")

        async def add_tables(inner: Execution) -> None:
            editor = CatalogEditor(inner.catalog, inner.services.catalogs.take_id)
            if (schema := inner.catalog.schema(self._database_id, SCHEMA)) is None:
                schema = SchemaDescriptor(schema_id=await editor.new_id(), database_id=self._database_id, name=SCHEMA)
                editor.add_schema(schema)
                editor.add_sequence(large_objects.new_sequence(await editor.new_id(), schema))
            for name in names:
                editor.add_table(large_objects.new_table(name, await editor.new_id(), schema))
            await add_to_draft(editor, inner)

        await self.frame.within_statement(add_tables)
