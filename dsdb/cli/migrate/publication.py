"""Decides what the publication of a stream lists, so that it has some tables and their future partitions.

A partitioned table is listed as a whole if it has a primary key, which gives each new partition a replica identity.
- dsdb's subscription gets the changes of each partition under its own name, and copies a new one at its first change.
- PostgreSQL's would ignore a table that it does not know.  So it gets them under the name of the partitioned table, and routes them.

Invariants:
- The publication never makes a statement fail at the publisher.  With FOR ALL TABLES, a new table without a key would refuse its UPDATEs.
  A table that loses its key is sent with whole rows: dsdb does that for a migration, and PostgreSQL gets event triggers.
  These also take out a table that PostgreSQL could no longer publish.  The switch then asks for a new copy of it.
- PostgreSQL knows a row by one name for as long as its table stays published.  It would lose the changes that come under another.
"""

from collections.abc import Collection, Iterable, Sequence

from dsdb.cli.migrate.relations import TABLE, Relation, qualified
from dsdb.cli.migrate.servers import OWN_NAME, Server

_VERSION_OF_PARTITIONED_TABLES = 13
_VERSION_OF_GENERATED_COLUMNS = 18
"""From this version on, PostgreSQL refuses UPDATE and DELETE unless it publishes the generated columns of the replica identity."""
_GENERATED = "publish_generated_columns = stored"
_VIA_ROOT = "publish_via_partition_root, truncate_as_delete"

_NAME = r'(?:"[^"]*")+|[\w$]+'
_SET_UNLOGGED = rf"ALTER\s+TABLE\s+(?:IF\s+EXISTS\s+)?(?:ONLY[\s(]+)?(?:(?:{_NAME})\s*\.\s*)*({_NAME})[^;]*SET\s+UNLOGGED"
_MAY_OWN = "pg_has_role(session_user, relowner, 'MEMBER')"
"""The triggers run as a superuser.  They trust the session's text and settings only about its own tables."""
_REMEMBERED = (
    f"ARRAY(SELECT oid FROM pg_class WHERE oid::text = ANY (string_to_array(current_setting('{OWN_NAME}.%s', true), ',')) AND {_MAY_OWN})"
)
_LISTED = "SELECT prrelid FROM pg_publication_rel JOIN pg_publication p ON p.oid = prpubid WHERE pubname = '{name}'"
_BEFORE_DDL = f"""
    DECLARE
        context text; one regclass; lifted oid[];
    BEGIN
        IF current_setting('{OWN_NAME}.is_widening', true) = 'on' THEN RETURN; END IF;
        GET DIAGNOSTICS context = PG_CONTEXT;
        FOR one IN
            SELECT DISTINCT c.oid FROM regexp_matches(concat(context, ';', current_query()), '{_SET_UNLOGGED}', 'gi') AS named
            JOIN pg_class c ON relname IN (lower(named[1])::name, replace(substring(named[1] FROM '^"(.*)"'), '""', '"')::name)
            WHERE c.oid IN ({_LISTED}) AND {_MAY_OWN}
        LOOP
            EXECUTE format('ALTER PUBLICATION {{name}} DROP TABLE ONLY %s', one);
            lifted := lifted || one::oid;
        END LOOP;
        PERFORM set_config('{OWN_NAME}.lifted', concat(array_to_string(lifted, ',')), true);
    END"""
"""Takes out the tables that ALTER TABLE may make unlogged, which PostgreSQL refuses for a published one.  It shows only the text of the
statement at this point, so the choice may be too wide.  `_AFTER_DDL` puts back those that are still logged, in the same transaction."""
_AFTER_DDL = f"""
    DECLARE
        widened oid[]; one record; listed regclass;
    BEGIN
        IF current_setting('{OWN_NAME}.is_widening', true) = 'on' OR tg_tag = 'CREATE TABLE' AND NOT EXISTS (
            SELECT FROM pg_event_trigger_ddl_commands() JOIN pg_class c ON c.oid = objid WHERE relispartition) THEN RETURN; END IF;
        PERFORM set_config('{OWN_NAME}.is_widening', 'on', true);
        FOR listed IN SELECT oid FROM pg_class WHERE oid = ANY ({_REMEMBERED % "lifted"}) AND relpersistence = 'p' LOOP
            EXECUTE format('ALTER PUBLICATION {{name}} ADD TABLE ONLY %s', listed);
        END LOOP;
        widened := {_REMEMBERED % "widened"};
        FOR one IN
            WITH RECURSIVE published (oid) AS ({_LISTED} UNION SELECT inhrelid FROM pg_inherits JOIN published p ON p.oid = inhparent
                JOIN pg_class c ON c.oid = inhrelid WHERE relispartition)
            SELECT c.oid::regclass, relreplident, indrelid IS NOT NULL AS has_key,
                EXISTS (SELECT FROM pg_attribute WHERE attrelid = c.oid AND attgenerated = 'v' AND NOT attisdropped) AS has_virtual
            FROM (TABLE published UNION SELECT unnest(widened)) AS tables JOIN pg_class c USING (oid)
            LEFT JOIN pg_index ON indrelid = c.oid AND indisvalid AND indimmediate AND relreplident <> 'n'
                AND CASE relreplident WHEN 'i' THEN indisreplident ELSE indisprimary END
            WHERE relkind = 'r' AND relpersistence = 'p' AND (relreplident = 'f' OR indrelid IS NULL)
        LOOP
            IF one.has_key AND one.oid = ANY (widened) THEN
                EXECUTE format('ALTER TABLE %s REPLICA IDENTITY DEFAULT', one.oid);
                widened := array_remove(widened, one.oid::oid);
            ELSIF one.has_virtual THEN
                FOR listed IN {_LISTED} AND (prrelid = one.oid OR prrelid IN (SELECT pg_partition_ancestors(one.oid))) LOOP
                    EXECUTE format('ALTER PUBLICATION {{name}} DROP TABLE ONLY %s', listed);
                    RAISE NOTICE 'dsdb migrate stops following %, because % has a virtual column but no identity key', listed, one.oid;
                END LOOP;
            ELSIF one.relreplident <> 'f' THEN
                EXECUTE format('ALTER TABLE %s REPLICA IDENTITY FULL', one.oid);
                RAISE NOTICE 'dsdb migrate gives % REPLICA IDENTITY FULL, because it is published and has no key', one.oid;
                IF one.relreplident = 'd' THEN widened := widened || one.oid::oid; END IF;
            END IF;
        END LOOP;
        PERFORM set_config('{OWN_NAME}.widened', array_to_string(widened, ','), false), set_config('{OWN_NAME}.lifted', '', true),
            set_config('{OWN_NAME}.is_widening', '', true);
    END"""
"""Gives REPLICA IDENTITY FULL to the published tables that DDL has left without an identity.  It undoes that if the same session adds a
primary key, so that replacing a key leaves both schemas equal.  PostgreSQL 18 cannot send whole rows that have a virtual column, so such a
table leaves the publication.  It locks no other table."""
_TAGS = "'ALTER TABLE', 'CREATE TABLE', 'DROP INDEX', 'DROP TYPE', 'DROP DOMAIN', 'DROP COLLATION', 'DROP EXTENSION', 'DROP SCHEMA'"
"""The commands that can remove a key, also by CASCADE, or add a partition without one."""


class Publication:
    """The publication of one stream."""

    def __init__(self, name: str, *, publisher: Server, subscriber: Server) -> None:
        self._name, self._publisher, self._subscriber = name, publisher, subscriber

    def cover(self, tables: Sequence[Relation]) -> None:
        """Create or change the publication, so that it has exactly some tables."""
        publisher, wanted = self._publisher, {table.name for table in tables}
        roots = _keyed_roots(publisher) if min(publisher.version, self._subscriber.version) >= _VERSION_OF_PARTITIONED_TABLES else {}
        if not publisher.rows(f"SELECT 1 FROM pg_publication WHERE pubname = '{self._name}'"):
            self._create(is_via_root=publisher.is_dsdb and bool(roots))
        if publisher.version >= _VERSION_OF_GENERATED_COLUMNS:
            publisher.rows(f"ALTER PUBLICATION {self._name} SET ({_GENERATED})")
        self._watch_ddl()
        listed = self._listed()
        if (names := self._to_list(wanted, roots, listed)) != listed:
            change = f"{'SET' if names else 'DROP'} TABLE {', '.join([f'ONLY {name}' for name in sorted(names or listed)])}"
            publisher.rows(f"ALTER PUBLICATION {self._name} {change}")

    def drop(self) -> None:
        """Drop the publication and its event triggers."""
        self._publisher.rows(f"DROP PUBLICATION IF EXISTS {self._name}")
        if not self._publisher.is_dsdb:
            self._publisher.rows(f"DROP SCHEMA IF EXISTS {self._name} CASCADE")

    def _watch_ddl(self) -> None:
        """Create the event triggers, which only a superuser may.  They replace the one of an earlier version."""
        publisher, name = self._publisher, self._name
        is_missing = f"NOT EXISTS (SELECT FROM pg_event_trigger WHERE evtname = '{name}_start')"
        if publisher.is_dsdb or not publisher.value(f"SELECT current_setting('is_superuser')::bool AND {is_missing}"):
            return
        triggers = [
            f"""CREATE FUNCTION {name}.at_{event}() RETURNS event_trigger LANGUAGE plpgsql SECURITY DEFINER
                SET search_path = pg_catalog, pg_temp SET standard_conforming_strings = on AS $${body.format(name=name)}$$;
            CREATE EVENT TRIGGER {name}_{event} ON ddl_command_{event} WHEN TAG IN ({tags}) EXECUTE FUNCTION {name}.at_{event}()"""
            for event, body, tags in (("start", _BEFORE_DDL, "'ALTER TABLE'"), ("end", _AFTER_DDL, _TAGS))
        ]
        publisher.rows("; ".join([f"DROP SCHEMA IF EXISTS {name} CASCADE; CREATE SCHEMA {name}", *triggers]))

    def _create(self, *, is_via_root: bool) -> None:
        self._publisher.rows(f"CREATE PUBLICATION {self._name}{f' WITH ({_VIA_ROOT})' if is_via_root else ''}")

    def _to_list(self, wanted: set[str], roots: dict[str, set[str]], listed: Collection[str]) -> set[str]:
        whole = [root for root, leaves in roots.items() if leaves <= wanted]
        if not self._publisher.is_dsdb:
            return wanted.union(whole)  # a partition that is also listed by itself stays published after DETACH
        if not self._is_via_root():
            return wanted
        kept = {root: leaves for root, leaves in _leaves(self._publisher).items() if root in listed and leaves & wanted}
        kept |= {root: roots[root] for root in sorted(whole) if not any(name in listed for name in roots[root])}
        return wanted.difference(*kept.values()) | kept.keys()

    def tables(self) -> set[str]:
        """Return the names of the published tables that store rows."""
        return _stored_in(self._publisher, self._listed())

    def subscribed_tables(self) -> set[str]:
        """Return the names of the tables that store rows, and that the subscription fills."""
        found = self._subscriber.rows(f"""
            SELECT nspname, relname FROM pg_subscription s JOIN pg_subscription_rel ON srsubid = s.oid
            JOIN pg_class c ON c.oid = srrelid JOIN pg_namespace n ON n.oid = relnamespace WHERE subname = '{self._name}'""")
        return _stored_in(self._subscriber, [qualified(*row) for row in found])

    def copied_with(self, name: str) -> set[str]:
        """Return the tables that the subscription can only copy together with one, itself included."""
        listed = self._listed() if self._is_via_root() else ()
        return {name}.union(*[leaves for root, leaves in _leaves(self._publisher).items() if root in listed and name in leaves])

    def _is_via_root(self) -> bool:
        publisher = self._publisher
        return publisher.is_dsdb and bool(publisher.value(f"SELECT pubviaroot FROM pg_publication WHERE pubname = '{self._name}'"))

    def _listed(self) -> set[str]:
        found = self._publisher.rows(f"""
            SELECT nspname, relname FROM pg_publication p JOIN pg_publication_rel ON prpubid = p.oid
            JOIN pg_class c ON c.oid = prrelid JOIN pg_namespace n ON n.oid = relnamespace WHERE pubname = '{self._name}'""")
        return {qualified(*row) for row in found}


def _leaves(server: Server) -> dict[str, set[str]]:
    """Return the logged partitions that store the rows of each partitioned table, at all levels."""
    found = server.rows("""
        SELECT c.oid, nspname, relname, relkind::text, relpersistence = 'p', inhparent
        FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace LEFT JOIN pg_inherits ON inhrelid = c.oid
        WHERE relkind = 'p' OR relkind = 'r' AND relispartition""")
    names, parents = {row[0]: qualified(row[1], row[2]) for row in found}, {row[0]: row[5] for row in found}
    leaves: dict[str, set[str]] = {names[oid]: set() for oid, _, _, kind, _, _ in found if kind != TABLE}
    for oid, _, _, kind, is_logged, parent in found:
        above = parent if kind == TABLE and is_logged else None
        while above in names:
            leaves[names[above]].add(names[oid])
            above = parents[above]
    return leaves


def _keyed_roots(server: Server) -> dict[str, set[str]]:
    """Return the `_leaves` of the topmost partitioned tables that have partitions, and a primary key as their replica identity."""
    found = server.rows("""
        SELECT c.oid, nspname, relname, inhparent FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
        JOIN pg_index ON indrelid = c.oid LEFT JOIN pg_inherits ON inhrelid = c.oid
        WHERE relkind = 'p' AND relreplident IN ('d', 'f') AND indisprimary AND indimmediate AND indisvalid""")
    keyed, leaves = {row[0] for row in found}, _leaves(server) if found else {}
    names = [qualified(schema, name) for _, schema, name, parent in found if parent not in keyed]
    return {name: leaves[name] for name in names if leaves.get(name)}


def _stored_in(server: Server, names: Iterable[str]) -> set[str]:
    """Replace each partitioned table by its partitions."""
    leaves = _leaves(server)
    return {leaf for name in names for leaf in leaves.get(name, (name,))}
