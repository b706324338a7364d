"""Publications.  They leave out updates and deletes, for which most tables have no replica identity."""

from tests.lives.draw import Draw, kind


@kind()
def change_publication(draw: Draw) -> str:
    name, table = draw.one("first", "second"), draw.relation()
    column = draw.pick(table.columns)
    listed = f"TABLE {draw.name(table)}{draw.one('', f' ({column})', f' WHERE ({column} IS NOT NULL)')}"
    return draw.one(
        f"CREATE PUBLICATION {name} FOR {draw.one(listed, 'ALL TABLES', 'TABLES IN SCHEMA public')} WITH (publish = 'insert, truncate')",
        f"ALTER PUBLICATION {name} {draw.one('ADD', 'SET')} {listed}",
        f"DROP PUBLICATION {name}",
    )
