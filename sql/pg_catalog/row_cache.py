"""Caches the rows of `pg_catalog` and `information_schema` between statements, and renews them where the catalogue has changed.

    pg_attribute = part of table a + part of table b + … + one part of all virtual tables + the rest, which belongs to no relation

The first statement that needs a part makes it.  The producer sees the catalogue through a `CatalogView` that lists only the part's
relation, and that notes what else the producer uses:

    lookups in the catalogue        the part is valid for every version that gives the same results, also a transaction's draft
    the user, or the search path    it is valid only for sessions that agree in these
    the execution                   it is volatile, and is not cached

So a producer declares nothing, and its rows cannot be out of date.

Invariants:
- A lookup by a column that names a relation (`Layout.holders`) makes and checks no part of another stored relation.
- The cache holds no version of the catalogue in memory.
"""

import weakref
from collections.abc import Callable, Generator, Hashable, Iterable, Iterator, Sequence
from itertools import islice
from typing import Any, TypeAlias, TypeVar

from dsdb.sql.bind.context.session import Session, names_of
from dsdb.sql.bind.definitions.deparse.display import Display
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.search_path import Names
from dsdb.sql.catalog.virtual.indexes import layout_of, names_holder
from dsdb.sql.catalog.virtual.system_tables import is_virtual
from dsdb.sql.pg_catalog.catalog_view import CatalogView, Relation, relation_oid
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.table.table_rows import Row
from dsdb.sql.text.names import quoting
from dsdb.sql.types.styles.formats import FORMAT_SETTINGS
from dsdb.storage.datum import Datum

T = TypeVar("T")
PART_BYTES = 600
VALUE_BYTES = 16
"""Memory of a part without its rows, and of a value in a row.  Most values are shared with other rows."""
PARTS_OF_STEP = 32
ROWS_OF_STEP = 16
"""Cached parts that a step checks, and rows that it makes."""
_VIRTUAL = -1
"""Stands for the oid in the key of the virtual tables' part."""
Steps: TypeAlias = Generator[None, None, T]
"""Work that yields wherever its caller should let other tasks run."""
Producer: TypeAlias = Callable[[CatalogView], Iterable[Row]]
"""Makes the rows of a table, for the objects that a view lists."""
_Lookups: TypeAlias = dict[tuple[str, tuple[object, ...] | None], object]
"""The answers of a catalogue, by the name of a method and its arguments, or by that of an attribute and None."""


class IndexedRows:
    """Rows, with a hash index for each column that has been looked up."""

    def __init__(self, rows: Sequence[Row]) -> None:
        self.rows = rows
        self._indexes: dict[int, dict[Datum, list[Row]]] = {}

    def find(self, position: int, value: Datum) -> Sequence[Row]:
        """Return the rows that have a value in a column."""
        index = self._indexes.get(position)
        if index is None:
            index = {}
            for row in self.rows:
                index.setdefault(row[position], []).append(row)
            self._indexes[position] = index
        return index.get(value, ())


class _Part(IndexedRows):
    """The rows of one relation, or the rest, or all parts together.  lookups: None if it serves only one version of the catalogue."""

    def __init__(self, rows: Sequence[Row], catalog: Catalog, relation: Relation | None, lookups: _Lookups | None) -> None:
        super().__init__(rows)
        self.relation, self._lookups = relation, lookups
        self._checked = weakref.ref(catalog)
        """The latest version that it is known to serve."""

    def serves(self, catalog: Catalog, relation: Relation | None) -> bool:
        """Tell whether a version of the catalogue, which has the relation, gives the same rows."""
        if self._checked() is catalog:
            return True
        if self._lookups is None or (relation is not self.relation and relation != self.relation):
            return False
        for (name, arguments), noted in self._lookups.items():
            found = getattr(catalog, name) if arguments is None else getattr(catalog, name)(*arguments)
            if found is not noted and found != noted:
                return False
        self._checked = weakref.ref(catalog)
        return True


class _Recorder(Catalog):
    """Wraps a catalogue, and notes all its answers.  Unlike a plan's `RecordingCatalog`, it leaves out no kind of look-up."""

    def __init__(self, catalog: Catalog, lookups: _Lookups) -> None:
        self._recording = (catalog, lookups)

    def __getattribute__(self, name: str) -> Any:
        if name.startswith("__"):
            return object.__getattribute__(self, name)
        catalog, lookups = object.__getattribute__(self, "_recording")
        found = getattr(catalog, name)
        if not callable(found):
            lookups[name, None] = found
            return found

        def look_up(*arguments: object) -> object:
            answer = lookups[name, arguments] = found(*arguments)
            return answer

        return look_up


class CachedTable:
    """A table as one statement sees it."""

    def __init__(self, execution: Execution, table: TableDescriptor, produce: Producer) -> None:
        self._execution, self._table, self._produce = execution, table, produce
        self._view = CatalogView(execution)
        self._catalog, self._cache = execution.catalog, execution.services.catalog_rows
        self._versions = (table.version, self._view.postgres.number)
        """Of the columns and of the values.  A stored query may read the columns of another version than its session's."""
        self._layout = layout_of(table)
        self._is_one_part = self._layout.holders is None
        self._parts: dict[int, IndexedRows] = {}
        """Those that the statement has used, by the oid of their relation; 0 for the rest."""
        self._is_volatile = False
        """Whether one of them is volatile."""
        self.whole: IndexedRows | None = None if self._is_one_part else self._cached(None, self._context(), None)
        """All rows, once they are known."""

    def all(self) -> Steps[IndexedRows]:
        """Return all rows."""
        if self._is_one_part:
            self.whole = yield from self._part(None)
        if self.whole is None:
            rows: list[Row] = []
            for number, relation in enumerate({_oid_of(each): each for each in [*self._view.relations(), None]}.values(), start=1):
                rows += (yield from self._part(relation)).rows
                if number % PARTS_OF_STEP == 0:
                    yield
            self.whole = whole = _Part(rows, self._catalog, None, None)
            if not self._is_volatile:
                self._keep(None, self._context(), whole)
        return self.whole

    def find(self, position: int, value: Datum) -> Steps[Sequence[Row]]:
        """Return the rows that have a value in a column."""
        is_holder = self.whole is None and names_holder(self._layout, self._table.columns[position], value)
        relations = self._view.holders(value) if is_holder else None
        if relations is None:
            return (yield from self.all()).find(position, value)
        rows: list[Row] = []
        for oid, relation in {_oid_of(each): each for each in relations}.items():
            part = yield from self._part(relation)
            rows += part.find(position, value) if oid == _VIRTUAL else [row for row in part.rows if row[position] == value]
        return [*rows, *(yield from self._part(None)).find(position, value)]

    def _part(self, relation: Relation | None) -> Steps[IndexedRows]:
        oid = _oid_of(relation)
        relation = None if oid == _VIRTUAL else relation
        part = self._parts.get(oid) or self._cached(oid, None, relation) or self._cached(oid, self._context(), relation)
        self._parts[oid] = part = part or (yield from self._made(oid, relation))
        return part

    def _made(self, oid: int, relation: Relation | None) -> Steps[IndexedRows]:
        lookups: _Lookups = {}
        only = None if self._is_one_part else () if relation is None else (relation,)
        view = CatalogView(self._execution, _Recorder(self._catalog, lookups), self._view.virtual_tables() if oid == _VIRTUAL else only)
        with quoting(view.postgres.keywords.quoted):
            rows, made = list[Row](), iter(self._produce(view))
        while len(more := self._next_rows(made)) == ROWS_OF_STEP:
            rows += more
            yield
        part = _Part(rows + more, self._catalog, relation, lookups)
        self._execution.services.catalog_rows_made += len(part.rows)
        if view.volatile_uses:
            self._is_volatile = True
        else:
            self._keep(oid, self._context() if view.uses_session else None, part)
        if more:
            yield
        return part

    def _next_rows(self, made: Iterator[Row]) -> list[Row]:
        with quoting(self._view.postgres.keywords.quoted):
            return list(islice(made, ROWS_OF_STEP))

    def _context(self) -> object:
        return _context_of(self._execution.session, self._catalog)

    def _cached(self, oid: int | None, context: object, relation: Relation | None) -> _Part | None:
        """Return a part that serves the statement.  oid: None for all parts together; context: None for one that any session can use."""
        part: _Part | None = self._cache.get((self._table.table_id, self._view.database_id, oid, (self._versions, context)))
        return part if part is not None and part.serves(self._catalog, relation) else None

    def _keep(self, oid: int | None, context: object, part: _Part) -> None:
        size = PART_BYTES + len(part.rows) * len(self._table.columns) * VALUE_BYTES
        with self._cache.changing:
            self._cache.note_database(self._view.database_id, self._catalog)
            self._cache.keep((self._table.table_id, self._view.database_id, oid, (self._versions, context)), part, size)


def _oid_of(relation: Relation | None) -> int:
    """Return the oid in the key of a relation's part."""
    return 0 if relation is None else _VIRTUAL if isinstance(relation, TableDescriptor) and is_virtual(relation) else relation_oid(relation)


def _context_of(session: Session, catalog: Catalog) -> object:
    """Return all of a session that rows may depend on, unless they are volatile."""
    formats = map(session.settings.__getitem__, FORMAT_SETTINGS)
    return session.user, session.current_user, session.search_path, catalog.temporary_schema_id, *formats


def cached_display(view: CatalogView, *, is_pretty: bool = False) -> Display:
    """Return the view's printer, which keeps each expression as a part.  Tables share defaults, and tools ask for a CHECK twice."""
    display = view.display(is_pretty=is_pretty)

    def shown(expression: Hashable, show: Callable[[Names], str]) -> str:
        assert display.session is not None, "a view has one"
        key = (None, view.database_id, expression, (view.postgres.number, _context_of(display.session, view.catalog)))
        part: _Part | None = view.cache.get(key)
        # The check repeats the lookups, so a part that is being made with this view notes them too.
        if part is None or not part.serves(view.catalog, None):
            lookups: _Lookups = {}
            text = show(names_of(_Recorder(view.catalog, lookups), display.session))
            part = _Part([(text,)], view.catalog, None, lookups)
            with view.cache.changing:
                view.cache.keep(key, part, 2 * (PART_BYTES + len(text)))
        return str(part.rows[0][0])

    return display._replace(cache=shown)
