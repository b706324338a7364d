"""Binds the INSERT that COPY … (UPSERT) stands for.

    COPY t (id, a) FROM STDIN (UPSERT)  ─▶  INSERT INTO t (id, a) VALUES … ON CONFLICT (id) DO UPDATE SET a = excluded.a

So rights, policies and triggers hold as for that statement.  But only the rows that are inserted must satisfy the table's constraints as
they were given: a column that is NOT NULL may be left out if all rows exist.
"""

from collections.abc import Sequence

from sqlglot import exp

from dsdb.sql.bind.facts import CHECKS_INSERTED_ONLY
from dsdb.sql.bind.writes.target_table import Target
from dsdb.sql.errors import InvalidColumnReferenceError
from dsdb.sql.parse.cursor import TableName
from dsdb.sql.parse.parser import ParsedStatement, parse_general
from dsdb.sql.text.names import quoted_name


def upsert_statement(name: TableName, target: Target, positions: Sequence[int]) -> ParsedStatement:
    """Return an INSERT of the columns at some positions, with two rows in place of the client's.  Raises InvalidColumnReferenceError."""
    _check_key(target, positions)
    names, key = [quoted_name(column.name) for column in target.table.columns], _key_positions(target)
    changes = ", ".join([f"{names[at]} = excluded.{names[at]}" for at in positions if at not in key])
    row = ", ".join(["NULL"] * len(positions))
    text = (
        f"INSERT INTO {'.'.join(map(quoted_name, name))} AS existing ({', '.join([names[at] for at in positions])}) "
        f"OVERRIDING SYSTEM VALUE VALUES ({row}), ({row}) ON CONFLICT ({', '.join([names[at] for at in key])}) "
        + (f"DO UPDATE SET {changes}" if changes else "DO NOTHING")
    )
    tree = parse_general(text)[0].tree
    assert isinstance(tree, exp.Insert), tree
    CHECKS_INSERTED_ONLY.put(tree.args["conflict"])
    return ParsedStatement(text=text, tree=tree)


def _key_positions(target: Target) -> Sequence[int]:
    table = target.table
    index = table.primary if table.partition_key is None else table.declared_key or table.primary
    return [table.columns.index(table.column_by_id(part.column_id)) for part in index.columns]


def _check_key(target: Target, positions: Sequence[int]) -> None:
    table, key = target.table, [target.table.columns[at] for at in _key_positions(target)]
    if not key or any(column.hidden for column in key):
        message = f'cannot upsert into "{table.name}": it has no primary key'
        raise InvalidColumnReferenceError(message, hint="Add one with ALTER TABLE, or use INSERT ... ON CONFLICT with a unique index.")
    for position, column in zip(_key_positions(target), key):
        if position not in positions:
            message = f'cannot upsert into "{table.name}": the data lacks column "{column.name}" of the primary key'
            raise InvalidColumnReferenceError(message, hint="Rows are matched by all columns of the primary key.")
