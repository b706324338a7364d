"""A number of 5,000 digits, which Python's int() refuses, causes no internal error wherever a statement or a value has digits."""

import re
import traceback
from contextlib import suppress

import pytest
import trio

from dsdb.sql.errors import SqlError
from dsdb.sql.session.state.session_state import SessionState
from tests.sql.conformance import LocalDatabase

VALUES = r"""
    format('%1$2s %*1$s', 1, 2); '[1]'::jsonb #> '{0}'; '[1]'::json #>> '{0}'; jsonb_set('[1]', '{0}', '2'); '[1]'::jsonb #- '{0}'
    jsonb_path_query('[1]', '$[0 to 0x1].**{1 to 2}'); jsonb_path_query('1', '$.decimal(3, 1) + 1e1'); jsonb_path_query('"1"', '$.bigint()')
    jsonb_pretty('{"a": 1e1}'); jsonb_array_elements('[1]'); json_each('{"a": 1}'); '1'::jsonb::int; '[1]'::jsonb @> '1'
    'a' ~ '(a){1,2}\1\x1'; 'a' SIMILAR TO 'a{1}'; regexp_replace('a', '(a)', '\1'); to_date('2020-1-2', 'YYYY-MM-DD')
    to_date('2,020', 'Y,YYY'); to_timestamp('1.5 +1:30', 'SS.MS OF'); to_date('1', 'J'); to_number('1', '9'); to_char(1, '9V9')
    '2020-1-2 3:4:5.6+1:30'::timestamptz; 'J1'::date; '1:2:3+4'::timetz; '1-2 3 4:5:6.7'::interval; 'P1Y2.5DT3H'::interval
    now() AT TIME ZONE 'UTC+1:30'; now() AT TIME ZONE 'AAA1BBB,M3.2.0/2,J9'; '1.2.3.4/8'::inet; '1.0/16'::cidr; '::1/8'::inet
    '(1,2)'::tid; '1/2'::pg_lsn; '1'::xid; '1:3:2'::pg_snapshot; '1'::oid; '1'::regclass; '1'::regtype; '1'::regproc; '1'::regconfig
    '1'::regrole; '1'::regdictionary; 'varchar(1)'::regtype; '1.5'::money; '1e1'::numeric; '0x1'::int; '[1:1]={1}'::int[]; '1e1'::real
    'a:1'::tsvector; 'a <1> b'::tsquery; ts_headline('a', 'a', 'MaxWords=20, MinWords=1'); '*{1,2}'::lquery; '1:2:3:4:5:6'::macaddr
    pg_size_bytes('1e1 kB'); '<a>&#65</a>'::xml; xpath('/a[1]', '<a/>'); 1e1 + 0x1 + 1.5; $1; 'a'::varchar(1); 'a'::varchar('1')
    current_time('1'); pg_proc."1".f(); NULL::pg_type."1"; 'a' COLLATE pg_collation."1"."d:a"; 1 OPERATOR(pg_operator."1".+) 1
    nextval('1'); has_schema_privilege('1', 'usage'); 1 AS OF SYSTEM TIME '1'; 1 AS OF SYSTEM TIME '-1s'; '(1,2)'::point
"""
STATEMENTS = """
    SET lock_timeout = '1s'; SET work_mem = '0x100'; SET TIME ZONE '1:30'; SET extra_float_digits = '1'; FETCH 1 FROM c
    SET CLUSTER SETTING password_chars_min = '1'; CREATE ROLE r PASSWORD 'SCRAM-SHA-256$4096:YQ==$YQ==:YQ=='
    CREATE TABLE u (a int) WITH (fillfactor = '50'); CREATE VIEW v AS SELECT '1'::regclass; CREATE SEQUENCE s START 1
    ALTER TABLE t CONFIGURE RANGES (replicas = '3', max_bytes = '64MB'); INSERT INTO t VALUES ($1), (1)
    DO 'DECLARE a int := 1;BEGIN a := $1;END'; CREATE OR REPLACE FUNCTION f(int) RETURNS int LANGUAGE sql AS 'SELECT $1'
    CREATE SCHEDULE s FOR BACKUP INTO 'nowhere:' RECURRING '1-2/3 * * * *'
"""


def listed(text: str) -> list[str]:
    return re.split(r"; |\n +", text.strip())


@pytest.mark.long
@pytest.mark.parametrize("digits", ["9" * 5_000, "0" * 5_000 + "1"], ids=["large", "padded"])
def test_each_number_may_be_long(digits: str) -> None:
    async def failures() -> list[str]:
        database, found = LocalDatabase(), []
        await database.found()
        await database.run(SessionState(), "CREATE EXTENSION ltree; CREATE TABLE t (a int)")
        for text in [*[f"SELECT {each}" for each in listed(VALUES)], *listed(STATEMENTS)]:
            for number in re.finditer("[0-9]+", text):
                try:
                    with suppress(SqlError):
                        await database.run(SessionState(), text[: number.start()] + digits + text[number.end() :])
                except (ValueError, ArithmeticError) as error:
                    place = traceback.extract_tb(error.__traceback__)[-1]
                    found.append(f"{text} at {number.start()}: {place.filename}:{place.lineno}")
        database.close()
        return found

    assert not (found := trio.run(failures)), "\n".join(found)
