"""Functions and procedures as objects: their names, owners, rights and comments, and what they depend on."""

from tests.lives.draw import Draw, kind
from tests.lives.schema import quoted

NAMES = ("described", "Listed")


def _routine(draw: Draw) -> str:
    return f"{quoted(draw.pick(draw.schema.schemas))}.{quoted(draw.pick(NAMES))}"


@kind(3)
def create_routine_of_type(draw: Draw) -> str:
    types = [each for each in (*draw.schema.of_kind("rvc"), *draw.schema.enums) if each.schema != "pg_temp"]
    name, type_ = _routine(draw), draw.name(draw.pick(types))
    return f"CREATE {draw.maybe('OR REPLACE ')}" + draw.one(
        f"FUNCTION {name}(v {type_}, n int DEFAULT 1) RETURNS text LANGUAGE sql STABLE AS 'SELECT $2::text'",
        f"FUNCTION {name}() RETURNS SETOF {type_} LANGUAGE plpgsql AS 'BEGIN END'",
        f"PROCEDURE {name}(v {type_}[]) LANGUAGE plpgsql AS 'BEGIN END'",
    )


@kind(4)
def alter_routine(draw: Draw) -> str:
    name = _routine(draw)
    return draw.one(
        f"ALTER ROUTINE {name} RENAME TO {quoted(draw.pick(NAMES))}",
        f"ALTER ROUTINE {name} SET SCHEMA {quoted(draw.pick(draw.schema.schemas))}",
        f"ALTER ROUTINE {name} {draw.one('SECURITY DEFINER', 'SECURITY INVOKER', 'SET TimeZone = UTC', 'RESET ALL')}",
        f"COMMENT ON ROUTINE {name} IS {draw.one('NULL', '$$it is$$')}",
        f"DROP ROUTINE {draw.maybe('IF EXISTS ')}{name}",
    )


@kind(2)
def grant_on_routine(draw: Draw) -> str:
    name = _routine(draw)
    return draw.one(
        f"ALTER ROUTINE {name} OWNER TO {draw.role()}",
        f"GRANT EXECUTE ON ROUTINE {name} TO {draw.role()}",
        f"REVOKE ALL ON ROUTINE {name} FROM PUBLIC",
    )
