"""Searches for triggers and functions that give another outcome in batches than one call after another.

    python -m tests.differential.batched_routines --seed 7 --minutes 5

Each case has generated routines, also such that must not be batched, and some statements that call them for many rows.  These run with
`batch_routines` on and off, and in PostgreSQL.  Results, messages, errors, all tables and the sequences must be equal.
Every other case runs on a node with `small_sizes`, so that its few rows go by columns, and in several batches.  In every third
the table has partitions.

The first statement of a case also runs while another writer commits.  The outcome must be that of one of their two orders.  Under READ
COMMITTED, which promises less, the other writer leaves the values as they are.  The numbers of sequences may then have gaps.
"""

import itertools
import re
import sys
import threading
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext
from random import Random
from typing import NamedTuple

import click
import psycopg

from dsdb.cli.processes import LAUNCHER, NodeProcess
from tests.differential.near_ties import first_difference
from tests.differential.pg_dump import new_database
from tests.differential.postgres import run_postgres

ROWS = 30
TABLES = """
    CREATE TABLE parents (id int PRIMARY KEY, total bigint NOT NULL DEFAULT 0, label text);
    CREATE TABLE items (
        id int PRIMARY KEY, parent int REFERENCES parents ON DELETE CASCADE, qty int CHECK (qty < 1000), price numeric(8,2),
        note varchar(60), data jsonb, twice int GENERATED ALWAYS AS (qty * 2) STORED);
    CREATE INDEX ON items (qty);
    CREATE TABLE log (id serial PRIMARY KEY, op text DEFAULT 'none', item int CHECK (item <> 77), body text);
    CREATE TABLE timed (at timestamptz DEFAULT clock_timestamp(), body text);
    CREATE SEQUENCE tickets;
    CREATE TABLE twin (id int DEFAULT nextval('log_id_seq'), item int);
    CREATE TABLE linked (item int REFERENCES parents ON DELETE CASCADE, body text);
    CREATE TABLE audit (id bigserial PRIMARY KEY, item int CHECK (item <> 140), price numeric(6,1) DEFAULT 1.25, body varchar(300),
        twice int GENERATED ALWAYS AS (item * 2) STORED);
    CREATE TABLE details (id serial, audit int REFERENCES audit, body text);
    CREATE TABLE tags (item int PRIMARY KEY, uses int);
    CREATE TABLE parted (id serial, item int, body text) PARTITION BY RANGE (item);
    CREATE TABLE parted_low PARTITION OF parted FOR VALUES FROM (MINVALUE) TO (9);
    CREATE TABLE parted_rest PARTITION OF parted DEFAULT;
    CREATE TABLE versioned (id int PRIMARY KEY, total int, version int);
    CREATE FUNCTION label_of(int) RETURNS text LANGUAGE sql STABLE AS 'SELECT label FROM parents WHERE id >= $1 ORDER BY id';
    CREATE FUNCTION audit_it(int) RETURNS int LANGUAGE sql AS 'INSERT INTO audit (item) VALUES ($1) RETURNING id';
    CREATE FUNCTION note_it(int) RETURNS void LANGUAGE sql AS $$INSERT INTO log (op, item) VALUES ('sql', $1)$$"""
PARTITIONED = (
    TABLES.replace("(qty * 2) STORED)", "(qty * 2) STORED) PARTITION BY RANGE (id)")
    + """;
    CREATE TABLE items_low PARTITION OF items FOR VALUES FROM (MINVALUE) TO (12);
    CREATE TABLE items_middle PARTITION OF items FOR VALUES FROM (12) TO (75);
    CREATE TABLE items_high PARTITION OF items FOR VALUES FROM (75) TO (MAXVALUE)"""
)
VERSIONING = (
    *["NEW.version := coalesce(OLD.version, 0) + 1"] * 3,
    "IF NEW.total % 5 = 0 THEN RETURN NULL; END IF",
    "NEW.version := 100 / (NEW.total - 20)",
    "INSERT INTO log (op, item) VALUES ('version', NEW.total % 50)",
    "NEW.version := (SELECT count(*) FROM log)",
    "NEW.version := nextval('tickets')",
    "RAISE NOTICE 'version of %', NEW.id",
    "PERFORM pg_notify('changes', 'version ' || NEW.total)",
)
"""Bodies for the trigger of a table that other triggers write."""
NAMES = ("parents", "items", "log", "twin", "linked", "tags", "parted", "versioned", "audit", "details", "timed")
REFILL = f"""
    SET session_replication_role = replica;
    {" ".join([f"DELETE FROM {name};" for name in reversed(NAMES)])}
    INSERT INTO parents SELECT g, 0, nullif('p' || g % 4, 'p3') FROM generate_series(0, 5) g;
    INSERT INTO items SELECT g, g / 6, nullif(g * 7 % 11, 3), g * 1.25, nullif('n' || g % 5, 'n2'), jsonb_build_object('k', g % 3)
        FROM generate_series(1, {ROWS}) g;
    INSERT INTO versioned SELECT g, 0, 0 FROM generate_series(0, 5) g;
    RESET session_replication_role;
    SELECT setval('audit_id_seq', 1), setval('details_id_seq', 1);
    SELECT setval('log_id_seq', 1), setval('parted_id_seq', 1), setval('tickets', 1000), nextval('tickets')"""
_OF_ROW = {"id": "coalesce(NEW.id, OLD.id)", "qty": "NEW.qty", "parent": "coalesce(NEW.parent, OLD.parent)", "note": "OLD.note"}
_OF_ARGUMENTS = {"id": "a", "qty": "(a * 3 % 7)", "parent": "(a / 6)", "note": "b"}
OTHER_WRITES = (
    "UPDATE parents SET total = total + {0} WHERE id IN (1, 4)",
    "UPDATE parents SET total = total + {0} WHERE id = 2; UPDATE versioned SET total = total + {0} WHERE id > 2",
    "UPDATE items SET qty = qty + {0} WHERE id = 22; UPDATE versioned SET total = total + {0}",
)
"""Each adds a number."""
_ALONE = nullcontext()
_LAST = "the last notification"
_DECLARED = "DECLARE n int := 2; s text; d numeric; r record; p parents%ROWTYPE;"


class Statement(NamedTuple):
    """is_ordered: PostgreSQL takes its rows in the same order."""

    text: str
    is_ordered: bool = True
    copied: str = ""


class BodyGenerator:
    """Makes the body of a trigger, or of a function of `a int` and `b text`."""

    def __init__(self, chance: Random, *, is_trigger: bool, may_write: bool, helpers: int) -> None:
        self._chance, self._is_trigger, self._may_write, self._helpers = chance, is_trigger, may_write, helpers
        self._names = _OF_ROW if is_trigger else _OF_ARGUMENTS
        self._is_tame = chance.random() < 0.65
        """Whether it has only statements that a batch can run."""

    def _one(self, *choices: str) -> str:
        return self._chance.choice(choices)

    def number(self) -> str:
        simple = self._one("{id}", "{qty}", "{parent}", "n", "{id} % 4", "coalesce({qty}, 0) + n", "length(s)", "p.total::int")
        if self._chance.random() < 0.75:
            return simple
        choices = ["(SELECT count(*)::int FROM parents WHERE id < {parent})", "(CASE WHEN {id} > 9 THEN n END)"]
        choices += [f"helper_{at}({simple}, s)" for at in range(self._helpers)] * 2
        choices += [f"(CASE WHEN {{id}} % 2 = 0 THEN helper_{at}({{id}}, 'x') END)" for at in range(self._helpers)]
        if not self._is_tame:
            choices += ["100 / ({id} - 17)", "(SELECT count(*)::int FROM log)", "(SELECT sum(qty)::int FROM items)"]
        return self._one(*choices)

    def text(self) -> str:
        choices = ["s", "{note}", "'x'", f"({self.number()})::text", "d::text", "format('%s/%s', {id}, s)", "FOUND::text", "p::text"]
        choices += ["upper({note}) || n", "current_setting('search_path')"]
        if self._is_trigger:
            choices += ["TG_OP || TG_NAME", "to_jsonb(NEW)::text", "to_jsonb(OLD)::text", "NEW::text", "pg_trigger_depth()::text"]
            choices += ["(to_jsonb(NEW) - 'note')::text", "row_to_json(OLD)::text", "NEW.price::text", "NEW.data ->> 'k'"]
        return self._one(*choices, *() if self._is_tame else ["label_of({parent})", "r::text"])

    def condition(self) -> str:
        choices = [f"{self.number()} {self._one('<', '>', '=')} {self._chance.randrange(9)}", "{id} % 3 = 0", "FOUND", "s IS NULL"]
        choices += ["EXISTS (SELECT FROM parents WHERE id = {parent} AND label IS NULL)"]
        of_trigger = ["TG_OP = 'UPDATE'", "NEW IS DISTINCT FROM OLD", "NEW.qty IS DISTINCT FROM OLD.qty", "NEW IS NULL"]
        return self._one(*choices, *of_trigger if self._is_trigger else ())

    def _returning(self) -> str:
        insert, strict = f"INSERT INTO audit (item, body) VALUES ({self.number()}, {self.text()})", self._one("", "STRICT")
        choices = [
            *[f"{insert} RETURNING id INTO {strict} n"] * 3,
            f"{insert} RETURNING id, price, upper(body) || n INTO {strict} n, d, s",
            f"{insert} RETURNING item + 1, body INTO {strict} r; s := r::text",
            "INSERT INTO parted (item) VALUES ({id}) RETURNING id, item INTO d, s",
            f"EXECUTE 'INSERT INTO audit (price) VALUES ($1 / 7.0) RETURNING id, price' INTO {strict} n, d USING {{id}}",
            f"FOR n IN {insert} RETURNING id LOOP s := n; END LOOP",
            "n := audit_it({id})",
        ]
        later = ["INSERT INTO details (audit, body) VALUES (n, concat(s, d, FOUND))"] * 3
        later += ["GET DIAGNOSTICS d = ROW_COUNT; INSERT INTO details (body) VALUES (concat(n, '/', d))"]
        if not self._is_tame:
            choices += [
                f"{insert} RETURNING id, twice INTO n, s",
                f"{insert} RETURNING 100 / (id - 9) INTO n",
                f"{insert} RETURNING id",
                "INSERT INTO audit (item) VALUES ({id} * 7) RETURNING id INTO n",
                f"UPDATE parents SET total = total + 1 WHERE id = {{qty}} RETURNING total INTO {strict} d",
            ]
            later += ["INSERT INTO details (audit) VALUES (least(n + 1, 9))", "INSERT INTO details (audit) VALUES (nullif(n - 1, 1))"]
        return f"{self._one(*choices)}; {self._one(*later)}"

    def _write(self) -> str:
        if self._chance.random() < 0.25:
            return self._returning()
        number, text = self.number(), self.text()
        choices = [f"INSERT INTO log (item, body) VALUES ({number}, {text})", f"INSERT INTO log (op, item) VALUES ({text}, {{id}})"] * 3
        choices += [
            "UPDATE parents SET total = total * 2 + coalesce({qty}, 1) WHERE id = {parent}",
            "UPDATE parents SET total = total - 1 WHERE id < {parent}",
            "UPDATE parents SET total = {id} % 3 WHERE id <= {id} % 2 + 1",
            "UPDATE parents SET total = {parent} WHERE total <> {parent} AND id < 3",
            "UPDATE parents SET total = (SELECT coalesce(sum(p.total), 0) % 99 + 1 FROM parents p) WHERE id = {parent}",
            f"UPDATE parents SET label = {text} WHERE id = {{parent}}",
            "INSERT INTO tags VALUES ({parent}, {id}) ON CONFLICT (item) DO UPDATE SET uses = tags.uses * 3 % 1000 + excluded.uses",
            f"INSERT INTO parted (item, body) VALUES ({{id}}, {text})",
            f"INSERT INTO linked VALUES ({{parent}}, {text})",
            "PERFORM note_it({id})",
            f"INSERT INTO log (item, body) SELECT {{id}}, {text}",
            "n := nextval('tickets')",
            "INSERT INTO linked VALUES (1, nextval('tickets'))",
            f"INSERT INTO timed (body) VALUES ({text})",
            "INSERT INTO timed VALUES (clock_timestamp(), {id})",
            *["UPDATE versioned SET total = total + coalesce({qty}, 1) WHERE id = {parent}"] * 2,
            "UPDATE versioned SET total = {id} WHERE id <= {parent}",
            "INSERT INTO versioned VALUES ({id} % 9, 1) ON CONFLICT (id) DO UPDATE SET total = versioned.total + 1",
            *[f"PERFORM pg_notify('changes', {text})"] * 2,
            "EXECUTE 'INSERT INTO log (item) VALUES ($1)' USING {id}",
            f"EXECUTE format('INSERT INTO %I (body, item) VALUES ($2, $1)', 'log') USING {{id}}, {text}",
        ]
        if not self._is_tame:
            choices += [
                "INSERT INTO twin (item) VALUES ({id})",
                "INSERT INTO tags VALUES ({id} / 20, 1)",
                "INSERT INTO log (item) VALUES ({id} * 7)",
                "INSERT INTO log (item) VALUES ({id}) RETURNING id INTO n",
                "INSERT INTO log (item) SELECT id FROM parents WHERE id < {parent} ORDER BY id",
                "DELETE FROM log WHERE item = {id} - 1",
                "n := nextval('log_id_seq')",
                "EXECUTE format('INSERT INTO log (item) VALUES (%s)', {id} % 2)",
                "PERFORM pg_notify(CASE WHEN {id} <> 19 THEN 'changes' END, 'x')",
            ]
        return self._one(*choices)

    def _simple(self) -> str:
        choices = [f"n := {self.number()}", f"s := {self.text()}", f"d := {self.number()} / 4.0", "p.total := {id}"]
        choices += [
            "SELECT * INTO p FROM parents WHERE id = {parent} + n",
            "SELECT label, id INTO s, n FROM parents WHERE id >= {qty} ORDER BY id",
            "SELECT avg(id) INTO d FROM parents WHERE id <= {parent}",
            "SELECT id, label INTO r FROM parents WHERE id = {parent}; s := r.label",
            "SELECT count(*) + coalesce(max(total), 0), sum(id) / 3.0 INTO n, d FROM parents WHERE id > {qty} OR label = s",
            "SELECT min(id) INTO n FROM parents WHERE id >= {parent} HAVING count(*) > n",
            "PERFORM FROM parents WHERE id > {qty}",
            f"RAISE {self._one('NOTICE', 'DEBUG', 'DEBUG')} 'at % with %', {{id}}, {self.text()}",
            "PERFORM FROM parents WHERE id < {parent}; GET DIAGNOSTICS n = ROW_COUNT",
            "GET DIAGNOSTICS n = ROW_COUNT",
            "ASSERT {id} > -1",
            "BEGIN SELECT current_setting('app.unset') INTO s; EXCEPTION WHEN undefined_object THEN s := SQLERRM; END",
            "BEGIN s := 'x'; n := s; EXCEPTION WHEN division_by_zero THEN n := 0; WHEN OTHERS THEN n := length(SQLSTATE); END",
            "EXECUTE 'SELECT label, id FROM parents WHERE id > $1 ORDER BY id' INTO s, n USING {parent}",
            "EXECUTE 'SELECT 1 FROM parents WHERE id < $1' USING {parent}",
        ]
        if self._is_trigger:
            assigned = [f"NEW.qty := {self.number()}", f"NEW.note := left({self.text()}, 9)", "NEW.price := NEW.price / 3", "NEW := OLD"]
            assigned += [] if self._is_tame else ["NEW.id := NEW.id + 500"]
            choices += [f"IF TG_OP = 'UPDATE' THEN {each}; END IF" for each in assigned] * 2
            choices += ["IF TG_OP <> 'DELETE' THEN NEW.data := NEW.data || jsonb_build_object('n', n); END IF"]
        if not self._is_tame:
            choices += [
                "IF {id} = 21 THEN RAISE EXCEPTION 'refused %', {id}; END IF",
                "SELECT id INTO STRICT n FROM parents WHERE id > {parent} + 3",
                "FOR i IN 1..{id} LOOP n := n + i; END LOOP",
                "s := r.label",
            ]
        return self._one(*choices)

    def _return(self) -> str:
        if not self._is_trigger:
            return f"RETURN {self.number()}"
        return self._one("RETURN NULL", *["IF TG_OP = 'DELETE' THEN RETURN OLD; END IF; RETURN NEW"] * 3)

    def _statements(self, depth: int) -> str:
        return " ".join([f"{self._statement(depth)};" for _ in range(self._chance.randint(1, 4 - depth))])

    def _statement(self, depth: int) -> str:
        draw = self._chance.random()
        if depth > 1 or draw < 0.65:
            return self._write() if self._may_write and draw < 0.3 else self._simple()
        inner, other = self._statements(depth + 1), self._statements(depth + 1)
        return self._one(
            f"IF {self.condition()} THEN {inner} END IF",
            f"IF {self.condition()} THEN {inner} ELSIF {self.condition()} THEN {self._return()}; ELSE {other} END IF",
            f"CASE {{id}} % 3 WHEN 0 THEN {inner} WHEN 1, 2 THEN {other} ELSE NULL; END CASE",
            f"DECLARE n text := {{id}}; BEGIN s := n || s; END; {inner[:-1]}",
            f"BEGIN {inner} EXCEPTION WHEN OTHERS THEN s := SQLSTATE; END",
            f"BEGIN {inner} IF {self.condition()} THEN s := current_setting('app.unset'); END IF; EXCEPTION WHEN OTHERS THEN {other} END",
            *[self._loop(inner, other, f"loop_{depth}")] * 2,
        )

    def _loop(self, first: str, second: str, label: str) -> str:
        leave = self._one("", "", f"EXIT WHEN {self.condition()};", f"CONTINUE WHEN {self.condition()};")
        leave = self._one(leave, leave, f"FOR j IN 1..2 LOOP {self._one('EXIT', 'CONTINUE')} {label} WHEN j = {{id}} % 4; END LOOP;")
        head, begin = self._chance.choice(
            [
                ("FOR i IN 1..2", "n := n + i;"),
                ("FOR i IN REVERSE {id} % 5..1 BY 2", "n := i;"),
                ("WHILE turns < {id} % 3", "turns := turns + 1;"),
                ("", "turns := turns + 1; EXIT WHEN turns > {id} % 3;"),
                ("FOR r IN SELECT id, label FROM parents WHERE id > {parent} + 2 ORDER BY id", "s := r.label;"),
                ("FOR n, s IN SELECT id, label FROM parents WHERE id > {parent} + 2 ORDER BY id", ""),
                ("FOR p IN EXECUTE 'SELECT * FROM parents WHERE id < $1 - 3 ORDER BY id' USING {parent}", ""),
                ("FOR s IN SELECT key FROM jsonb_each_text(jsonb_build_object('a', {id}, 'b', {qty})) WHERE value > '2'", ""),
                ("FOREACH n IN ARRAY (ARRAY[{id}, {qty}, 3])[1:{id} % 4]", ""),
                ("FOREACH s IN ARRAY '{{u,v}}'::text[]", ""),
            ]
        )
        return f"DECLARE turns int := 0; BEGIN <<{label}>> {head} LOOP {begin} {first} {leave} {second} END LOOP; END"

    def body(self) -> str:
        last = self._return() if not self._is_trigger else "IF TG_OP = 'DELETE' THEN RETURN OLD; END IF; RETURN NEW"
        return f"{_DECLARED} BEGIN {self._statements(0)} {last}; END".format(**self._names)


def draw_routines(chance: Random) -> list[str]:
    """Return the statements that create two functions, and some triggers."""
    made = []
    for at in range(2):
        volatility = chance.choice(("STABLE", "VOLATILE"))
        body = BodyGenerator(chance, is_trigger=False, may_write=volatility == "VOLATILE" and chance.random() < 0.5, helpers=0).body()
        options = f"{volatility} {chance.choice(('', '', 'STRICT'))}"
        made.append(f"CREATE OR REPLACE FUNCTION helper_{at}(a int, b text) RETURNS int LANGUAGE plpgsql {options} AS $${body}$$")
    versioning = f"BEGIN {chance.choice(VERSIONING)}; RETURN NEW; END"
    made.append(f"CREATE OR REPLACE FUNCTION versioning() RETURNS trigger LANGUAGE plpgsql AS $${versioning}$$")
    made.append("CREATE OR REPLACE TRIGGER versioning BEFORE INSERT OR UPDATE ON versioned FOR EACH ROW EXECUTE FUNCTION versioning()")
    made += [f"DROP FUNCTION IF EXISTS fired_{at} CASCADE" for at in range(3)]
    for at in range(chance.randint(1, 3)):
        body = BodyGenerator(chance, is_trigger=True, may_write=chance.random() < 0.6, helpers=2).body()
        options = chance.choice(("", "", "", "SECURITY DEFINER SET search_path = public, pg_temp"))
        made.append(f"CREATE FUNCTION fired_{at}() RETURNS trigger LANGUAGE plpgsql {options} AS $${body}$$")
        events, when = chance.choice([("INSERT OR UPDATE OR DELETE", "")] * 3 + [("INSERT OR UPDATE", "WHEN (NEW.id % 4 <> 1)")])
        kind, timing, later = chance.choice([("", "BEFORE", ""), ("", "AFTER", "")] * 3 + [("CONSTRAINT", "AFTER", "INITIALLY DEFERRED")])
        made.append(f"CREATE {kind} TRIGGER t{at} {timing} {events} ON items {later} FOR EACH ROW {when} EXECUTE FUNCTION fired_{at}()")
    return made


def draw_statement(chance: Random) -> Statement:
    where = chance.choice(("", "", " WHERE id % 5 <> 2", " WHERE id + 0 > 20"))
    returning = chance.choice(("", "", "", " RETURNING id, qty, note"))
    upserted = f"SELECT {chance.choice(('g', 'g * 7 % 53', 'g * 7 % 53', 'g % 23'))}, 1, g % 9 FROM generate_series(20, 45) g"
    action = chance.choice(("DO NOTHING", "(id) DO UPDATE SET qty = 1", "(id) DO UPDATE SET qty = excluded.qty * 150 WHERE items.qty < 6"))
    call = f"helper_{chance.randrange(2)}(id, note)"
    new = f"SELECT g, g % 6, g % 9, g / 3.0, 'new' FROM generate_series(70, {70 + ROWS}) g"
    return chance.choice(
        [
            *[Statement(f"UPDATE items SET qty = qty + 1{where}{returning}")] * 2,
            Statement(f"UPDATE items SET note = 'n1', price = 100 / (qty - 10){where}"),
            Statement(f"UPDATE items SET qty = id * 40{where}"),
            Statement("UPDATE items SET qty = 5 FROM parents p WHERE p.id >= items.parent", is_ordered=False),
            Statement(f"DELETE FROM items{where}{returning}"),
            Statement("DELETE FROM parents WHERE id = 2", is_ordered=False),
            Statement(f"INSERT INTO items (id, parent, qty, price, note) {new}{returning}"),
            *[Statement(f"INSERT INTO items (id, parent, qty) {upserted} ON CONFLICT {action}{returning}")] * 3,
            Statement("COPY items (id, parent, qty) FROM STDIN", copied="".join([f"{at}\t{at % 6}\t{at % 7}\n" for at in range(60, 90)])),
            Statement(f"SELECT id, {call} FROM items{where} ORDER BY id"),
            Statement(f"SELECT sum({call}), count(CASE WHEN id > 9 THEN {call} END) FROM items{where}", is_ordered=False),
            Statement(f"SELECT sum({call}) FROM items{where}"),
            Statement(f"SELECT id, 1 / (id - 25) FROM items WHERE {call} > 2 LIMIT {chance.choice(('5', '20', 'ALL'))}", is_ordered=False),
            Statement(f"UPDATE items SET qty = {call}{where}"),
            Statement(f"DELETE FROM items WHERE {call} > 2", is_ordered=False),
        ]
    )


def outcome(connection: psycopg.Connection, statement: Statement, around: AbstractContextManager[object] = _ALONE) -> dict[str, object]:
    """Run a statement on new rows, and return all that a client can see of it."""
    connection.execute(REFILL.encode())
    seen: dict[str, object] = {"notices": (notices := list[str | None]())}
    heard = list[str]()
    connection.add_notice_handler(note := lambda notice: notices.append(notice.message_primary))
    connection.add_notify_handler(hear := lambda notification: heard.append(notification.payload))
    try:
        with around, connection.cursor() as cursor:
            if statement.copied:
                with cursor.copy(statement.text.encode()) as copy:
                    copy.write(statement.copied)
            else:
                cursor.execute(statement.text.encode())
            seen |= {"count": cursor.rowcount, "rows": cursor.fetchall() if cursor.description else None}
        # A failed batch may leave a larger gap.
        seen["next number"] = connection.execute("SELECT lastval(), nextval('log_id_seq'), nextval('tickets')").fetchone()
    except psycopg.Error as error:
        seen["error"] = error.sqlstate, error.diag.message_primary if error.sqlstate[:2] in ("P0", "XX") else ""
    finally:
        connection.remove_notice_handler(note)
    connection.execute(f"NOTIFY changes, '{_LAST}'".encode())
    while _LAST not in heard:
        connection.execute("SELECT")
    connection.remove_notify_handler(hear)
    seen["notifications"] = heard
    seen["timed"] = connection.execute("SELECT body, rank() OVER (ORDER BY at) FROM timed ORDER BY at").fetchall()
    return seen | {name: sorted(connection.execute(f"SELECT t::text FROM {name} t".encode()).fetchall()) for name in NAMES[:-1]}


@contextmanager
def _committing(other: psycopg.Connection, write: str, when: str | float, failures: list[str]) -> Iterator[None]:
    """Commit a write "before" or "after" a statement, or so many seconds after that has begun."""

    def commit() -> None:
        try:
            other.execute("COMMIT")
        except psycopg.errors.TransactionRollback as error:
            failures.append(str(error))

    other.execute(f"BEGIN; {write}".encode() if when != "after" else b"BEGIN")
    timer = threading.Timer(0 if isinstance(when, str) else when, commit)
    if when != "after":
        timer.start()
    if when == "before":
        timer.join()
    try:
        yield
    finally:
        if when == "after":
            other.execute(f"{write}; COMMIT".encode())
        else:
            timer.join()


def _without_numbers(seen: dict[str, object]) -> dict[str, object]:
    """Replace the numbers of sequences by their order."""
    kept = {key: value for key, value in seen.items() if key != "next number"}
    for name in ("log", "twin", "parted"):
        rows = [text[1:].split(",", 1) for (text,) in seen[name]]
        kept[name] = [rest for _, rest in sorted(rows, key=lambda row: int(row[0]))]
    return kept


def _beside_writer(ours: psycopg.Connection, statement: Statement, chance: Random, level: str) -> str | None:
    """Run a statement in batches while another writer commits, and describe an outcome that neither of their orders has."""
    write, failures = chance.choice(OTHER_WRITES).format(7 if level == "serializable" else 0), list[str]()
    with psycopg.connect(ours.info.dsn, autocommit=True) as other:
        other.execute(f"SET session_replication_role = replica; SET default_transaction_isolation = '{level}'".encode())
        ours.execute("SET batch_routines = on")
        found = _without_numbers(outcome(ours, statement, _committing(other, write, chance.choice((0.001, 0.005, 0.03)), failures)))
        if failures or found.get("error") in (("40001", ""), ("40P01", "")):
            return None
        ours.execute("SET batch_routines = off")
        orders = [_without_numbers(outcome(ours, statement, _committing(other, write, when, failures))) for when in ("before", "after")]
    if found in orders:
        return None
    key = next(key for key in ("error", *found) if found.get(key) != orders[0].get(key))
    return f"{key} beside {write} ({level}): {first_difference(found.get(key), orders[0].get(key))} as after it"


def differences(postgres: str, seeds: Iterator[int], counts: Counter[str]) -> Iterator[str]:
    """Run a case for each seed, and describe the different outcomes."""
    with ExitStack() as stack:
        urls = [postgres]
        for launcher in (LAUNCHER, (sys.executable, "-m", "tests.differential.small_sizes")):
            stack.callback((node := NodeProcess(None, launcher=launcher)).kill)
            node.start()
            urls.append(f"postgresql://root@{node.address}/defaultdb")
        databases = [[_connect(stack, url, name, tables) for url in urls] for name, tables in (("plain", TABLES), ("parted", PARTITIONED))]
        for theirs, _, small in databases:
            # All must take the rows in the order of their keys.
            theirs.execute("SET enable_indexscan = off; SET enable_bitmapscan = off")
            small.execute("SET executor = rows")
        for seed in seeds:
            theirs, *ours = databases[seed % 3 == 0]
            yield from _case(theirs, ours[seed % 2], seed, counts)


def _connect(stack: ExitStack, url: str, name: str, tables: str) -> psycopg.Connection:
    connection = stack.enter_context(psycopg.connect(new_database(url, f"batches_{name}"), autocommit=True))
    connection.execute(f"SET search_path = public; {tables}".encode())
    connection.execute("LISTEN changes")
    return connection


def _has_only_batches(plan: str) -> bool:
    return " calls in " in plan and "one call at a time" not in plan


def _case(theirs: psycopg.Connection, ours: psycopg.Connection, seed: int, counts: Counter[str]) -> Iterator[str]:
    chance = Random(seed)
    routines = draw_routines(chance)
    for connection in (theirs, ours):
        connection.execute("; ".join(routines).encode())
    level = chance.choice(("serializable", "read committed"))
    ours.execute(f"SET default_transaction_isolation = '{level}'".encode())
    # SQL leaves open whether a serial column gets its number before or after a function in the same row takes one, or fails.
    texts = " ".join(routines)
    takes_numbers = re.search("INSERT|note_it|audit_it|nextval|versioned", " ".join(routines[:2]))
    catches_errors = re.search("INSERT[^;]*helper_[^$]*EXCEPTION WHEN", texts)
    has_open_order = (takes_numbers or catches_errors) and re.search("INSERT[^;]*helper_", texts)
    # Nor does it fix the order in which an UPDATE of several rows fires their triggers.
    has_open_order = has_open_order or re.search("UPDATE versioned[^;]*WHERE id <=", texts)
    statements, created = [draw_statement(chance) for _ in range(4)], [each for each in routines if not each.startswith("DROP")]
    if statements[0].is_ordered and not re.search("nextval|RETURNING|audit_it", texts):
        counts["beside a writer"] += 1
        if difference := _beside_writer(ours, statements[0], chance, level):
            yield "\n    ".join([f"seed {seed}: {statements[0].text}", *created, difference])
    for statement in statements:
        theirs.execute("TRUNCATE items, parents, linked")
        found = {"PostgreSQL": outcome(theirs, statement)} if statement.is_ordered and not has_open_order else {}
        for mode in ("off", "on"):
            ours.execute(f"SET batch_routines = {mode}".encode())
            found[f"batches {mode}"] = outcome(ours, statement)
        for each in found.values() if "EXCEPTION WHEN" in texts else ():
            each.pop("next number", None)  # a batch that meets a caught error may leave a larger gap too
        counts["statements"] += 1
        forecast = "" if statement.copied else str(ours.execute(f"EXPLAIN {statement.text}".encode()).fetchall())
        counts["with errors"] += "error" in found["batches on"]
        if "error" not in found["batches on"] and not statement.copied:
            plan = outcome(ours, Statement(f"EXPLAIN ANALYZE {statement.text}")).get("rows")
            counts["with batches"] += " calls in " in str(plan)
            # EXPLAIN cannot know the rows, for example those that WHEN chooses.  So this is counted, and is no difference.
            counts["with batches that EXPLAIN has ruled out"] += "one call at a time" in forecast and _has_only_batches(str(plan))
        for (one, first), (other, second) in itertools.pairwise(found.items()):
            if (key := next((key for key in ("error", *first) if first.get(key) != second.get(key)), None)) is not None:
                lines = [f"seed {seed}: {key} of {statement.text}", *created]
                yield "\n    ".join([*lines, f"{other} {first_difference(second.get(key), first.get(key))} as in {one}"])


@click.command()
@click.option("--seed", default=1, show_default=True)
@click.option("--minutes", default=5.0, show_default=True)
def main(seed: int, minutes: float) -> None:
    """Print the cases with different outcomes."""
    until, counts = time.monotonic() + 60 * minutes, Counter[str]()
    seeds = itertools.takewhile(lambda number: number == seed or time.monotonic() < until, itertools.count(seed))
    with run_postgres() as postgres:
        for difference in differences(postgres, seeds, counts):
            counts["differences"] += 1
            click.echo(difference)
    click.echo(", ".join([f"{count} {name}" for name, count in counts.items()]))
    sys.exit(counts["differences"] > 0)


if __name__ == "__main__":
    main()
