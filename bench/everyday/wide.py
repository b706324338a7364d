"""Statements as ORMs send them, on the tables of `bench.wide_schema`.  They name all columns, and each run asks for other rows."""

import json
import random
import re
from datetime import timedelta
from uuid import UUID

from psycopg.types.json import Jsonb

from bench.everyday.replay import Run, Statement
from bench.wide_schema import AGENTS, STORES, TABLES, WideSchema, created_at, key, token

PREFIX = "wide: "
ORDERS_PER_DOCUMENT = 200
AUDIT = (
    "CREATE TABLE history (id bigserial PRIMARY KEY, row_id uuid NOT NULL, at timestamptz NOT NULL DEFAULT now(), old_row jsonb NOT NULL)",
    """CREATE FUNCTION keep_history() RETURNS trigger LANGUAGE plpgsql AS $$
       BEGIN INSERT INTO history (row_id, old_row) VALUES (OLD.id, to_jsonb(OLD)); RETURN NEW; END $$""",
    "CREATE TRIGGER keep_history AFTER UPDATE ON customers FOR EACH ROW EXECUTE FUNCTION keep_history()",
)
_S, _C, _O, _D = [", ".join(f"{table[0]}.{name}" for name in columns) for table, columns in TABLES.items()]
_LISTED = ", ".join(f"%(customer{at})s" for at in range(50))
_SAVED = ", ".join(f"{name} = %(row0_{name})s" for name in TABLES["orders"] if name != "id")


def _insert(table: str, count: int) -> str:
    rows = [", ".join(f"%(row{at}_{name})s" for name in TABLES[table]) for at in range(count)]
    return f"INSERT INTO {table} ({', '.join(TABLES[table])}) VALUES ({'), ('.join(rows)})"


STATEMENTS = {
    # Lookups
    "row by key": f"SELECT {_O} FROM orders o WHERE o.id = %(order)s LIMIT 21",
    "parent by unique text": f"SELECT {_C} FROM customers c WHERE c.email = %(email)s LIMIT 21",
    "row by random text": f"SELECT {_O} FROM orders o WHERE o.token = %(token)s ORDER BY o.id LIMIT 1",
    "five children": f"SELECT {_O} FROM orders o WHERE o.customer_id = %(customer)s ORDER BY o.created_at",
    "50 parents": f"SELECT {_C} FROM customers c WHERE c.id IN ({_LISTED})",
    "children of 50 parents": f"SELECT {_O} FROM orders o WHERE o.customer_id IN ({_LISTED})",
    "row with two parents": f"""
        SELECT {_O}, {_C}, {_S} FROM orders o JOIN customers c ON c.id = o.customer_id JOIN stores s ON s.id = o.store_id
        WHERE o.id = %(order)s""",
    # Lists
    "720 rows by time": f"SELECT {_O} FROM orders o WHERE o.created_at >= %(at)s AND o.created_at < %(later)s ORDER BY o.created_at",
    "page with parents": f"""
        SELECT {_O}, {_C} FROM orders o JOIN customers c ON c.id = o.customer_id WHERE o.created_at < %(later)s
        ORDER BY o.created_at DESC LIMIT 20""",
    "page by key": f"SELECT {_O} FROM orders o WHERE o.id > %(order)s ORDER BY o.id LIMIT 100",
    "top 20 of a store": f"SELECT {_O} FROM orders o WHERE o.store_id = %(store)s ORDER BY o.amount DESC, o.id LIMIT 20",
    "small table, sorted": f"SELECT {_S} FROM stores s ORDER BY s.name, s.id",
    "rows by two indexes": f"SELECT {_O} FROM orders o WHERE o.store_id = %(store)s AND o.agent = %(agent)s",
    # Aggregates
    "count by two indexes": "SELECT count(*) FROM orders WHERE store_id = %(store)s AND agent = %(agent)s",
    "sums of a store": "SELECT status, count(*), sum(amount) FROM orders WHERE store_id = %(store)s GROUP BY status",
    "exists": "SELECT 1 FROM orders WHERE customer_id = %(customer)s AND status = 'open' LIMIT 1",
    # Documents
    "document by key": f"SELECT {_D} FROM documents d WHERE d.id = %(document)s",
    "fields of documents": "SELECT id, body ->> 'kind', body #> '{owner,level}' FROM documents WHERE agent = %(agent)s",
    "filter on a document": """SELECT id, email FROM customers WHERE store_id = %(store)s AND profile @> '{"kind": "web"}'""",
    # Changes
    "insert": _insert("orders", 1),
    "insert 20 rows": _insert("orders", 20),
    "insert a document": _insert("documents", 1),
    "save all columns": f"UPDATE orders SET {_SAVED} WHERE id = %(row0_id)s",
    "update five children": "UPDATE orders SET status = 'sent', updated_at = %(at)s WHERE customer_id = %(customer)s",
    "counter beside a document": "UPDATE documents SET views = views + 1 WHERE id = %(document)s",
    "edit a document": "UPDATE documents SET body = jsonb_set(body, '{owner,level}', to_jsonb(%(agent)s::int)) WHERE id = %(document)s",
    "update with to_jsonb(OLD)": "UPDATE customers SET balance = balance + 1, updated_at = %(at)s WHERE id = %(customer)s",
    "delete with five children": "DELETE FROM customers WHERE id = %(leaving)s",
}
NAMES = [PREFIX + name for name in STATEMENTS]
USED = [
    PREFIX + name
    for name in (
        "parent by unique text",
        "row by random text",
        "five children",
        "page with parents",
        "rows by two indexes",
        "fields of documents",
    )
]
"""Small queries that together use all ranges of the wide tables."""


def runs(name: str, data: WideSchema, count: int, seed: str = "") -> list[Run]:
    """Return some runs of a statement, each with other values."""
    sql, chance = " ".join(STATEMENTS[name.removeprefix(PREFIX)].split()), random.Random(name + seed)
    wanted = re.findall(r"%\((\w+)\)s", sql)
    drawn = [_values(data, chance) | _written_rows(sql, data, chance) for _ in range(count)]
    return [[Statement(sql, {each: values[each] for each in wanted}, False)] for values in drawn]


def _values(data: WideSchema, chance: random.Random) -> dict[str, object]:
    order, customers = chance.randrange(data.orders), chance.choices(range(data.sizes["customers"]), k=50)
    return {
        "order": key("orders", order),
        "token": token("orders", order),
        "at": created_at(order),
        "later": created_at(order) + timedelta(hours=12),
        "customer": key("customers", customers[0]),
        **{f"customer{at}": key("customers", number) for at, number in enumerate(customers)},
        "leaving": key("customers", customers[0] | 1),
        "email": f"user{customers[0]}@example.com",
        "store": key("stores", chance.randrange(STORES)),
        "agent": chance.randrange(AGENTS),
        "document": key("documents", chance.randrange(data.documents)),
    }


def _written_rows(sql: str, data: WideSchema, chance: random.Random) -> dict[str, object]:
    """Return the values of the whole rows in a statement: new rows for INSERT, and for UPDATE an old row with another status."""
    if not (count := len(re.findall(r"\(row\d+_id\)", sql))):
        return {}
    table = "documents" if "documents" in sql else "orders"
    numbers = chance.sample(range(data.orders, 10**9) if sql.startswith("INSERT") else range(data.orders), count)
    # Customers with odd numbers may have been deleted.
    numbers = [number - number % data.sizes["customers"] % 2 for number in numbers]
    rows = [row | {"status": "changed"} for row in data.batch(table, numbers).to_pylist()]
    return {f"row{at}_{name}": _adapted(value, TABLES[table][name].type) for at, row in enumerate(rows) for name, value in row.items()}


def _adapted(value: object, type: str) -> object:
    if isinstance(value, bytes):
        return UUID(bytes=value)
    return Jsonb(json.loads(str(value))) if type == "jsonb" else value
