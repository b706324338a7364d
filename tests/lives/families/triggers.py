"""Triggers, and deferrable unique constraints.

No trigger depends on the order of rows, which differs between the databases.  The log is a table like any other, which steps may change.
"""

from collections.abc import Iterator

from tests.lives.draw import Draw, kind, listed
from tests.lives.schema import Relation, quoted

NAMES = ("g", "h", "Audit", "a trigger")
_LOG = """CREATE OR REPLACE FUNCTION public.log_change() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
  INSERT INTO public.trigger_log VALUES (concat_ws(' ', TG_NAME, TG_WHEN, TG_OP, TG_TABLE_NAME, TG_ARGV[0]));
  RETURN CASE WHEN TG_LEVEL = 'ROW' THEN coalesce(NEW, OLD) END;
EXCEPTION WHEN undefined_table OR insufficient_privilege THEN
  RETURN CASE WHEN TG_LEVEL = 'ROW' THEN coalesce(NEW, OLD) END;
END $$""".replace("\n", " ")


def _logged(draw: Draw) -> Relation:
    return draw.pick(table for table in draw.schema.of_kind("r") if table.name != "trigger_log")


def _existing(draw: Draw) -> tuple[Relation, str]:
    table = draw.pick(table for table in draw.schema.of_kind("r") if table.triggers)
    return table, quoted(draw.pick(table.triggers))


@kind(weight=2)
def create_logging_trigger(draw: Draw) -> Iterator[str]:
    table, is_row = _logged(draw), draw.chance(0.7)
    events = draw.some(("INSERT", "UPDATE", "DELETE") if is_row else ("INSERT", "UPDATE", "DELETE", "TRUNCATE"), 3)
    row = "NEW." if "DELETE" not in events else "OLD." if "INSERT" not in events else ""
    when = f" WHEN ({draw.condition(table.columns, row)})" if is_row and row and draw.chance(0.4) else ""
    events = [f"UPDATE OF {draw.pick(table.columns)}" if each == "UPDATE" and draw.chance(0.3) else each for each in events]
    head = f"{quoted(draw.pick(NAMES))} {draw.one('BEFORE', 'AFTER')} {' OR '.join(events)} ON {draw.name(table)}"
    yield "CREATE TABLE IF NOT EXISTS public.trigger_log (what text)"
    yield _LOG
    tail = f"FOR EACH {'ROW' if is_row else 'STATEMENT'}{when} EXECUTE FUNCTION public.log_change('it''s')"
    yield f"CREATE {draw.maybe('OR REPLACE ')}TRIGGER {head} {tail}"


@kind()
def create_changing_trigger(draw: Draw) -> Iterator[str]:
    """It names its column by text, so it fails once that is renamed or dropped."""
    table = _logged(draw)
    column = draw.pick(each for each in table.columns if not (each.is_key or each.is_unique or each.is_generated or each.labels))
    function = f"public.change_row_{draw.random.randrange(1000)}"
    body = f"BEGIN NEW.{column} := {draw.constant(column)}; RETURN NEW; END"
    yield f"CREATE OR REPLACE FUNCTION {function}() RETURNS trigger LANGUAGE plpgsql AS $body$ {body} $body$"
    event = draw.one("INSERT", "UPDATE")
    yield f"CREATE TRIGGER {quoted(draw.pick(NAMES))} BEFORE {event} ON {draw.name(table)} FOR EACH ROW EXECUTE FUNCTION {function}()"


@kind()
def switch_trigger(draw: Draw) -> str:
    table, name = _existing(draw)
    switch = draw.one(f"DISABLE TRIGGER {name}", "DISABLE TRIGGER USER", "ENABLE TRIGGER ALL", f"ENABLE ALWAYS TRIGGER {name}")
    return f"ALTER TABLE {draw.name(table)} {switch}"


@kind()
def change_trigger(draw: Draw) -> str:
    table, name = _existing(draw)
    on = f"TRIGGER {name} ON {draw.name(table)}"
    return draw.one(f"DROP {on}", f"ALTER {on} RENAME TO {quoted(draw.pick(NAMES))}", f"COMMENT ON {on} IS 'it''s'")


@kind()
def add_deferrable_unique(draw: Draw) -> str:
    table = draw.relation()
    columns = listed(draw.some(each for each in table.columns if each.sort in ("int", "text", "date")))
    return f"ALTER TABLE {draw.name(table)} ADD UNIQUE ({columns}) DEFERRABLE{draw.maybe(' INITIALLY DEFERRED')}"
