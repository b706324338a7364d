"""Lets the statements of background jobs name the hidden columns of tables."""

from sqlglot import exp

from dsdb.sql.bind.facts import SHOWS_HIDDEN


def show_hidden_columns(tree: object) -> None:
    """Make all tables of a parsed statement show their hidden columns, under their `hidden_name`."""
    for table in tree.find_all(exp.Table) if isinstance(tree, exp.Expr) else ():
        SHOWS_HIDDEN.put(table)
