"""Blocks in PL/pgSQL: handlers around writes, variables with the types of tables, loops and cursors."""

from tests.lives.draw import Draw, UnfitError, kind, literal
from tests.lives.families.writes import insert_rows


def _block(body: str, declarations: str = "") -> str:
    return f"DO $body$ DECLARE {declarations} BEGIN {body} END $body$"


@kind(3)
def writes_with_handlers(draw: Draw) -> str:
    table = draw.relation()
    if any(column.takes_numbers for column in table.columns):
        # A statement that fails may take other numbers from a sequence than in PostgreSQL.
        raise UnfitError
    first, second, third = [insert_rows(draw, table, 1) for _ in range(3)]
    undone = draw.maybe("RAISE check_violation;", 0.5)
    handler = draw.one("NULL", third, f"EXECUTE {literal(third)}", "RAISE")
    return _block(f"BEGIN {first}; {second}; {undone} EXCEPTION WHEN integrity_constraint_violation THEN {handler}; END;")


@kind(3)
def rows_through_variables(draw: Draw) -> str:
    table = draw.relation(draw.one("r", "r", "v", "m"))
    name, column = draw.name(table), draw.pick(table.columns)
    head = draw.one(f"v_row IN SELECT * FROM {name}", f"v_row IN EXECUTE {literal(f'SELECT * FROM {name}')}", "v_row IN v_cursor")
    return _block(
        f"FOR {head} LOOP v_copy := v_row; v_value := v_copy.{column}; v_count := v_count + (v_value IS NOT NULL)::int; END LOOP; "
        f"ASSERT v_count = (SELECT count({column}) FROM {name});",
        f"v_row record; v_copy {name}%ROWTYPE; v_value {name}.{column}%TYPE; v_count int := 0; v_cursor CURSOR FOR SELECT * FROM {name};",
    )
