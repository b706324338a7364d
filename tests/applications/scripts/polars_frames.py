# needs: polars pyarrow connectorx adbc-driver-postgresql psycopg[binary]
"""Polars reads by ConnectorX (also in partitions) and ADBC, and writes by ADBC."""

import datetime
import sys

import adbc_driver_postgresql.dbapi
import polars
import psycopg

url = sys.argv[1]
with psycopg.connect(url) as c:
    c.execute(
        "CREATE TABLE m (id int PRIMARY KEY, x float8, word text, price numeric(8,2), day date, at timestamptz, good bool, doc jsonb, ns int[])"
    )
    c.execute(
        "INSERT INTO m SELECT i, i / 4.0, nullif('w' || i % 5, 'w0'), i, date '2024-01-01' + i, '2024-01-01 10:00Z', i % 2 = 0,"
        " '{\"a\": 1}', ARRAY[i, 2] FROM generate_series(1, 1000) i"
    )


def read(**options):
    f = polars.read_database_uri("SELECT * FROM m", url, **options).sort("id")
    assert f.shape == (1000, 9)
    assert f["x"].sum() == 125125
    assert f["word"].null_count() == 200
    assert f["day"][0] == datetime.date(2024, 1, 2)
    assert f["ns"][2].to_list() == [3, 2]
    assert float(f["price"][6]) == 7


def write():
    f = polars.DataFrame({"n": range(500), "s": ["é"] * 500, "t": [datetime.datetime(2024, 5, 1)] * 500})
    for mode in "fail", "append":
        f.write_database("written", url, engine="adbc", if_table_exists=mode)
    assert polars.read_database_uri("SELECT * FROM written ORDER BY n", url, engine="adbc").equals(polars.concat([f, f]).sort("n"))


def objects():
    with adbc_driver_postgresql.dbapi.connect(url) as c:
        assert c.adbc_get_table_schema("m").names[:2] == ["id", "x"]
        found = c.adbc_get_objects(db_schema_filter="public", table_name_filter="m").read_all().to_pylist()
        (table,) = [t for d in found for s in d["catalog_db_schemas"] or [] for t in s["db_schema_tables"]]
        assert len(table["table_columns"]) == 9
        assert table["table_constraints"][0]["constraint_type"] == "PRIMARY KEY"


failed = []
for name, step in {
    "connectorx": read,
    "partitions": lambda: read(partition_on="id", partition_num=3),
    "ADBC read": lambda: read(engine="adbc"),
    "ADBC write": write,
    "ADBC objects": objects,
}.items():
    try:
        step()
        print("ok  ", name, flush=True)
    except (Exception, polars.exceptions.PanicException) as e:
        print("FAIL", name, repr(e)[:500], flush=True)
        failed.append(name)
assert not failed, failed
