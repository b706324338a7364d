"""The schema and the roles that tests of pg_dump move between servers."""

from pathlib import Path

from tests.differential import definitions

SCHEMA = Path(__file__).with_name("pg_dump_schema.sql")
ROLES = "".join([f"CREATE ROLE {name};" for name in ("pgdump_ann", '"pgdump Bob"', *definitions.ROLES)])
