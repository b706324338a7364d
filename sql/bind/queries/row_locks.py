"""Binds FOR UPDATE and its relatives: finds the tables whose rows a SELECT locks, and the columns with their keys.

    SELECT n FROM (SELECT a + 1 AS n FROM t) q FOR UPDATE   ─▶   SELECT n FROM (SELECT a + 1 AS n, id AS k FROM t) q LOCK t (k)

A bound SELECT has at most one Lock.  Its expressions are tuples of key columns, with table, way to wait and strength in `meta`.

Invariants:
- A sub-query with LIMIT or OFFSET locks its rows itself, as in PostgreSQL.  Other sub-queries and views pass their keys up.
- The rows of functions, VALUES and queries of WITH are not locked.
"""

from collections.abc import Iterator, Set

from sqlglot import exp

from dsdb.sql.bind.bound import as_output, column, conjunction, type_of
from dsdb.sql.bind.queries.scope import BaseSource, QueryScope, Relation
from dsdb.sql.bind.queries.state import QueryState
from dsdb.sql.bind.rewriting import from_items, own_nodes
from dsdb.sql.bind.scalars.calls import contains_aggregate
from dsdb.sql.bind.stored.notes import current_notes
from dsdb.sql.catalog.policies import UPDATE
from dsdb.sql.catalog.roles import Right
from dsdb.sql.catalog.system_tables import is_virtual
from dsdb.sql.errors import FeatureNotSupportedError, UndefinedTableError, WrongObjectTypeError
from dsdb.sql.parse.parser import position_of
from dsdb.sql.parse.trees import Marks
from dsdb.sql.ports.transactions import LockStrength, RowWait
from dsdb.sql.table.table_rows import rows_of

_REFUSED = {"distinct": "DISTINCT clause", "group": "GROUP BY clause", "having": "HAVING clause"}
_PRECEDENCE = (RowWait.WAIT, RowWait.SKIP, RowWait.NOWAIT)
"""Of several clauses that reach one table, the last in this order counts, as in PostgreSQL."""
_STRENGTHS = {f"FOR {strength.name.replace('_', ' ')}": strength for strength in LockStrength}


def lock_words(lock: exp.Expr) -> str:
    """Return the words of a parsed locking clause."""
    if lock.args.get("update"):
        return "FOR NO KEY UPDATE" if lock.args.get("key") else "FOR UPDATE"
    return "FOR KEY SHARE" if lock.args.get("key") else "FOR SHARE"


def bind_locks(state: QueryState, select: exp.Select, body: exp.Select, scope: QueryScope) -> None:
    """Add the locking clauses of a parsed SELECT to its bound `body`.  Raises SqlErrors."""
    locks: list[exp.Expr] = select.args["locks"]
    if (state.is_definition or current_notes() is not None) and not state.is_body:
        raise FeatureNotSupportedError(f"{lock_words(locks[0])} is not supported in a stored query", position=position_of(select))
    for lock in locks:
        names = {found.engine_name for of in lock.expressions for found in _relation(of, lock_words(lock), scope).columns}
        wait = {None: RowWait.WAIT, False: RowWait.SKIP, True: RowWait.NOWAIT}[lock.args.get("wait")]
        _Locking(state, lock_words(lock), wait, position_of(select)).lock(body, names if lock.expressions else None)


def _relation(of: exp.Expr, words: str, scope: QueryScope) -> Relation:
    """Return the relation that a name after OF refers to.  Raises UndefinedTableError, FeatureNotSupportedError."""
    relation = next((each for each in scope.relations if each.alias == of.name), None)
    if relation is None:
        raise UndefinedTableError(f'relation "{of.name}" in {words} clause not found in FROM clause', position=position_of(of))
    if relation.is_cte:
        hint = "Put the locking clause into the query that reads the table."
        raise FeatureNotSupportedError(f"{words} cannot be applied to a WITH query", hint=hint, position=position_of(of))
    return relation


class _Locking:
    """One locking clause."""

    def __init__(self, state: QueryState, words: str, wait: RowWait, position: int | None) -> None:
        self._state, self._words, self._wait, self._position = state, words, wait, position
        self._sources = {source.input_name: source for source in state.sources}

    def lock(self, body: exp.Select, names: Set[str] | None) -> None:
        """Make a SELECT lock the rows of the items that have one of some columns; None: of all its items."""
        keys = list(self._keys(body, names, is_nullable=False))
        if keys:
            earlier = [key for lock in body.args.get("locks") or () for key in lock.expressions]
            by_precedence = sorted([*earlier, *keys], key=lambda key: _PRECEDENCE.index(key.meta["wait"]))
            for key in by_precedence:
                key.meta["strength"] = max(each.meta["strength"] for each in by_precedence if each.meta["input"] == key.meta["input"])
            body.set("locks", [exp.Lock(expressions=list({key.meta["input"]: key for key in by_precedence}.values()))])

    def _keys(self, body: exp.Expr, names: Set[str] | None, *, is_nullable: bool) -> Iterator[exp.Tuple]:
        self._check(body)
        sides = ["", *(join.side for join in body.args.get("joins") or ())]
        for at, item in enumerate(from_items(body)):
            may_lack = is_nullable or sides[at] in ("LEFT", "FULL") or any(side in ("RIGHT", "FULL") for side in sides[at + 1 :])
            source = self._sources.get(item.name) if isinstance(item, exp.Table) else None
            if source is not None and (names is None or not names.isdisjoint(source.positions)):
                yield from self._of_table(source, is_nullable=may_lack)
            elif isinstance(item, exp.Subquery) and any(table.name in self._sources for table in item.find_all(exp.Table)):
                yield from self._of_query(item.unnest(), names, is_nullable=may_lack)

    def _of_query(self, query: exp.Expr, names: Set[str] | None, *, is_nullable: bool) -> Iterator[exp.Tuple]:
        assert isinstance(query, exp.Query), query
        if query.is_star and isinstance(query, exp.Select):
            # The binder has made it for a nested join.
            yield from self._keys(query, names, is_nullable=is_nullable)
        elif names is not None and names.isdisjoint(query.named_selects):
            return
        elif isinstance(query, exp.Select) and (query.args.get("limit") or query.args.get("offset")):
            self.lock(query, None)
        else:
            for key in list(self._keys(query, None, is_nullable=is_nullable)):
                outputs = [as_output(part.copy(), self._state.engine_name()) for part in key.expressions]
                query.set("expressions", [*query.expressions, *outputs])
                key.set("expressions", [column(each.alias, type_of(each.this), nullable=False, ordinal=0) for each in outputs])
                yield key

    def _of_table(self, source: BaseSource, *, is_nullable: bool) -> Iterator[exp.Tuple]:
        table, access = source.table, source.access
        if is_virtual(table) or table.is_materialized:
            kind = "materialized view" if table.is_materialized else "relation"
            raise WrongObjectTypeError(f'cannot lock rows in {kind} "{table.name}"', position=self._position)
        if not source.is_stored:
            return
        if is_nullable:
            raise self._refusal("cannot be applied to the nullable side of an outer join")
        if access is not None and not access.may(table, Right.UPDATE | Right.DELETE):
            access.check(table, Right.UPDATE)
        policies = [source.policy, self._state.row_policy(source, (UPDATE,))]
        source.policy = conjunction([policy for policy in policies if policy is not None])
        found = [source.columns[position] for position in rows_of(table).key_positions]
        key = exp.Tuple(expressions=[column(each.engine_name, each.type, nullable=False, ordinal=each.ordinal) for each in found])
        key._meta = Marks(table=table, input=source.input_name, wait=self._wait, strength=_STRENGTHS[self._words])
        yield key

    def _check(self, body: exp.Expr) -> None:
        """Refuse a query whose rows are not those of its tables."""
        if not isinstance(body, exp.Select):
            raise self._refusal("is not allowed with UNION/INTERSECT/EXCEPT")
        for name, clause in _REFUSED.items():
            if body.args.get(name):
                raise self._refusal(f"is not allowed with {clause}")
        computed = [*body.expressions, *([body.args["order"]] if body.args.get("order") else [])]
        if any(isinstance(node, exp.Window) for part in computed for node in own_nodes(part)):
            raise self._refusal("is not allowed with window functions")
        if any(map(contains_aggregate, computed)):
            raise self._refusal("is not allowed with aggregate functions")

    def _refusal(self, reason: str) -> FeatureNotSupportedError:
        return FeatureNotSupportedError(f"{self._words} {reason}", position=self._position)
