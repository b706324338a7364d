"""Binds locking clauses such as FOR UPDATE: finds the tables whose rows a SELECT locks, and the columns with their keys.

    SELECT n FROM (SELECT a + 1 AS n FROM t) q FOR UPDATE   ─▶   SELECT n FROM (SELECT a + 1 AS n, id AS k FROM t) q LOCK t (k)

Invariants:
- A sub-query with LIMIT or OFFSET locks its rows itself, as in PostgreSQL.  Other sub-queries and views pass their keys up.
- The rows of functions, VALUES and queries of WITH are not locked.
"""

from collections.abc import Iterator, Set
from dataclasses import replace

from dsdb.sql.bind.queries.scope import BaseSource, QueryScope, Relation
from dsdb.sql.bind.queries.state import QueryState
from dsdb.sql.bind.stored.notes import current_notes
from dsdb.sql.bind.stored.printer import lock_words
from dsdb.sql.catalog.policies import UPDATE
from dsdb.sql.catalog.roles import Right
from dsdb.sql.catalog.virtual.system_tables import is_virtual
from dsdb.sql.errors import FeatureNotSupportedError, UndefinedTableError, WrongObjectTypeError
from dsdb.sql.ir.properties import group_aggregates, window_calls
from dsdb.sql.ir.relational import AnyBlock, Derived, Expansion, JoinSide, Output, Query, RowLock, Select, TableInput
from dsdb.sql.ir.rewriting import find_relations
from dsdb.sql.ir.scalars import column, column_for, conjunction
from dsdb.sql.parse.parser import position_of
from dsdb.sql.ports.transactions import LockStrength, RowWait
from dsdb.sql.table.table_rows import rows_of
from dsdb.sqlglot_copy import exp

_PRECEDENCE = (RowWait.WAIT, RowWait.SKIP, RowWait.NOWAIT)
"""Of several clauses that reach one table, the last in this order wins, as in PostgreSQL."""
_STRENGTHS = {f"FOR {strength.name.replace('_', ' ')}": strength for strength in LockStrength}


def bind_locks(state: QueryState, select: exp.Select, body: Select, scope: QueryScope) -> Select:
    """Add the locking clauses of a parsed SELECT to its bound `body`.  Raises SqlErrors."""
    locks: list[exp.Expr] = select.args["locks"]
    if (state.is_definition or current_notes() is not None) and not state.is_body:
        raise FeatureNotSupportedError(f"{lock_words(locks[0])} is not supported in a stored query", position=position_of(select))
    for lock in locks:
        names = {found.duckdb_name for of in lock.expressions for found in _relation(of, lock_words(lock), scope).columns}
        wait = {None: RowWait.WAIT, False: RowWait.SKIP, True: RowWait.NOWAIT}[lock.args.get("wait")]
        body = _Locking(state, lock_words(lock), wait, position_of(select)).lock(body, names if lock.expressions else None)
    return body


def _relation(of: exp.Expr, words: str, scope: QueryScope) -> Relation:
    """Return the relation that a name after OF refers to.  Raises UndefinedTableError, FeatureNotSupportedError."""
    relation = next((each for each in scope.relations if each.alias == of.name), None)
    if relation is None:
        raise UndefinedTableError(f'relation "{of.name}" in {words} clause not found in FROM clause', position=position_of(of))
    if relation.is_join:
        raise FeatureNotSupportedError(f"{words} cannot be applied to a join", position=position_of(of))
    if relation.is_cte:
        hint = "Put the locking clause into the query that reads the table."
        raise FeatureNotSupportedError(f"{words} cannot be applied to a WITH query", hint=hint, position=position_of(of))
    return relation


class _Locking:
    """One locking clause."""

    def __init__(self, state: QueryState, words: str, wait: RowWait, position: int | None) -> None:
        self._state, self._words, self._wait, self._position = state, words, wait, position
        self._sources = {source.input_name: source for source in state.sources}

    def lock(self, body: Select, names: Set[str] | None) -> Select:
        """Make a SELECT lock the rows of the items that have one of some columns; None: of all its items."""
        locks = list(body.locks)
        body = self._of_block(self._checked(body), names, locks, is_nullable=False)
        merged: dict[str, RowLock] = {}
        for lock in sorted(locks, key=lambda each: _PRECEDENCE.index(each.wait)):
            merged[lock.input_name] = lock._replace(strength=max(lock.strength, merged.get(lock.input_name, lock).strength))
        return replace(body, locks=tuple(merged.values()))

    def _of_block(self, block: AnyBlock, names: Set[str] | None, locks: list[RowLock], *, is_nullable: bool) -> AnyBlock:
        """Add the locks for the items of a block to a list.  Return the block, whose items give the keys of these locks."""
        sides, items = [JoinSide.INNER, *(join.side for join in block.joins)], block.items
        for at, item in enumerate(items):
            may_lack = is_nullable or sides[at].extends_right or any(side.extends_left for side in sides[at + 1 :])
            if isinstance(item, TableInput) and (names is None or not names.isdisjoint(item.columns)):
                locks += self._of_table(self._sources[item.name], is_nullable=may_lack)
            elif isinstance(item, Expansion):
                items[at] = self._of_block(item, names, locks, is_nullable=may_lack)
            elif isinstance(item, Derived) and find_relations(item, TableInput):
                items[at] = replace(item, query=self._of_query(item.query, names, locks, is_nullable=may_lack))
        return block.with_items(items)

    def _of_query(self, query: Query, names: Set[str] | None, locks: list[RowLock], *, is_nullable: bool) -> Query:
        if isinstance(query, Select) and query.is_star:
            # The binder has made it for a nested join.
            return self._of_block(query, names, locks, is_nullable=is_nullable)
        if names is not None and names.isdisjoint(query.columns):
            return query
        if isinstance(query, Select) and query.counts:
            return self.lock(query, None)
        inner: list[RowLock] = []
        select = self._of_block(self._checked(query), None, inner, is_nullable=is_nullable)
        for lock in inner:
            outputs = [Output(self._state.duckdb_name(), part) for part in lock.key]
            select = select.with_more(outputs)
            locks.append(lock._replace(key=tuple([column_for(*output) for output in outputs])))
        return select

    def _of_table(self, source: BaseSource, *, is_nullable: bool) -> Iterator[RowLock]:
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
        found = [source.columns[position] for position in (source.tree or rows_of(table)).key_positions]
        key = (*source.operands, *[column(each.duckdb_name, each.type, nullable=each.nullable) for each in found])
        yield RowLock(table, source.input_name, key, self._wait, _STRENGTHS[self._words], source.tree)

    def _checked(self, body: Query) -> Select:
        """Refuse a query whose rows are not those of its tables."""
        if not isinstance(body, Select):
            raise self._refusal("is not allowed with UNION/INTERSECT/EXCEPT")
        refused = {
            "DISTINCT clause": body.is_distinct,
            "GROUP BY clause": body.group,
            "HAVING clause": body.having,
            "window functions": window_calls(*body.results),
            "aggregate functions": group_aggregates(*body.results),
        }
        for words in filter(refused.get, refused):
            raise self._refusal(f"is not allowed with {words}")
        return body

    def _refusal(self, reason: str) -> FeatureNotSupportedError:
        return FeatureNotSupportedError(f"{self._words} {reason}", position=self._position)
