"""What the database contains, as one session sees it.  It is read from PostgreSQL's catalogue, so the generator needs no model."""

import re
from typing import Any

import msgspec
import psycopg

_QUERY = """
WITH spaces AS (SELECT oid, CASE WHEN oid = pg_my_temp_schema() THEN 'pg_temp' ELSE nspname END AS name
                FROM pg_namespace WHERE nspname !~ '^(pg_|information_schema)' OR oid = pg_my_temp_schema())
SELECT json_build_object(
  'user', current_user,
  'is_read_only', current_setting('default_transaction_read_only')::bool,
  'schemas', ARRAY(SELECT name FROM spaces WHERE name <> 'pg_temp' ORDER BY 1),
  'roles', ARRAY(SELECT rolname FROM pg_roles WHERE rolname !~ '^(pg_|root$|postgres$)' ORDER BY 1),
  'owners', ARRAY(SELECT pg_get_userbyid(relowner) FROM pg_class WHERE oid >= 16384
                  UNION SELECT pg_get_userbyid(nspowner) FROM pg_namespace),
  'prepared', ARRAY(SELECT name FROM pg_prepared_statements WHERE from_sql ORDER BY 1),
  'others_temporary', ARRAY(SELECT relkind FROM pg_class WHERE relpersistence = 't' AND relnamespace <> pg_my_temp_schema()),
  'enums', ARRAY(
    SELECT json_build_object('schema', s.name, 'name', typname, 'is_visible', pg_type_is_visible(t.oid),
                             'labels', ARRAY(SELECT enumlabel FROM pg_enum WHERE enumtypid = t.oid ORDER BY enumsortorder))
    FROM pg_type t JOIN spaces s ON s.oid = typnamespace WHERE t.oid >= 16384 AND typtype = 'e' ORDER BY t.oid),
  'domains', ARRAY(
    SELECT json_build_object('schema', s.name, 'name', typname, 'is_visible', pg_type_is_visible(t.oid))
    FROM pg_type t JOIN spaces s ON s.oid = typnamespace WHERE t.oid >= 16384 AND typtype = 'd' ORDER BY t.oid),
  'relations', ARRAY(
    SELECT json_build_object(
      'oid', c.oid::int8, 'file', relfilenode::int8, 'schema', s.name, 'name', relname, 'kind', relkind,
      'is_visible', pg_table_is_visible(c.oid),
      'is_partition', relispartition,
      'is_counter', relkind = 'S' AND relname ~ '_seq[0-9]*$',
      'constraints', ARRAY(SELECT conname FROM pg_constraint WHERE conrelid = c.oid ORDER BY 1),
      'triggers', ARRAY(SELECT tgname FROM pg_trigger WHERE tgrelid = c.oid AND NOT tgisinternal ORDER BY 1),
      'policies', ARRAY(SELECT polname FROM pg_policy WHERE polrelid = c.oid ORDER BY 1),
      'columns', ARRAY(
        SELECT json_build_object(
          'number', attnum, 'version', a.xmin::text, 'name', attname, 'type', format_type(atttypid, atttypmod),
          'is_required', attnotnull, 'is_generated', attgenerated <> '', 'identity', attidentity,
          'default', coalesce((SELECT pg_get_expr(adbin, adrelid) FROM pg_attrdef WHERE (adrelid, adnum) = (c.oid, attnum)), ''),
          'is_row', EXISTS (SELECT FROM pg_type WHERE oid = atttypid AND typtype = 'c'),
          'is_domain', EXISTS (SELECT FROM pg_type WHERE oid = atttypid AND typtype = 'd'),
          'is_key', EXISTS (SELECT FROM pg_index WHERE indrelid = c.oid AND indisprimary AND attnum = ANY (indkey)),
          'is_unique', EXISTS (SELECT FROM pg_index WHERE indrelid = c.oid AND indisunique AND indnkeyatts = 1 AND indkey[0] = attnum),
          'labels', ARRAY(SELECT enumlabel FROM pg_enum WHERE enumtypid = atttypid ORDER BY enumsortorder))
        FROM pg_attribute a WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped AND relkind IN ('r', 'p', 'v', 'm') ORDER BY attnum))
    FROM pg_class c JOIN spaces s ON s.oid = relnamespace WHERE c.oid >= 16384 ORDER BY c.oid))
"""
_RESERVED = {"select", "order", "user"}
_CLASSES = {
    "smallint": "int", "integer": "int", "bigint": "int", "double precision": "float", "character varying": "text",
    "timestamp without time zone": "timestamp", "timestamp with time zone": "timestamptz", "boolean": "bool",
    "time with time zone": "timetz", "interval day to second": "interval",
    "integer[]": "int[]", "timestamp with time zone[]": "timestamptz[]", "timestamp without time zone[]": "timestamp[]",
    "int": "int", "serial": "int", "bigserial": "int", "varchar": "text",
}  # fmt: skip


def quoted(name: str) -> str:
    """Return a name as SQL, in quotes only if it needs them."""
    return name if re.fullmatch(r"[a-z_][a-z_0-9$]*", name) and name not in _RESERVED else '"' + name.replace('"', '""') + '"'


class Column(msgspec.Struct, frozen=True):
    name: str
    type: str
    labels: tuple[str, ...] = ()
    number: int = 0
    version: str = ""
    """Changes whenever the column is altered."""
    default: str = ""
    identity: str = ""
    is_required: bool = False
    is_generated: bool = False
    is_key: bool = False
    is_unique: bool = False
    is_row: bool = False
    is_domain: bool = False

    def __str__(self) -> str:
        return quoted(self.name)

    @property
    def sort(self) -> str:
        """The class of its type, whose members have the same values and operators: int, text, enum, …"""
        bare = re.sub(r"\(.*\)", "", self.type)
        return "int" if self.is_domain else "row" if self.is_row else "enum" if self.labels else _CLASSES.get(bare, bare)

    @property
    def is_counter(self) -> bool:
        """Whether it is SERIAL or an identity."""
        return bool(self.identity or re.search(r"_seq\d*\"?'", self.default))

    @property
    def takes_numbers(self) -> bool:
        """Whether its default comes from a sequence."""
        return bool(self.identity) or "nextval" in self.default


class Named(msgspec.Struct, frozen=True):
    """An object in a schema."""

    schema: str
    name: str
    is_visible: bool

    def __str__(self) -> str:
        return f"{quoted(self.schema)}.{quoted(self.name)}"


class Enum(Named, frozen=True):
    labels: tuple[str, ...]


class Relation(Named, frozen=True):
    oid: int
    file: int
    """Changes whenever PostgreSQL writes the table again."""
    kind: str
    """As in pg_class: r table, p partitioned table, v view, m materialized view, i index, S sequence, c composite type."""
    is_counter: bool
    is_partition: bool
    columns: tuple[Column, ...]
    constraints: tuple[str, ...]
    triggers: tuple[str, ...]
    policies: tuple[str, ...]

    @property
    def key(self) -> list[Column]:
        return [column for column in self.columns if column.is_key]

    def with_columns(self, columns: list[Column]) -> "Relation":
        return msgspec.structs.replace(self, columns=tuple(columns))


class Schema(msgspec.Struct, frozen=True):
    user: str
    is_read_only: bool
    schemas: tuple[str, ...]
    roles: tuple[str, ...]
    owners: tuple[str, ...]
    """The roles that own a relation or a schema."""
    prepared: tuple[str, ...]
    others_temporary: tuple[str, ...]
    """The kinds of other sessions' temporary relations."""
    enums: tuple[Enum, ...]
    domains: tuple[Named, ...]
    relations: tuple[Relation, ...]

    def of_kind(self, kinds: str) -> list[Relation]:
        """Return the relations of some kinds, without the sequences of SERIAL and identity columns."""
        return [relation for relation in self.relations if relation.kind in kinds and not relation.is_counter]

    @property
    def sequences(self) -> list[Relation]:
        """All sequences, also those of SERIAL and identity columns."""
        return [relation for relation in self.relations if relation.kind == "S"]


def read_schema(connection: psycopg.Connection[Any]) -> Schema:
    [[found]] = connection.execute(_QUERY).fetchall()
    return msgspec.convert(found, Schema)
