"""Finds the parts of a parsed statement that change rows."""

from dsdb.sqlglot_copy import exp

WRITES = (exp.Insert, exp.Update, exp.Delete, exp.Merge)


def writes_in(tree: object) -> list[exp.Expr]:
    """Return the statement itself if it is INSERT, UPDATE, DELETE or MERGE, and then such statements in its own WITH."""
    if not isinstance(tree, exp.Expr):
        return []
    with_ = tree.args.get("with_") or (tree.unnest().args.get("with_") if type(tree) is exp.Subquery else None)
    own: list[exp.Expr] = [tree] if isinstance(tree, WRITES) else []
    return own if with_ is None else own + [cte.this for cte in with_.expressions if isinstance(cte.this, WRITES)]


def target_of(write: exp.Expr) -> exp.Expr:
    """Return the table that INSERT, UPDATE, DELETE or MERGE changes."""
    target: exp.Expr = write.this.this if isinstance(write.this, exp.Schema) else write.this
    return target
