"""Routines run for batches of calls where no call can see another's effects, with the outcome of one call after another.

`tests.differential.batched_routines` compares generated routines.
"""

import json
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from unittest import mock
from xml.etree import ElementTree

import pytest

import dsdb
from dsdb.driver.connection import Connection
from dsdb.sql.execute.operators import bulk_limits
from dsdb.sql.statements.nested.runner import NestedFrame

ROWS = 300
TABLES = f"""
    CREATE TABLE totals (id int PRIMARY KEY, n bigint NOT NULL DEFAULT 0);
    CREATE TABLE t (id int PRIMARY KEY, kind int REFERENCES totals ON DELETE CASCADE, qty int NOT NULL, changed int);
    CREATE TABLE log (number serial PRIMARY KEY, id int CHECK (id <> -7), body jsonb);
    INSERT INTO totals SELECT generate_series(0, 2);
    INSERT INTO t SELECT g, g % 3, g FROM generate_series(1, {ROWS}) g"""
LOGGING = "INSERT INTO log (id, body) VALUES (coalesce(NEW.id, OLD.id), to_jsonb(OLD))"
UPDATE = "UPDATE t SET qty = qty + 1"


@pytest.fixture(scope="module")
def connection() -> Iterator[Connection]:
    with dsdb.connect(autocommit=True) as opened:
        yield opened


@pytest.fixture(params=["rows", "columns"])
def db(connection: Connection, monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest) -> Connection:
    """A session in a schema of its own, whose writes take one of their two forms."""
    if request.param == "columns":
        monkeypatch.setattr(bulk_limits, "ROWS_ONE_BY_ONE_MAX", 4)
    schema = f"s{id(request)}"
    connection.execute(f"DROP SCHEMA IF EXISTS {schema} CASCADE; CREATE SCHEMA {schema}; SET search_path = {schema}; {TABLES}")
    connection.execute("RESET batch_routines")
    return connection


def add_trigger(db: Connection, when: str, body: str, name: str = "f") -> None:
    db.execute(f"CREATE FUNCTION {name}() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN {body}; RETURN coalesce(NEW, OLD); END$$")
    db.execute(f"CREATE TRIGGER {name} {when} ON t FOR EACH ROW EXECUTE FUNCTION {name}()")


def routine_lines(db: Connection, statement: str) -> list[str]:
    return [line for (line,) in db.execute(f"EXPLAIN ANALYZE {statement}").fetchall() if line.startswith("Routine ")]


def forecast_lines(db: Connection, statement: str) -> list[str]:
    return [line for (line,) in db.execute(f"EXPLAIN {statement}").fetchall() if line.startswith("Routine ")]


def one(db: Connection, query: str) -> tuple:
    [row] = db.execute(query).fetchall()
    return row


@pytest.mark.parametrize(
    ("statement", "logged"),
    [
        (UPDATE, ROWS),
        ("DELETE FROM t", ROWS),
        ("DELETE FROM totals WHERE id < 2", ROWS * 2 // 3),
        (f"INSERT INTO t SELECT g, 0, 0 FROM generate_series(1001, 1000 + {ROWS}) g", ROWS),
    ],
)
def test_a_log_costs_a_few_nested_statements(db: Connection, statement: str, logged: int) -> None:
    add_trigger(db, "BEFORE UPDATE", "IF NEW.qty % 2 = 0 THEN NEW.changed := NEW.qty; END IF", "touch")
    add_trigger(db, "AFTER INSERT OR UPDATE OR DELETE", LOGGING)
    with mock.patch.object(NestedFrame, "_run", autospec=True, side_effect=NestedFrame._run) as nested:
        db.execute(statement)
    assert nested.call_count <= 2
    assert one(db, "SELECT count(*), max(number), count(DISTINCT id) FROM log") == (logged, logged, logged)
    assert one(db, "SELECT count(changed) FROM t WHERE changed = qty") == (ROWS // 2 if statement == UPDATE else 0,)


@pytest.mark.parametrize(
    ("body", "logged"),
    [
        ("FOR i IN 1..NEW.id % 3 LOOP INSERT INTO log (id) VALUES (NEW.id * 10 + i); END LOOP", [11, 21, 22, 41, 51, 52]),
        ("FOREACH n IN ARRAY ARRAY[7, NEW.id, 0] LOOP EXIT WHEN n < 3; INSERT INTO log (id) VALUES (n); END LOOP", [7, 7, 7, 3, 7, 4]),
        ("FOR n IN SELECT id FROM totals WHERE id >= NEW.id ORDER BY 1 LOOP INSERT INTO log (id) VALUES (n); END LOOP", [1, 2, 2]),
        ("n := NEW.kind; WHILE n > 0 LOOP INSERT INTO log (id) VALUES (n); n := n - 1; END LOOP", [1, 2, 1, 1, 2, 1]),
        ("EXECUTE format('INSERT INTO %I (id) VALUES ($1)', 'log') USING NEW.id", [1, 2, 3, 4, 5, 6]),
    ],
)
def test_loops_and_execute_run_for_a_batch(db: Connection, body: str, logged: list[int]) -> None:
    add_trigger(db, "AFTER UPDATE", f"DECLARE n int; BEGIN {body}; END")
    assert routine_lines(db, UPDATE) == [f"Routine f: {ROWS} calls in 1 batch"]
    assert [id_ for (id_,) in db.execute("SELECT id FROM log ORDER BY number LIMIT 6").fetchall()] == logged


@pytest.mark.parametrize("setting", [None, "", "{f}"])
def test_an_error_that_all_calls_catch_keeps_the_batch(db: Connection, setting: str | None) -> None:
    guard = "BEGIN SELECT current_setting('app.ignored') INTO names; EXCEPTION WHEN OTHERS THEN END"
    body = f"DECLARE names text[]; BEGIN {guard}; RETURN coalesce(trigger_name = ANY (names), false); END"
    db.execute(f"CREATE FUNCTION is_ignored(trigger_name text) RETURNS bool LANGUAGE plpgsql AS $${body}$$")
    add_trigger(db, "AFTER UPDATE", f"IF is_ignored(TG_NAME) THEN RETURN NULL; END IF; {LOGGING}")
    (schema,) = one(db, "SHOW search_path")
    with db.clone() as own:
        own.execute(f"SET search_path = {schema}" + ("" if setting is None else f"; SET app.ignored = '{setting}'"))
        assert f"Routine f: {ROWS} calls in 1 batch" in routine_lines(own, UPDATE)
    assert one(db, "SELECT count(*) FROM log") == (0 if setting else ROWS,)


def test_times_and_ids_of_a_batch_ascend_in_the_order_of_the_calls(db: Connection) -> None:
    db.execute("CREATE TABLE timed (id uuid DEFAULT uuidv7(), at timestamptz DEFAULT clock_timestamp(), number int)")
    add_trigger(db, "AFTER UPDATE", "; ".join([f"INSERT INTO timed (number) VALUES (2 * NEW.id - {less})" for less in (1, 0)]))
    assert routine_lines(db, UPDATE) == [f"Routine f: {ROWS} calls in 1 batch"]
    ranks = "SELECT number, rank() OVER (ORDER BY id) by_id, rank() OVER (ORDER BY at) by_time, at FROM timed"
    assert one(db, f"SELECT count(*) FROM ({ranks}) r WHERE number = by_id AND number = by_time AND at <= now()") == (2 * ROWS,)


@pytest.mark.parametrize("remainder", [0, 1])
def test_lastval_is_that_of_the_last_call(db: Connection, remainder: int) -> None:
    db.execute("CREATE SEQUENCE tickets START 5001")
    add_trigger(db, "AFTER UPDATE", f"IF NEW.id % 2 = {remainder} THEN PERFORM nextval('tickets'); ELSE {LOGGING}; END IF")
    assert routine_lines(db, UPDATE) == [f"Routine f: {ROWS} calls in 1 batch"]
    assert one(db, "SELECT lastval()") == (ROWS // 2 + (0 if remainder else 5000),)


def test_notifications_of_a_batch_keep_their_order(db: Connection) -> None:
    add_trigger(db, "AFTER UPDATE", "PERFORM pg_notify('changes', 'a' || NEW.id); PERFORM pg_notify('changes', 'b' || NEW.id)")
    with db.clone() as listener:
        listener.execute("LISTEN changes")
        assert routine_lines(db, UPDATE) == [f"Routine f: {ROWS} calls in 1 batch"]
        heard = [each.payload for each in listener.notifies(timeout=30, stop_after=2 * ROWS)]
    assert heard == [f"{letter}{number}" for number in range(1, ROWS + 1) for letter in "ab"]


@pytest.mark.parametrize(
    ("body", "line"),
    [
        ("NULL", f"Routine f: {ROWS} calls in 1 batch"),
        (
            "INSERT INTO log (id) VALUES (0)",
            'Routine f: one call at a time, because it writes to "totals", whose trigger does more than to compute its row',
        ),
    ],
)
def test_a_batch_writes_to_a_table_whose_trigger_only_computes(db: Connection, body: str, line: str) -> None:
    db.execute(f"CREATE FUNCTION bump() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN NEW.n := NEW.n + 1000; {body}; RETURN NEW; END$$")
    db.execute("CREATE TRIGGER bump BEFORE UPDATE ON totals FOR EACH ROW EXECUTE FUNCTION bump()")
    add_trigger(db, "AFTER UPDATE", f"UPDATE totals SET n = n + 1 WHERE id = NEW.kind; {LOGGING}")
    assert line in routine_lines(db, UPDATE)
    assert one(db, "SELECT sum(n) FROM totals") == (1001 * ROWS,)
    assert one(db, "SELECT min(number) FROM log WHERE id = 2") == (2 if body == "NULL" else 4,)


@pytest.mark.parametrize(("body", "logged"), [("NULL", 0), (LOGGING, 4)])
def test_executemany_fires_a_before_trigger_once_for_each_run(db: Connection, body: str, logged: int) -> None:
    body = f"BEGIN IF NEW.id = 2 THEN RETURN NULL; END IF; NEW.changed := OLD.qty; {body}; RETURN NEW; END"
    db.execute(f"CREATE FUNCTION f() RETURNS trigger LANGUAGE plpgsql AS $${body}$$")
    db.execute("CREATE TRIGGER f BEFORE UPDATE ON t FOR EACH ROW EXECUTE FUNCTION f()")
    cursor = db.cursor()
    cursor.executemany("UPDATE t SET qty = qty + ? WHERE id = ?", [(10, 1), (10, 2), (10, 3), (10, 1), (5, 1)])
    assert cursor.rowcount == 4
    assert db.execute("SELECT qty, changed FROM t WHERE id < 4 ORDER BY id").fetchall() == [(26, 21), (2, None), (13, 3)]
    assert one(db, "SELECT count(*), coalesce(max(number), 0) FROM log") == (logged, logged)


def test_the_triggers_of_partitions_run_in_batches(db: Connection) -> None:
    db.execute("DROP TABLE t; CREATE TABLE t (id int, qty int, changed int) PARTITION BY HASH (id)")
    for number in range(2):
        db.execute(f"CREATE TABLE t{number} PARTITION OF t FOR VALUES WITH (MODULUS 2, REMAINDER {number})")
    add_trigger(db, "BEFORE INSERT", "NEW.changed := NEW.id", "touch")
    add_trigger(db, "AFTER INSERT", LOGGING)
    lines = routine_lines(db, f"INSERT INTO t SELECT generate_series(1, {ROWS})")
    assert sorted(lines) == [f"Routine f: {ROWS} calls in 1 batch", f"Routine touch: {ROWS} calls in 2 batches"]
    assert one(db, "SELECT count(*), (SELECT count(*) FROM log WHERE id = number) FROM t WHERE changed = id") == (ROWS, ROWS)
    add_trigger(db, "BEFORE UPDATE", "NEW.changed := 0", "reset")
    [line] = [line for line in routine_lines(db, "UPDATE t SET id = id + 1000") if "reset" in line]
    assert line == "Routine reset: one call at a time, because a row has failed, met another or left its partition"


def test_deferred_triggers_run_in_batches_as_the_role_of_their_write(db: Connection) -> None:
    (schema,) = one(db, "SHOW search_path")
    body = "BEGIN INSERT INTO log (id, body) VALUES (NEW.id, to_jsonb(current_user::text)); RETURN NULL; END"
    db.execute(f"CREATE FUNCTION f() RETURNS trigger LANGUAGE plpgsql AS $${body}$$; CREATE ROLE {schema} SUPERUSER")
    db.execute("CREATE CONSTRAINT TRIGGER f AFTER UPDATE ON t INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION f()")
    with db.clone() as own, mock.patch.object(NestedFrame, "_run", autospec=True, side_effect=NestedFrame._run) as nested:
        own.execute(f"SET search_path = {schema}; SET postgres_version = 18")
        own.execute(f"BEGIN; SET ROLE {schema}; {UPDATE} WHERE id <= 100; RESET ROLE; {UPDATE} WHERE id > 100; COMMIT")
    db.execute(f"DROP ROLE {schema}")
    assert nested.call_count <= 2
    assert db.execute("SELECT body #>> '{}', count(*) FROM log GROUP BY 1 ORDER BY 2").fetchall() == [(schema, 100), ("root", ROWS - 100)]


def test_explain_says_how_routines_ran(db: Connection) -> None:
    add_trigger(db, "AFTER UPDATE", LOGGING)
    assert routine_lines(db, UPDATE) == [f"Routine f: {ROWS} calls in 1 batch"]
    assert one(db, f"SELECT count(*) FROM log WHERE id = number AND number <= {ROWS}") == (ROWS,)
    db.execute("SET batch_routines = off")
    assert routine_lines(db, UPDATE) == ["Routine f: one call at a time, because batch_routines is off"]


@pytest.mark.parametrize(
    ("when", "body", "reason"),
    [
        ("BEFORE", "SELECT max(qty) INTO NEW.changed FROM t", 'uses "t", which the calling statement is writing'),
        ("AFTER", "INSERT INTO log (id) VALUES ((SELECT count(*) FROM log)); PERFORM FROM log", 'reads "log", which other calls write'),
        ("AFTER", "BEGIN PERFORM 1 / (NEW.id - 9); EXCEPTION WHEN OTHERS THEN END", "raises an error for some calls: 22012"),
        ("AFTER", "EXECUTE 'SELECT ' || NEW.id", "has different texts"),
        ("AFTER", "FOR i IN 1..NEW.id LOOP NULL; END LOOP", "has too many turns"),
        ("AFTER", "LOOP NEW.id := NEW.id - 1; EXIT WHEN NEW.id < 0; END LOOP", "has too many turns"),
    ],
)
def test_explain_says_why_calls_ran_alone(db: Connection, when: str, body: str, reason: str) -> None:
    add_trigger(db, f"{when} UPDATE", body)
    [line] = routine_lines(db, f"{UPDATE} WHERE id <= 20")
    assert line.startswith("Routine f: one call at a time, because f() line 1 at ")
    assert line.endswith(reason)


AUDIT = "INSERT INTO log (id) VALUES (NEW.id) RETURNING number INTO STRICT n"
DETAILS = "CREATE TABLE details (id serial, number int REFERENCES log, note text)"


def test_an_insert_with_returning_runs_for_a_batch(db: Connection) -> None:
    db.execute(DETAILS)
    detail = "INSERT INTO details (number, note) VALUES (n, concat(NEW.id, FOUND, counted))"
    add_trigger(db, "AFTER UPDATE", f"DECLARE n int; counted int; BEGIN {AUDIT}; GET DIAGNOSTICS counted = ROW_COUNT; {detail}; END")
    assert forecast_lines(db, UPDATE) == ["Routine f: can run in batches"]
    assert routine_lines(db, UPDATE) == [f"Routine f: {ROWS} calls in 1 batch"]
    matching = "SELECT count(*) FROM log l JOIN details d USING (number) WHERE number = l.id AND number = d.id AND note = l.id || 't1'"
    assert one(db, matching) == (ROWS,)
    assert one(db, "SELECT nextval('log_number_seq')") == (ROWS + 1,)


def test_a_foreign_key_does_not_find_the_row_of_a_later_call(db: Connection) -> None:
    db.execute(DETAILS)
    add_trigger(db, "AFTER UPDATE", f"DECLARE n int; BEGIN {AUDIT}; INSERT INTO details (number) VALUES (greatest(n, 2)); END")
    with pytest.raises(dsdb.DatabaseError) as raised:
        db.execute(UPDATE)
    assert raised.value.sqlstate == "23503"


def test_returning_obeys_the_policies_of_select_after_an_insert_without_it(db: Connection) -> None:
    (schema,) = one(db, "SHOW search_path")
    db.execute("CREATE TABLE notes (id int); ALTER TABLE notes ENABLE ROW LEVEL SECURITY")
    db.execute("CREATE POLICY adds ON notes FOR INSERT WITH CHECK (true); CREATE POLICY sees ON notes FOR SELECT USING (id < 9)")
    add_trigger(db, "AFTER UPDATE", "INSERT INTO notes VALUES (1); INSERT INTO notes VALUES (NEW.id) RETURNING id INTO NEW.qty")
    db.execute(f"CREATE ROLE {schema}_writer; GRANT USAGE ON SCHEMA {schema} TO PUBLIC; GRANT ALL ON t, notes TO PUBLIC")
    db.execute(f"SET ROLE {schema}_writer")
    try:
        with pytest.raises(dsdb.DatabaseError, match="row-level security"):
            db.execute(UPDATE)
    finally:
        db.execute(f"RESET ROLE; DROP ROLE {schema}_writer")


def test_a_function_returns_the_numbers_of_its_rows(db: Connection) -> None:
    db.execute("CREATE FUNCTION note(int) RETURNS int LANGUAGE sql AS 'INSERT INTO log (id) VALUES ($1) RETURNING number'")
    db.execute("BEGIN READ ONLY")
    with pytest.raises(dsdb.DatabaseError, match="read-only"):
        db.execute("SELECT note(id) FROM t")
    db.execute("ROLLBACK")
    assert db.execute("SELECT id, note(id) FROM t").fetchall() == [(at, at) for at in range(1, ROWS + 1)]
    assert routine_lines(db, "SELECT note(id) FROM t") == [f"Routine note: {ROWS} calls in 1 batch"]


@pytest.mark.parametrize(
    ("when", "body", "reason"),
    [
        ("AFTER", f"{LOGGING}; PERFORM pg_notify('c', NEW.id::text); RAISE NOTICE 'x' USING DETAIL = NEW.id", ""),
        ("BEFORE", "NEW.changed := nextval('log_number_seq')", ""),
        ("AFTER", "IF TG_OP = 'DELETE' THEN PERFORM random(), NEW.missing; END IF", ""),
        ("AFTER", f"FOR i IN 1..NEW.kind LOOP CONTINUE WHEN i = 1; {LOGGING}; END LOOP", ""),
        ("AFTER", "EXECUTE format('INSERT INTO log (id) VALUES ($1 + %s)', length(TG_NAME)) USING NEW.id", ""),
        ("BEFORE", "SELECT max(qty) INTO NEW.changed FROM t", 'uses "t", which the calling statement is writing'),
        ("BEFORE", "RAISE NOTICE 'x'", "sends a notice before it is sure that its row is reached"),
        ("AFTER", f"{LOGGING}; PERFORM FROM log", 'reads "log", which other calls write'),
        ("AFTER", "FOR i IN 1..200 LOOP NULL; END LOOP", "has too many turns"),
        ("AFTER", "UPDATE totals SET n = n + 1 WHERE id = 1 RETURNING n INTO NEW.qty", "has RETURNING, and is no plain INSERT of one row"),
    ],
)
def test_plain_explain_foresees_how_a_trigger_runs(db: Connection, when: str, body: str, reason: str) -> None:
    add_trigger(db, f"{when} UPDATE OR DELETE", body)
    [line] = forecast_lines(db, UPDATE)
    assert one(db, "SELECT count(*), (SELECT sum(n) FROM totals), (SELECT is_called FROM log_number_seq) FROM log") == (0, 0, False)
    if reason:
        assert line.endswith(reason)
        assert routine_lines(db, f"{UPDATE} WHERE id <= 20") == [line]
    else:
        assert line == "Routine f: can run in batches"
        assert routine_lines(db, UPDATE) == [f"Routine f: {ROWS} calls in 1 batch"]


@pytest.mark.parametrize(
    ("body", "obstacle"),
    [
        ("IF NEW.qty < 0 THEN RAISE 'negative'; END IF", "RAISE raises an error"),
        ("IF NEW.qty > 0 THEN RETURN NULL; END IF; PERFORM random()", "PERFORM calls random()"),
        ("EXECUTE 'SELECT ' || NEW.id", "EXECUTE has different texts"),
    ],
)
def test_plain_explain_names_obstacles_that_depend_on_the_rows(db: Connection, body: str, obstacle: str) -> None:
    add_trigger(db, "AFTER UPDATE", body)
    line = f"Routine f: can run in batches, unless f() line 1 at {obstacle}"
    assert forecast_lines(db, UPDATE) == [line]
    assert line in json.loads(one(db, f"EXPLAIN (FORMAT JSON) {UPDATE}")[0])[0]["lines"]
    assert line in [each.text for each in ElementTree.fromstring(one(db, f"EXPLAIN (FORMAT XML) {UPDATE}")[0]).iter()]
    assert forecast_lines(db, "DELETE FROM t") == []


def test_plain_explain_foresees_the_triggers_of_partitions_and_of_written_tables(db: Connection) -> None:
    db.execute("CREATE TABLE p (id int) PARTITION BY RANGE (id); CREATE TABLE p0 PARTITION OF p DEFAULT")
    add_trigger(db, "AFTER UPDATE", "INSERT INTO log (id) VALUES (NEW.id)")
    db.execute("CREATE TRIGGER f AFTER INSERT ON p FOR EACH ROW EXECUTE FUNCTION f()")
    assert forecast_lines(db, "INSERT INTO p SELECT id FROM t") == ["Routine f: can run in batches"]
    db.execute("CREATE FUNCTION g() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM FROM totals; RETURN NEW; END'")
    db.execute("CREATE TRIGGER g BEFORE INSERT ON log FOR EACH ROW EXECUTE FUNCTION g()")
    [line] = forecast_lines(db, UPDATE)
    assert line == 'Routine f: one call at a time, because it writes to "log", whose trigger does more than to compute its row'


def test_plain_explain_foresees_functions_in_queries_and_policies(db: Connection) -> None:
    db.execute("CREATE FUNCTION note(int) RETURNS int LANGUAGE plpgsql AS 'BEGIN INSERT INTO log (id) VALUES ($1); RETURN $1; END'")
    body = "BEGIN RETURN EXISTS (SELECT FROM totals WHERE id = $1); END"
    db.execute(f"CREATE FUNCTION is_known(int) RETURNS bool LANGUAGE plpgsql STABLE SECURITY DEFINER AS '{body}'")
    for query in ("SELECT note(id) FROM t", "SELECT sum(note(id)) FROM t"):
        assert forecast_lines(db, query) == ["Routine note: can run in batches"]
    [line] = forecast_lines(db, "SELECT id FROM t WHERE note(id) > 0 LIMIT 5")
    assert line.endswith("writes where not each call is sure to be made")
    (schema,) = one(db, "SHOW search_path")
    db.execute(f"CREATE ROLE {schema}_reader; GRANT USAGE ON SCHEMA {schema} TO PUBLIC; GRANT SELECT ON t TO PUBLIC")
    db.execute(f"ALTER TABLE t ENABLE ROW LEVEL SECURITY; CREATE POLICY known ON t USING (is_known(kind)); SET ROLE {schema}_reader")
    try:
        assert forecast_lines(db, "SELECT * FROM t") == ["Routine is_known: can run in batches"]
    finally:
        db.execute(f"RESET ROLE; DROP ROLE {schema}_reader")
    db.execute("SET batch_routines = off")
    assert forecast_lines(db, "SELECT note(id) FROM t") == ["Routine note: one call at a time, because batch_routines is off"]
    assert one(db, "SELECT count(*) FROM log") == (0,)


def test_the_first_error_is_that_of_one_call_after_another(db: Connection) -> None:
    # The trial meets the division of a later row first.
    add_trigger(db, "AFTER UPDATE", "PERFORM 1 / (NEW.id - 9); INSERT INTO log (id) VALUES (-NEW.id)")
    with pytest.raises(dsdb.DatabaseError) as raised:
        db.execute(UPDATE)
    assert raised.value.sqlstate == "23514"
    assert one(db, "SELECT (SELECT count(*) FROM log), max(qty), nextval('log_number_seq') FROM t") == (0, ROWS, 8)


def test_a_function_in_a_query_is_batched(db: Connection) -> None:
    body = "DECLARE total bigint; BEGIN SELECT sum(qty) INTO total FROM t WHERE id <= a; RETURN total; END"
    db.execute(f"CREATE FUNCTION up_to(a int) RETURNS bigint LANGUAGE plpgsql STABLE AS $${body}$$")
    assert one(db, "SELECT sum(up_to(kind)) FROM t") == (ROWS // 3 * 4,)
    [line] = routine_lines(db, "SELECT sum(up_to(kind)) FROM t")
    assert " calls in " in line
    assert "one call at a time" not in line


@pytest.mark.parametrize("level", ["serializable", "read committed"])
def test_counters_and_logs_stay_exact_beside_other_writers(db: Connection, level: str) -> None:
    add_trigger(db, "AFTER UPDATE", f"{LOGGING}; UPDATE totals SET n = n + NEW.qty - OLD.qty WHERE id = NEW.kind")
    (schema,), changed = one(db, "SHOW search_path"), []

    def write(number: int) -> None:
        with db.clone() as own:
            own.execute(f"SET search_path = {schema}; SET isolation_mode = postgres; SET default_transaction_isolation = '{level}'")
            done = 0
            while done < 4:
                try:
                    changed.append(own.execute(f"{UPDATE} WHERE id BETWEEN {number * 10} AND {number * 10 + 25}").rowcount)
                    done += 1
                except dsdb.OperationalError as error:
                    if error.sqlstate not in ("40001", "40P01"):
                        raise

    writers = [threading.Thread(target=write, args=(number,)) for number in (1, 2, 3)]
    for writer in writers:
        writer.start()
    for writer in writers:
        writer.join()
    assert sum(changed) == 3 * 4 * 26
    totals = "SELECT (SELECT sum(n) FROM totals), (SELECT count(DISTINCT body) FROM log), sum(qty - id) FROM t"
    assert one(db, totals) == (sum(changed),) * 3


def test_a_query_after_a_write_sees_the_changes_of_the_lock_s_holder(db: Connection) -> None:
    db.execute("INSERT INTO log (id) VALUES (1)")
    lock = "UPDATE totals SET n = n WHERE id = NEW.kind"
    store = "UPDATE totals SET n = found_rows WHERE id = NEW.kind"
    add_trigger(db, "AFTER UPDATE", f"DECLARE found_rows int; BEGIN {lock}; SELECT count(*) INTO found_rows FROM log; {store}; END")
    (schema,) = one(db, "SHOW search_path")
    with db.clone() as holder, db.clone() as waiter, ThreadPoolExecutor(1) as pool:
        for each in (holder, waiter):
            each.execute(f"SET search_path = {schema}; SET isolation_mode = postgres; SET default_transaction_isolation = 'read committed'")
        holder.execute("BEGIN; SELECT FROM totals WHERE id = 1 FOR NO KEY UPDATE; INSERT INTO log (id) VALUES (2)")
        (pid,) = one(waiter, "SELECT pg_backend_pid()")
        done = pool.submit(waiter.execute, f"{UPDATE} WHERE kind = 1 AND id < 30")
        while not done.done() and not one(db, f"SELECT pg_blocking_pids({pid})")[0]:
            time.sleep(0.01)
        holder.execute("COMMIT")
        done.result()
    assert one(db, "SELECT n FROM totals WHERE id = 1") == (2,)


def test_a_migration_runs_its_new_trigger_in_batches(db: Connection) -> None:
    db.execute("SET isolation_mode = postgres; BEGIN")
    add_trigger(db, "AFTER UPDATE", f"PERFORM FROM totals WHERE id = NEW.kind; {LOGGING}")
    lines = routine_lines(db, UPDATE)
    db.execute("COMMIT")
    lines += routine_lines(db, UPDATE)
    db.execute("RESET isolation_mode")
    assert lines == [f"Routine f: {ROWS} calls in 1 batch"] * 2


def test_many_runs_of_an_aggregate_are_one_statement(db: Connection, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(bulk_limits, "JOINED_RUNS_MIN", ROWS)
    db.execute("CREATE FUNCTION mean(kind int, a int) RETURNS numeric LANGUAGE sql AS 'SELECT avg(qty) FROM t WHERE kind = $1 AND id <= a'")
    query = "SELECT mean(id % 4, id) FROM t ORDER BY id"
    with mock.patch.object(NestedFrame, "_run", autospec=True, side_effect=NestedFrame._run) as nested:
        found = db.execute(query).fetchall()
    assert nested.call_count == 1
    db.execute("SET batch_routines = off")
    assert found == db.execute(query).fetchall()


def test_calls_that_write_are_not_made_for_unwanted_rows(db: Connection) -> None:
    db.execute("CREATE FUNCTION note(int) RETURNS int LANGUAGE plpgsql AS 'BEGIN INSERT INTO log (id) VALUES ($1); RETURN $1; END'")
    assert len(db.execute("SELECT id FROM t WHERE note(id) % 2 = 0 LIMIT 10").fetchall()) == 10
    assert one(db, "SELECT count(*) FROM log") == (20,)
    assert routine_lines(db, "SELECT note(id) FROM t") == [f"Routine note: {ROWS} calls in 1 batch"]


def test_a_trigger_s_query_restarts_its_statement_in_a_transaction(db: Connection) -> None:
    add_trigger(db, "BEFORE UPDATE", "SELECT n + nextval('log_number_seq') INTO NEW.changed FROM totals WHERE id = NEW.kind")
    add_trigger(db, "BEFORE UPDATE", "SELECT n INTO NEW.qty FROM totals WHERE id = NEW.kind", "e")
    db.execute("SET isolation_mode = postgres; SET default_transaction_isolation = 'read committed'")
    try:
        assert db.execute(UPDATE).rowcount == ROWS
    finally:
        db.execute("RESET default_transaction_isolation; RESET isolation_mode")
    assert one(db, "SELECT sum(qty), count(*) FROM t WHERE changed = id") == (0, ROWS)


def test_a_volatile_function_in_set_is_batched_unless_it_reads_the_table(db: Connection) -> None:
    db.execute("CREATE FUNCTION total(int) RETURNS int LANGUAGE sql AS 'SELECT n + $1 FROM totals WHERE id = 1'")
    db.execute("CREATE FUNCTION changed_rows() RETURNS int LANGUAGE sql AS 'SELECT count(changed) FROM t'")
    assert routine_lines(db, "UPDATE t SET qty = total(kind)") == [f"Routine total: {ROWS} calls in 1 batch"]
    db.execute("UPDATE t SET changed = changed_rows() WHERE id <= 20")
    assert one(db, "SELECT count(*) FILTER (WHERE qty = kind), count(*) FILTER (WHERE changed = id - 1) FROM t") == (ROWS, 20)


def test_an_upsert_fires_its_triggers_in_batches_and_logs_in_the_order_of_its_rows(db: Connection) -> None:
    add_trigger(db, "BEFORE INSERT OR UPDATE", "NEW.changed := length(TG_OP) + NEW.qty", "touch")
    add_trigger(db, "AFTER INSERT OR UPDATE", LOGGING)
    source = "SELECT CASE g % 2 WHEN 0 THEN 1000 - g ELSE 200 - g END, 0, 1 FROM generate_series(1, 100) g"
    lines = routine_lines(db, f"INSERT INTO t {source} ON CONFLICT (id) DO UPDATE SET qty = excluded.changed")
    assert lines == ["Routine f: 100 calls in 1 batch", "Routine touch: 150 calls in 2 batches"]
    assert db.execute("SELECT id FROM log ORDER BY number").fetchall() == [row[:1] for row in db.execute(source).fetchall()]
    assert db.execute("SELECT changed, count(*) FROM t WHERE changed > 0 GROUP BY 1 ORDER BY 1").fetchall() == [(7, 50), (13, 50)]


@pytest.mark.parametrize(
    ("value", "runs", "total"), [("(SELECT count(*) FROM t WHERE kind = NEW.kind)", 3, ROWS), ("n + 2", ROWS, 2 * ROWS)]
)
def test_equal_runs_of_an_idempotent_update_are_made_once(db: Connection, value: str, runs: int, total: int) -> None:
    add_trigger(db, "AFTER UPDATE", f"UPDATE totals SET n = {value} WHERE id = NEW.kind")
    with mock.patch.object(NestedFrame, "run_many", autospec=True, side_effect=NestedFrame.run_many) as run_many:
        db.execute(UPDATE)
    assert sum(len(call.args[-1]) for call in run_many.call_args_list) == runs
    assert one(db, "SELECT sum(n) FROM totals") == (total,)


def test_a_statement_s_notices_precede_the_error_of_a_deferred_trigger(db: Connection) -> None:
    add_trigger(db, "AFTER UPDATE", f"RAISE NOTICE 'row %', NEW.id; {LOGGING}")
    db.execute("CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN RAISE 'no'; END$$")
    db.execute("CREATE CONSTRAINT TRIGGER later AFTER UPDATE ON t INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION refuse()")
    db.notices.clear()
    with pytest.raises(dsdb.DatabaseError, match="no"):
        db.execute(f"{UPDATE} WHERE id < 6")
    assert db.notices == [f"row {number}" for number in range(1, 6)]
