"""Compares the indexes of a table with its rows, at one timestamp: what each entry must be follows from the descriptor alone.

Other states than PUBLIC are not compared: such an index may lack entries, and have some of earlier rows.

Not here: the product's own comparison (`dsdb.sql.ddl.tables.online.index_comparison`).
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Any

from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.catalog_rows import load_catalog
from dsdb.sql.catalog.descriptors import FIRST_DATABASE_ID, IndexDescriptor, IndexState, TableDescriptor
from dsdb.sql.ports.transactions import Transaction
from dsdb.sql.table.index_table import index_table
from dsdb.sql.table.table_rows import rows_of
from dsdb.storage.datum import Datum
from tests.checkers.history import Violation

ByName = Mapping[str, Any]
"""A row by column names."""
EXPRESSIONS: Mapping[str, Callable[[ByName], Datum]] = {
    "a + b": lambda row: None if row["a"] is None or row["b"] is None else row["a"] + row["b"],
    "a > 3": lambda row: None if row["a"] is None else row["a"] > 3,
}
"""The expressions that indexes of the simulated tables use, in Python."""


async def check_indexes(txn: Transaction, table_name: str, catalog: Catalog | None = None) -> tuple[Catalog, list[ByName]]:
    """Check all indexes of a table at the transaction's timestamp.  Return the catalogue and the rows.  Raises Violation, PortError.

    catalog: a version that is in use; None: the present one.
    """
    catalog = catalog or await load_catalog(txn)
    table = catalog.table(FIRST_DATABASE_ID, table_name)
    assert table is not None, table_name
    rows = rows_of(table)
    found: dict[bytes, ByName] = {}
    names = [column.name for column in table.columns]
    for key, value in await txn.scan(rows.span):
        row = rows.decode(value)
        if rows.key(row) != key:
            raise Violation(f"the row {row} of {table_name} is stored under the key of another one")
        found[key] = dict(zip(names, row))
    for index in table.indexes:
        if index.state is IndexState.PUBLIC:
            await _check_index(txn, table, index, list(found.values()))
    return catalog, list(found.values())


async def _check_index(txn: Transaction, table: TableDescriptor, index: IndexDescriptor, rows: Sequence[ByName]) -> None:
    codec = rows_of(index_table(table, index))
    columns = {column.column_id: column.name for column in table.columns}
    computed = {expression.column_id: EXPRESSIONS[expression.text.strip("()")] for expression in index.expressions}
    wanted: dict[bytes, tuple[Datum, ...]] = {}
    name = f"index {index.name} of {table.name} at version {table.version}"
    for row in rows:
        if index.predicate is not None and EXPRESSIONS[index.predicate.strip("()")](row) is not True:
            continue
        ids = [column.column_id for column in codec.table.columns]
        entry = tuple([computed[each](row) if each in computed else row[columns[each]] for each in ids])
        key = codec.key(entry)
        if key in wanted:
            raise Violation(f"{name} is unique, and two rows have the key of {entry}")
        wanted[key] = entry
    stored = {key: codec.decode(value) for key, value in await txn.scan(codec.span)}
    if missing := wanted.keys() - stored.keys():
        raise Violation(f"{name} lacks {len(missing)} of {len(wanted)} entries: {[wanted[key] for key in sorted(missing)][:3]}")
    for key, entry in stored.items():
        if key not in wanted:
            raise Violation(f"{name} has an entry without a row: {entry}")
        if wanted[key] != entry:
            raise Violation(f"{name} has {entry} instead of {wanted[key]}")
