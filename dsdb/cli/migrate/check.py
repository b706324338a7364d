"""Finds all that would not move, each with its remedy.

Invariants:
- The source is only read.  It tries its connection to dsdb in a transaction that is rolled back.
- The target tries the real statements, in a transaction that is rolled back.  Only if it has no empty database for that, one is created
  and dropped.
"""

import contextlib
import re
import shlex
from collections.abc import Iterator, Sequence

import msgspec

from dsdb.cli.migrate import definitions
from dsdb.cli.migrate.migration import Migration
from dsdb.cli.migrate.progress import progress
from dsdb.cli.migrate.relations import MATERIALIZED_VIEW, SEQUENCE, TABLE, Relation, closed_to_owners, is_empty, relations_of
from dsdb.cli.migrate.role_facts import MAINTAIN_SINCE
from dsdb.cli.migrate.routines import PathUser, path_users
from dsdb.cli.migrate.schema import shown
from dsdb.cli.migrate.servers import OWN_NAME, Server, ServerError
from dsdb.cli.migrate.stems import stemmed_columns
from dsdb.cli.migrate.values import Sample, find_violations, scan_extremes
from dsdb.postgres_client.connections import conninfo_of
from dsdb.sql.catalog.postgres_versions import POSTGRES_VERSIONS
from dsdb.sql.resources.limits import ROW_BYTES_MAX
from dsdb.sql.text.names import quoted_name, quoted_text
from dsdb.sql.text.plurals import counted

VERSION_MIN = 12
_SLOTS = 2
"""One for the changes, and one for the snapshot of the first copy."""
_SCRATCH = f"{OWN_NAME}_check"
_OF_MISSING_OBJECTS = ("42P01", "42703", "42704", "42883", "3F000")
_MISSING_NAME = re.compile(r'"(?:[^"]*\.)?([^"]+)"|(\w+)\(')
_BY_CODE_POINT = re.compile(r"(C|POSIX)(\..*)?")
_NAMES_MAX = 10
_CONNECT_WAIT_MS = 20_000
_UNDEFINED_FUNCTION = "42883"
_GENERATED_IN_IDENTITY = """
    SELECT c.oid, quote_ident(attname), attgenerated = 'v', relreplident = 'f', coalesce(attnum = ANY (indkey), false)
    FROM pg_class c JOIN pg_attribute ON attrelid = c.oid AND attgenerated <> '' AND NOT attisdropped
    LEFT JOIN pg_index ON indrelid = c.oid AND CASE relreplident WHEN 'i' THEN indisreplident ELSE indisprimary END ORDER BY 1, 2"""
"""Each generated column: whether it is virtual, whether all columns are the identity, and whether it is in the key that finds rows."""


class Finding(msgspec.Struct, frozen=True):
    """Something that would not move, or not by itself.  is_blocking: the migration does not begin."""

    problem: str
    remedy: str
    is_blocking: bool = True
    is_of_way_back: bool = False
    """It would stop the way back, and so blocks a switch that wants one."""


def check(migration: Migration, schema: Sequence[str]) -> list[Finding]:
    """Return the findings, the blocking ones first.  schema: the source's dump.  Raises MigrationError."""
    source = migration.source
    if source.version < VERSION_MIN:
        return [Finding(f"the source is PostgreSQL {source.version}", f"Upgrade it to {VERSION_MIN} or later, or copy it with pg_dump.")]
    relations = _moved_relations(migration)
    findings = [
        *_of_server(source, migration.state.name),
        *_of_rights(source, relations),
        *_of_money(source),
        *of_tables(source, relations),
        *filter(None, [of_stems(source, relations)]),
        *_of_uncarried(source, relations),
        *_of_roles(migration),
    ]
    user = migration.cluster.parameters["user"]
    if migration.cluster.value(f"SELECT rolsuper FROM pg_roles WHERE rolname = {quoted_text(user)}"):
        findings += [*_of_target(migration, schema, relations), *_of_version(migration), *of_way_back(migration)]
    else:
        findings.append(Finding(f"{user} is not a superuser of dsdb, so the schema was not tried", "Connect to TARGET as root."))
    return sorted(findings, key=lambda finding: not finding.is_blocking)


def _of_version(migration: Migration) -> Iterator[Finding]:
    """Offer the newest version if applications would see an older one than at the source."""
    seen, newest = migration.version_of_target(), max(POSTGRES_VERSIONS)
    if migration.postgres_version is None and int(seen) < min(migration.source.version, int(newest)):
        problem = f"the source is PostgreSQL {migration.source.version}, and applications will see version {seen} in dsdb"
        problem += ", so grants of MAINTAIN are not followed" if migration.source.version >= MAINTAIN_SINCE else ""
        yield Finding(problem, f"Begin with --postgres {newest}, or set postgres_version for the database later.", is_blocking=False)


def _moved_relations(migration: Migration) -> list[Relation]:
    return [relation for relation in relations_of(migration.source) if not migration.is_skipped(f"CREATE TABLE {relation.name} (")]


def _listed(names: Sequence[str]) -> str:
    return ", ".join(names[:_NAMES_MAX]) + (f" and {len(names) - _NAMES_MAX} more" if len(names) > _NAMES_MAX else "")


def _of_server(source: Server, name: str) -> Iterator[Finding]:
    if source.value("SELECT pg_is_in_recovery()"):
        yield Finding("the source is a standby", "Name its primary as SOURCE.")
    if (level := source.value("SHOW wal_level")) != "logical":
        yield Finding(f"wal_level is {level}", "Run ALTER SYSTEM SET wal_level = logical, and restart PostgreSQL.")
    for setting, used in (("max_replication_slots", "pg_replication_slots"), ("max_wal_senders", "pg_stat_replication")):
        [(limit, count)] = source.rows(f"SELECT current_setting('{setting}')::int, count(*) FROM {used}")
        if count + _SLOTS > limit:
            remedy = f"Run ALTER SYSTEM SET {setting} = {count + _SLOTS}, and restart PostgreSQL."
            yield Finding(f"{setting} is {limit}, with {count} in use, and the migration needs {_SLOTS}", remedy)
    if source.rows(
        f"SELECT FROM pg_replication_slots WHERE slot_name = '{name}' UNION SELECT FROM pg_publication WHERE pubname = '{name}'"
    ):
        remedy = "If it is over, remove them with --give-up. Otherwise give the target database another name."
        yield Finding(f"the slot or publication {name} belongs to another migration to a database of this name", remedy)
    if names := source.column(f"SELECT pubname FROM pg_publication WHERE pubname !~ '^{OWN_NAME}' ORDER BY 1"):
        remedy = "After the switch, create them in dsdb, and point their subscribers there."
        yield Finding(f"publications do not move: {_listed(names)}", remedy, is_blocking=False)
    if source.rows("SELECT FROM pg_extension WHERE extname = 'pg_cron'"):
        yield Finding("the jobs of pg_cron do not move", "Deactivate them before the switch, and schedule them in dsdb.", is_blocking=False)
    if names := foreign_subscriptions(source):
        remedy = "Disable them before the switch, and create them in dsdb."
        yield Finding(f"subscriptions write to the source, and do not move: {_listed(names)}", remedy, is_blocking=False)


def foreign_subscriptions(server: Server) -> list[str]:
    """Return the enabled subscriptions of a database that no migration has made."""
    return server.column(f"""
        SELECT subname FROM pg_subscription s JOIN pg_database d ON d.oid = subdbid
        WHERE datname = current_database() AND subenabled AND subname !~ '^{OWN_NAME}' ORDER BY 1""")


def _of_money(source: Server) -> Iterator[Finding]:
    """Values move as text, and that of money follows the server's locale."""
    types = "SELECT unnest(ARRAY[oid, typarray]) FROM pg_type WHERE typoutput = 'cash_out'::regproc"
    shown = source.value("SELECT (-1234.5)::money::text")
    if shown != "-$1,234.50" and source.value(f"SELECT EXISTS (SELECT FROM pg_attribute WHERE atttypid IN ({types}))"):
        remedy = "Change these columns to numeric. If the currency has two decimals, you may instead set lc_monetary to C for the database."
        yield Finding(f"the source has columns of money, and writes it as {shown}, but dsdb only as -$1,234.50", remedy)


def _of_rights(source: Server, relations: Sequence[Relation]) -> Iterator[Finding]:
    [(user, is_superuser, replicates, owns_database, ends_sessions)] = source.rows("""
        SELECT quote_ident(rolname), rolsuper,
            rolreplication OR EXISTS (SELECT FROM pg_roles g WHERE g.rolname = 'rds_replication' AND pg_has_role(g.oid, 'USAGE')),
            (SELECT pg_has_role(datdba, 'USAGE') FROM pg_database WHERE datname = current_database()),
            pg_has_role('pg_signal_backend', 'USAGE')
        FROM pg_roles WHERE rolname = current_user""")
    if is_superuser:
        return
    superuser = "Or connect as a superuser."
    problem = f"{user} may not create an event trigger, so a table that loses its key during the move would refuse UPDATEs and DELETEs"
    remedy = "Give a table REPLICA IDENTITY FULL before you drop its key, and take it out of the publication before SET UNLOGGED."
    yield Finding(problem, f"{remedy} {superuser}", is_blocking=False)
    if not replicates:
        yield Finding(f"{user} may not replicate", f"Run ALTER ROLE {user} REPLICATION. {superuser}")
    if not owns_database:
        yield Finding(f"{user} does not own the database, and so cannot make it read-only", f"Grant its owner to {user}. {superuser}")
    if not ends_sessions:
        yield Finding(f"{user} may not end sessions at the switch", f"Run GRANT pg_signal_backend TO {user}. {superuser}")
    foreign = set(source.column("SELECT oid FROM pg_class WHERE NOT pg_has_role(relowner, 'USAGE')"))
    if names := [relation.name for relation in relations if relation.oid in foreign]:
        yield Finding(f"{user} does not own {_listed(names)}", f"Grant their owners to {user}. {superuser}")
    filtered = set(source.column("SELECT oid FROM pg_class WHERE relrowsecurity AND row_security_active(oid)"))
    if names := [relation.name for relation in relations if relation.oid in filtered]:
        yield Finding(f"policies hide rows of {_listed(names)} from {user}", f"Run ALTER ROLE {user} BYPASSRLS. {superuser}")
    if source.value("SELECT NOT has_table_privilege('pg_largeobject', 'SELECT') AND EXISTS (SELECT FROM pg_largeobject_metadata)"):
        yield Finding(f"{user} may not read all large objects", "Connect as a superuser.")


def of_tables(source: Server, relations: Sequence[Relation]) -> list[Finding]:
    """Return what keeps a follower from getting the same rows.  A change of the schema may add that at any time."""
    unresolved = [one for one in path_users(source, relations) if set(one.names.values()) != {"public"}]
    return [
        *_of_identities(source, relations),
        *_of_generated_columns(source, relations),
        *_of_triggers(source, relations),
        *[Finding(*_of_path(one, "the subscription")) for one in unresolved],
    ]


def of_stems(source: Server, relations: Sequence[Relation]) -> Finding | None:
    """Return the finding about copied lexemes that searches in dsdb may miss, if there are any."""
    copied = [one for one in stemmed_columns(source, relations) if not one.is_generated]
    if not copied:
        return None
    names = _listed([f"{one.table}.{one.name}" for one in copied])
    problem = f"PostgreSQL {source.version} stems some words differently from dsdb, so searches may miss rows by {names}"
    example = f"UPDATE {copied[0].table} SET {copied[0].name} = to_tsvector(...)"
    remedy = f"Unless their configuration is simple, compute them again after each switch, as in {example}, or make them generated columns."
    return Finding(problem, remedy, is_blocking=False)


def _of_path(function: PathUser, caller: str) -> tuple[str, str]:
    """Return the problem and the remedy for a function that relies on the search_path."""
    path = ", ".join(map(quoted_name, dict.fromkeys([*function.names.values(), "public"])))
    return (
        f"{function.signature} names {_listed(list(function.names))} without a schema, but {caller} calls it without your search_path",
        f"Run ALTER FUNCTION {function.signature} SET search_path = {path}.",
    )


def _of_generated_columns(source: Server, relations: Sequence[Relation]) -> Iterator[Finding]:
    names = {table.oid: table.name for table in relations if table.is_replicated}
    for oid, column, is_virtual, is_full, is_in_key in source.rows(_GENERATED_IN_IDENTITY):
        if oid in names and is_full and is_virtual:
            yield Finding(
                f"{names[oid]} has REPLICA IDENTITY FULL and the virtual column {column}: "
                "publishing it would make its UPDATEs and DELETEs fail at the source",
                "Give it a primary key and REPLICA IDENTITY DEFAULT, or make the column STORED.",
            )
        elif oid in names and is_in_key and not is_full:
            yield Finding(
                f"the replica identity of {names[oid]} has the generated column {column}, by which a follower cannot find rows",
                f"Give it a key without that column, or run ALTER TABLE {names[oid]} REPLICA IDENTITY FULL.",
            )


def _of_triggers(source: Server, relations: Sequence[Relation]) -> Iterator[Finding]:
    names = {table.oid: table.name for table in relations if table.is_replicated}
    for oid, trigger in source.rows("SELECT tgrelid, quote_ident(tgname) FROM pg_trigger WHERE tgenabled IN ('A', 'R') ORDER BY 1, 2"):
        if oid in names:
            yield Finding(
                f"the trigger {trigger} of {names[oid]} fires for replicated rows, so the follower would repeat its writes",
                f"Until the migration is finished, make it an ordinary one: ALTER TABLE {names[oid]} ENABLE TRIGGER {trigger}.",
            )


def _of_identities(source: Server, relations: Sequence[Relation]) -> Iterator[Finding]:
    """Yield the tables whose UPDATEs and DELETEs PostgreSQL would refuse as soon as they are published."""
    query = "SELECT oid FROM pg_class WHERE relkind = 'r' AND relreplident <> 'f' AND pg_get_replica_identity_index(oid) IS NULL"
    keyless = set(source.column(query))
    for table in relations:
        if table.is_replicated and table.oid in keyless:
            yield Finding(
                f"{table.name} has no replica identity: publishing it would make its UPDATEs and DELETEs fail at the source",
                f"Give it a primary key that is not deferrable, or run ALTER TABLE {table.name} REPLICA IDENTITY FULL.",
            )


def of_way_back(migration: Migration) -> list[Finding]:
    """Return what would stop the changes from dsdb to PostgreSQL, and notes on them.  None of it keeps a migration from beginning."""
    source, relations = migration.source, _moved_relations(migration)
    [(user, is_superuser)] = source.rows("SELECT quote_ident(rolname), rolsuper FROM pg_roles WHERE rolname = current_user")
    if is_superuser:
        obstacles = [*_of_subscriber(migration), *_of_finding_rows(source, relations)]
        obstacles += [_of_path(one, "the way back") for one in path_users(source, relations) if set(one.names.values()) == {"public"}]
    else:
        obstacles = [(f"the way back needs a superuser, and {user} is none", "Connect as a superuser.")]
    return [
        *[Finding(problem, f"{remedy} Or switch with --no-way-back.", False, is_of_way_back=True) for problem, remedy in obstacles],
        *(_notes_on_way_back(source, user) if is_superuser else ()),
    ]


def _of_subscriber(migration: Migration) -> Iterator[tuple[str, str]]:
    """Yield why PostgreSQL could not run a subscription to dsdb."""
    source, target = migration.source, migration.target
    needs = "('max_logical_replication_workers', 2), ('max_worker_processes', 3), ('max_active_replication_origins', 2)"
    query = f"SELECT name, setting, least FROM pg_settings JOIN (VALUES {needs}) n (name, least) USING (name) WHERE setting::int < least"
    for name, setting, least in source.rows(query):
        yield f"{name} is {setting}, and the way back needs {least}", f"Run ALTER SYSTEM SET {name} = {least}, and restart PostgreSQL."
    if source.value("SELECT pg_is_in_recovery()"):
        return
    address = target.conninfo_for_peer() if migration.has_begun else conninfo_of(migration.cluster.conninfo_for_peer(), dbname="defaultdb")
    options = "create_slot = false, copy_data = false, enabled = false"
    try:
        with source.transaction(is_trial=True):
            source.rows(f"SET LOCAL statement_timeout = {_CONNECT_WAIT_MS}")
            source.rows(f"CREATE SUBSCRIPTION {_SCRATCH} CONNECTION {quoted_text(address)} PUBLICATION {_SCRATCH} WITH ({options})")
    except ServerError as error:
        if error.is_lost:
            raise
        files = ", and with copies of the certificates and the key that only its user can read" if "sslkey" in address else ""
        remedy = f"Add --target-from-source URL, with the address at which PostgreSQL reaches dsdb{files}."
        yield f"PostgreSQL cannot connect to dsdb for the way back: {' '.join(migration.cluster.hidden(error.reason).split())}", remedy


def _of_finding_rows(source: Server, relations: Sequence[Relation]) -> Iterator[tuple[str, str]]:
    """Yield the tables in which PostgreSQL could not find the rows that dsdb has changed."""
    names = {table.oid: table.name for table in relations if table.is_replicated}
    problem = "the first UPDATE or DELETE of {} would stop the way back, because PostgreSQL cannot find its rows: {}"
    for oid, column, _, _, is_in_key in source.rows(_GENERATED_IN_IDENTITY):
        if oid in names and is_in_key:
            yield problem.format(names[oid], f"its key has the generated column {column}"), "Give it a key without that column."
    compared = """
        SELECT oid FROM pg_class c WHERE relreplident = 'f'
        AND NOT EXISTS (SELECT FROM pg_index WHERE indrelid = c.oid AND indisprimary AND indimmediate) ORDER BY 1"""
    for name in filter(None, map(names.get, source.column(compared))):
        try:
            source.rows(f"SELECT DISTINCT * FROM ONLY {name} LIMIT 0")
        except ServerError as error:
            if error.sqlstate == _UNDEFINED_FUNCTION:
                yield problem.format(name, error.reason), "Give it a primary key, or use a type that has equality, such as jsonb."
            elif error.is_lost:
                raise


def _notes_on_way_back(source: Server, user: str) -> Iterator[Finding]:
    if (encoding := source.value("SHOW server_encoding")) not in ("UTF8", "SQL_ASCII"):
        problem = f"the encoding is {encoding}, but dsdb takes all of Unicode: the first character that {encoding} lacks stops the way back"
        remedy = f"Until --finish, keep such characters out, for example with client_encoding = {encoding}. Or switch with --no-way-back."
        yield Finding(problem, remedy, is_blocking=False)
    if names := closed_to_owners(source):
        problem = f"FORCE ROW LEVEL SECURITY or revoked rights keep the owners of {_listed(names)} from writing all rows"
        remedy = f"So the way back writes as {user}, and also runs the functions of checks and indexes as that user."
        yield Finding(problem, remedy, is_blocking=False)
    if limit_ms := source.value("SELECT reset_val FROM pg_settings WHERE name = 'transaction_timeout' AND reset_val <> '0'"):
        problem = f"transaction_timeout is {limit_ms} ms, so the way back stops at a transaction that takes longer to apply"
        yield Finding(problem, f"Run ALTER ROLE {user} SET transaction_timeout = 0.", is_blocking=False)


def _of_uncarried(source: Server, relations: Sequence[Relation]) -> Iterator[Finding]:
    if names := [one.name for one in relations if one.kind == TABLE and not one.is_logged]:
        remedy = "The switch copies them while writes pause. If they are large, run ALTER TABLE ... SET LOGGED first."
        yield Finding(f"unlogged tables are not followed: {_listed(names)}", remedy, is_blocking=False)
    if names := [one.name for one in relations if one.kind == MATERIALIZED_VIEW]:
        remedy = "The switch refreshes them from the tables, shortly before writes pause."
        yield Finding(f"materialized views are not followed: {_listed(names)}", remedy, is_blocking=False)
    if names := [one.name for one in relations if one.kind == SEQUENCE]:
        yield Finding(f"sequences are not followed: {_listed(names)}", "The switch sets them.", is_blocking=False)
    if count := source.value("SELECT count(*) FROM pg_largeobject_metadata"):
        remedy = "The switch copies them. It reads all once more while writes pause, so gigabytes of them need a higher --pause-limit."
        yield Finding(f"large objects are not followed, and there are {count}", remedy, is_blocking=False)


def _of_roles(migration: Migration) -> Iterator[Finding]:
    names, existing = definitions.role_names(migration.source), definitions.role_names(migration.cluster)
    hashes = definitions.password_hashes(migration.source)
    remedy = "Set them in dsdb with ALTER ROLE ... PASSWORD before the switch."
    if hashes is None:
        yield Finding("passwords do not move, because only a superuser may read their hashes", remedy, is_blocking=False)
    elif weak := [name for name in names if name in hashes and not definitions.is_scram(hashes[name]) and name not in existing]:
        yield Finding(f"passwords that are stored as MD5 do not move: {_listed(weak)}", remedy, is_blocking=False)
    if kept := [name for name in names if name in existing]:
        remedy = "Check that their passwords and rights suit the application."
        yield Finding(f"these roles exist in dsdb, and stay as they are: {_listed(kept)}", remedy, is_blocking=False)


def _of_target(migration: Migration, schema: Sequence[str], relations: Sequence[Relation]) -> Iterator[Finding]:
    source, database = migration.source, definitions.database_row(migration.source)
    if migration.has_target_database():
        if not is_empty(migration.target):
            step = "If a finished migration has filled it, it has newer rows than the source: keep it. Otherwise drop it, or name another."
            yield Finding(f"the database {migration.database} exists in dsdb, and is not empty", step)
        elif definitions.locale_options(definitions.database_row(migration.target)) != definitions.locale_options(database):
            problem = f"the empty database {migration.database} exists in dsdb, with another locale than the source's"
            yield Finding(problem, "Drop it, unless you want its order of texts.", is_blocking=False)
    if database["encoding"] == "SQL_ASCII":
        problem = "the encoding is SQL_ASCII, and the copy stops at a text that is not UTF-8"
        yield Finding(problem, "Convert such texts at the source.", is_blocking=False)
    unreadable = set(source.column("SELECT oid FROM pg_class WHERE NOT has_table_privilege(oid, 'SELECT') OR row_security_active(oid)"))
    samples: list[Sample] = []
    tables = [one for one in relations if one.kind == TABLE and one.oid not in unreadable]
    yield from _of_checks(migration, schema, tables)
    for found in scan_extremes(source, tables):
        samples += found.samples
        if found.row_bytes > ROW_BYTES_MAX:
            problem = f"{found.table} has a row of {found.row_bytes:,} bytes, and dsdb holds {ROW_BYTES_MAX:,} at most"
            yield Finding(problem, "Split such values, or make them large objects.")
    roles = definitions.role_statements(source, definitions.role_names(migration.cluster))
    tablespaces = list(definitions.tablespace_statements(source, migration.cluster))
    with _empty_database(migration) as trial, trial.transaction(is_trial=True):
        if not migration.has_target_database():
            yield from _of_locale(trial, definitions.locale_options(database))
        yield from _of_values(trial, samples)
        of_database = definitions.database_statements(source, trial.parameters["dbname"], migration.postgres_version)
        statements = [*roles, *tablespaces, *of_database, *schema]
        yield from _of_statements(trial, [one for one in statements if not migration.is_skipped(one)])


def _of_checks(migration: Migration, schema: Sequence[str], tables: Sequence[Relation]) -> Iterator[Finding]:
    """Yield the checks that would stop the first copy."""
    for found in find_violations(migration.source, tables):
        added = f"ADD CONSTRAINT {found.constraint} CHECK"
        statements = [one for one in schema if added in one]
        if statements and all(map(migration.is_skipped, statements)):
            continue
        problem = (
            f"{found.table} has rows that {'fail in' if found.error else 'violate'} the check {found.constraint}, so the copy would stop"
        )
        pattern = shlex.quote(re.escape(added).replace("\\ ", " "))
        skip = f"Or leave the check out with --skip {pattern}, and add it in dsdb after the copy."
        other = "Or drop the check, and add it on both servers after the copy, as NOT VALID." if found.is_validated else skip
        yield Finding(f"{problem}: {found.error or found.query}", f"Correct those rows. {other}")


@contextlib.contextmanager
def _empty_database(migration: Migration) -> Iterator[Server]:
    for name in ("postgres", "defaultdb"):
        with contextlib.closing(migration.cluster.another(name)) as candidate:
            if is_empty(candidate):
                yield candidate
                return
    drop = f"DROP DATABASE IF EXISTS {_SCRATCH} WITH (FORCE)"
    migration.cluster.rows(drop)  # a killed check may have left it
    migration.cluster.rows(f"CREATE DATABASE {_SCRATCH}")
    try:
        with contextlib.closing(migration.cluster.another(_SCRATCH)) as scratch:
            yield scratch
    finally:
        migration.cluster.rows(drop)


def _refusal(trial: Server, text: str) -> ServerError | None:
    """Run a text in a savepoint, and return its error."""
    trial.rows("SAVEPOINT trial")  # by itself, because a syntax error refuses all statements of its text
    try:
        trial.rows(f"{text}; RELEASE trial")
    except ServerError as error:
        if error.is_lost:
            raise
        trial.rows("ROLLBACK TO trial; RELEASE trial")
        return error
    return None


def _of_locale(trial: Server, options: dict[str, str]) -> Iterator[Finding]:
    locale = options.get("ICU_LOCALE", options["LC_COLLATE"])
    if _BY_CODE_POINT.fullmatch(locale):
        return
    name, provider = f"public.{OWN_NAME}_locale", options.get("LOCALE_PROVIDER", "libc")
    if error := _refusal(trial, f"CREATE COLLATION {name} (provider = {provider}, locale = {quoted_text(locale)}); DROP COLLATION {name}"):
        yield Finding(f"dsdb lacks the locale {locale}: {error.reason}", "Create the empty target database yourself, with a similar one.")
    elif provider == "libc":
        problem = f"dsdb orders texts of the locale {locale} by ICU, which may place blanks and punctuation otherwise than the C library"
        yield Finding(problem, "Check the queries that sort or page by such texts.", is_blocking=False)


def _of_values(trial: Server, samples: Sequence[Sample]) -> Iterator[Finding]:
    def refusal(some: Sequence[Sample]) -> ServerError | None:
        table, rows = f"public.{OWN_NAME}_values", ", ".join(f"({quoted_text(sample.text)})" for sample in some)
        if some[0].is_domain:
            casts = f"SELECT text::{table} FROM (VALUES {rows}) AS given (text)"
            return _refusal(trial, f"CREATE DOMAIN {table} AS {some[0].type}; {casts}; DROP DOMAIN {table}")
        return _refusal(trial, f"CREATE TABLE {table} (value {some[0].type}); INSERT INTO {table} VALUES {rows}; DROP TABLE {table}")

    by_type: dict[tuple[str, bool], dict[str, list[Sample]]] = {}
    for sample in samples:
        by_type.setdefault((sample.type, sample.is_domain), {}).setdefault(sample.column, []).append(sample)
    for columns in by_type.values():
        if refusal([sample for of_column in columns.values() for sample in of_column]) is None:
            continue
        for column, of_column in columns.items():
            for sample in of_column:
                if error := refusal([sample]):
                    problem = f"{column} has a value that dsdb cannot hold, such as {shown(sample.text)}: {error.reason}"
                    yield Finding(problem, f"Change such values at the source. {error.hint}".strip())
                    break


def _of_statements(trial: Server, statements: Sequence[str]) -> Iterator[Finding]:
    """Try statements.  One that only misses the object of a refused one is counted with that."""
    refused: list[tuple[str, ServerError, list[str]]] = []
    with progress("Trying the schema") as report:
        for done, statement in enumerate(statements):
            report(done, len(statements), "")
            if (error := _refusal(trial, statement)) is None:
                continue
            named = _MISSING_NAME.search(error.reason) if error.sqlstate in _OF_MISSING_OBJECTS else None
            creates = re.compile(rf'CREATE [^(]*?[ ."]{re.escape(named[1] or named[2])}\b') if named else None
            cause = next((after for first, _, after in refused if creates and any(map(creates.match, (first, *after)))), None)
            if cause is None:
                refused.append((statement, error, []))
            else:
                cause.append(statement)
    for statement, error, dependents in refused:
        also = f" (and with it {counted(len(dependents), 'dependent statement')})" if dependents else ""
        change = "Drop the extension at the source" if statement.startswith("CREATE EXTENSION") else "Change it at the source"
        remedy = f"{change}, or leave it out with --skip REGEX. {error.hint}".strip()
        yield Finding(f"dsdb refuses {shown(statement)}{also}: {error.reason}", remedy)
