"""`python -m bench.large_schema [--file structure.sql]`: psql loads a large schema into one node, and into PostgreSQL.

Without a file it generates a schema of about the size and shape of GitLab's, in the order of pg_dump.  The statements commit one by one,
and then, in another database, in one transaction.  The first error ends the run.

Goal: at most TIMES PostgreSQL's time.
"""

import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import click

from bench.machine import precise_cpu_s
from bench.sides.port import SideMissing, end_servers_on_sigterm
from bench.sides.postgres import PostgresSide
from bench.table import keep
from dsdb.cli.processes import NodeProcess

TABLES, TIMES = 900, 6.0
PARTITIONS, TABLES_PER_PARTITIONED = 32, 150
_COLUMNS = (
    "id bigint NOT NULL, owner_id bigint NOT NULL, parent_id bigint, created_at timestamp with time zone DEFAULT now() NOT NULL, "
    "state smallint DEFAULT 0 NOT NULL, is_open boolean DEFAULT false NOT NULL, name text, path character varying(255), "
    "details jsonb DEFAULT '{{}}'::jsonb NOT NULL, note_{0} text, CONSTRAINT check_{0} CHECK ((char_length(note_{0}) <= 255))"
)
_INDEXES = ("btree (owner_id, id)", "btree (parent_id) WHERE (parent_id IS NOT NULL)", "btree (state, created_at DESC)")
_RARE_INDEXES = ("gin (name gin_trgm_ops)", "btree (owner_id, lower(name))", "btree (path varchar_pattern_ops)", "gin (details)")


def schema(tables: int) -> Iterator[str]:
    """Yield the statements for so many plain tables, and for partitioned ones, functions, triggers and views in proportion."""
    numbers = range(tables)
    yield "CREATE EXTENSION IF NOT EXISTS pg_trgm"
    yield "CREATE SCHEMA parts"
    for at in numbers[::4]:
        body = f"BEGIN IF NEW.owner_id IS NULL THEN SELECT owner_id INTO NEW.owner_id FROM t{at} WHERE id = NEW.parent_id; END IF;"
        yield f"CREATE FUNCTION fill_{at}() RETURNS trigger LANGUAGE plpgsql AS $$ {body} RETURN NEW; END $$"
    for at in numbers:
        yield f"CREATE TABLE t{at} ({_COLUMNS.format(at)})"
        yield f"CREATE SEQUENCE t{at}_id_seq START WITH 1 INCREMENT BY 1 NO MINVALUE NO MAXVALUE CACHE 1"
        yield f"ALTER SEQUENCE t{at}_id_seq OWNED BY t{at}.id"
    yield from (f"CREATE VIEW v{at} AS SELECT a.id, b.path FROM t{at} a JOIN t0 b ON b.id = a.owner_id" for at in numbers[::60])
    yield from (f"ALTER TABLE ONLY t{at} ALTER COLUMN id SET DEFAULT nextval('t{at}_id_seq'::regclass)" for at in numbers)
    yield from (f"ALTER TABLE ONLY t{at} ADD CONSTRAINT t{at}_pkey PRIMARY KEY (id)" for at in numbers)
    for at in numbers:
        for count, index in enumerate((*_INDEXES, *_RARE_INDEXES[at % 12 :][:1])):
            yield f"CREATE {'' if count else 'UNIQUE '}INDEX t{at}_{count} ON t{at} USING {index}"
    for at in numbers[::TABLES_PER_PARTITIONED]:
        yield from _partitioned(f"p{at}")
    yield from (f"CREATE TRIGGER fill BEFORE INSERT OR UPDATE ON t{at} FOR EACH ROW EXECUTE FUNCTION fill_{at}()" for at in numbers[::4])
    for at in numbers:
        # Half of all foreign keys refer to three tables.
        for column, parent in (("owner_id", at % 3), ("parent_id", at // 2)):
            yield f"ALTER TABLE ONLY t{at} ADD CONSTRAINT t{at}_{column} FOREIGN KEY ({column}) REFERENCES t{parent}(id) ON DELETE CASCADE"


def _partitioned(name: str) -> Iterator[str]:
    parts = [f"{name}_{at}" for at in range(PARTITIONS)]
    yield f"CREATE TABLE {name} ({_COLUMNS.format(name)}) PARTITION BY HASH (id)"
    for at, part in enumerate(parts):
        yield f"CREATE TABLE parts.{part} ({_COLUMNS.format(name)})"
        yield f"ALTER TABLE ONLY {name} ATTACH PARTITION parts.{part} FOR VALUES WITH (modulus {PARTITIONS}, remainder {at})"
    yield f"ALTER TABLE ONLY {name} ADD CONSTRAINT {name}_pkey PRIMARY KEY (id)"
    yield from (f"ALTER TABLE ONLY parts.{part} ADD CONSTRAINT {part}_pkey PRIMARY KEY (id)" for part in parts)
    for count, index in enumerate(_INDEXES):
        yield f"CREATE INDEX {name}_i{count} ON ONLY {name} USING {index}"
        yield from (f"CREATE INDEX {part}_i{count} ON parts.{part} USING {index}" for part in parts)
    for suffix in ("pkey", *[f"i{count}" for count in range(len(_INDEXES))]):
        yield from (f"ALTER INDEX {name}_{suffix} ATTACH PARTITION parts.{part}_{suffix}" for part in parts)
    yield f"ALTER TABLE {name} ADD CONSTRAINT fk_{name} FOREIGN KEY (owner_id) REFERENCES t0(id)"


def _psql(url: str, *options: str) -> None:
    if subprocess.run(["psql", "-Xq", "-v", "ON_ERROR_STOP=1", *options, url], check=False, stdout=subprocess.DEVNULL).returncode:
        raise click.ClickException(f"psql has failed at {url}")


def _load_s(url: str, file: Path, *, is_together: bool) -> float:
    database = "together" if is_together else "singly"
    _psql(url, "-c", f"CREATE DATABASE {database}")
    begun = time.perf_counter()
    _psql(f"{url.rpartition('/')[0]}/{database}", "-f", str(file), *(["--single-transaction"] if is_together else []))
    return time.perf_counter() - begun


@click.command()
@click.option("--file", type=click.Path(exists=True, dir_okay=False, path_type=Path), help="A schema to load instead of the generated one.")
@click.option("--tables", type=click.IntRange(min=3), default=TABLES, show_default=True, help="Plain tables of the generated schema.")
@click.option("--postgres-18", "newer", type=click.Path(exists=True, path_type=Path), help="Run as 18, with the programs in this folder.")
def main(file: Path | None, tables: int, newer: Path | None) -> None:
    """Measure the load of a schema.  A run without options keeps its figures."""
    end_servers_on_sigterm()
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="dsdb-bench-")))
        directory.chmod(0o755)  # PostgreSQL runs as another user
        script = file or directory / "schema.sql"
        if file is None:
            script.write_text("".join(f"{statement};\n" for statement in schema(tables)))
        peer = PostgresSide(directory, kv_rows=0, wide_rows=0, programs=newer)
        node = NodeProcess(directory / "node", options=("--postgres", "18") if newer else ())
        peer.options = ("-c", "max_locks_per_transaction=512")
        stack.callback(peer.close)
        stack.callback(node.kill)
        try:
            peer.start()
        except SideMissing as error:
            raise click.ClickException(str(error)) from error
        node.start()
        for name, is_together in (("load a large schema", False), ("load a large schema in one transaction", True)):
            theirs, before = _load_s(peer.address, script, is_together=is_together), precise_cpu_s(node.pid)
            ours = _load_s(f"postgresql://root@{node.address}/defaultdb", script, is_together=is_together)
            value, compared = f"{ours:.1f} s", f"{ours / theirs:.1f}× postgres ({theirs:.1f} s), goal {TIMES:g}×"
            click.echo(f"{name}: {value}; {compared}; the node's processor time: {precise_cpu_s(node.pid) - before:.1f} s")
            if file is None and tables == TABLES and newer is None:
                keep(name, value, compared)


if __name__ == "__main__":
    main()
