"""Moves what logical replication does not carry: sequences, large objects, materialized views and unlogged tables.

The slow part runs while the leader is still being written.  `Uncarried` remembers what it has moved then, so that the pause only
moves what has changed since.
"""

import re
from collections.abc import Sequence

import msgspec

from dsdb.cli.migrate.checksums import checksum
from dsdb.cli.migrate.definitions import grant_statement
from dsdb.cli.migrate.progress import Report, progress
from dsdb.cli.migrate.relations import MATERIALIZED_VIEW, SEQUENCE, TABLE, Relation, columns_of, qualified
from dsdb.cli.migrate.servers import Server, ServerError
from dsdb.sql.text.names import name_parts, quoted_name, quoted_text

_SEQUENCES_AT_ONCE = 50
_PIECE_BYTES = 1 << 20
_UNDEFINED_OBJECT = "42704"
_VIEW = re.compile(r'CREATE MATERIALIZED VIEW ((?:"[^"]*"|[^\s"])+)')


class _LargeObject(msgspec.Struct):
    """All that tells two states of a large object apart.  grants: statements."""

    owner: str
    comment: str | None
    checksum: int | None
    grants: list[str] = []


class Uncarried:
    """Brings the follower up to date, apart from the tables that it follows."""

    def __init__(self, relations: Sequence[Relation], *, leader: Server, follower: Server) -> None:
        """relations: the leader's."""
        self._relations, self._leader, self._follower = relations, leader, follower
        self._positions: dict[str, tuple[int, bool]] = {}
        """The follower's sequences, as far as they were set."""
        self._objects: dict[int, _LargeObject | None] = {}
        """The follower's large objects.  None for one in an unknown state."""
        unlogged = [one for one in relations if one.kind == TABLE and not one.is_logged]
        columns = columns_of(leader) if unlogged else {}
        self._unlogged = {table.name: ", ".join(columns[table.oid].stored) for table in unlogged if table.oid in columns}

    def move_most(self, schema: Sequence[str]) -> None:
        """Do all that can be done beside writers.  schema: the leader's dump."""
        self._objects = dict(_large_objects(self._follower))
        with progress("Copying large objects") as report:
            self._move_large_objects(report)
        self._refresh_views(schema)
        self._move_sequences()

    def move_rest(self) -> None:
        """Move the last changes.  Nobody writes at the leader."""
        self._move_sequences()
        self._move_large_objects(lambda *_: None)
        self._copy_unlogged_tables()

    def _move_sequences(self) -> None:
        found = _sequence_positions(self._leader, [one.name for one in self._relations if one.kind == SEQUENCE])
        changed = [(name, *position) for name, position in found.items() if self._positions.get(name) != position]
        for at in range(0, len(changed), _SEQUENCES_AT_ONCE):
            portion = changed[at : at + _SEQUENCES_AT_ONCE]
            self._follower.rows("SELECT " + ", ".join(f"setval({quoted_text(name)}, {value}, {called})" for name, value, called in portion))
        self._positions = found

    def _refresh_views(self, schema: Sequence[str]) -> None:
        """Refresh the materialized views in the order of the dump, in which each comes after those that it reads."""
        populated = {one.name for one in self._relations if one.kind == MATERIALIZED_VIEW and one.is_populated}
        named = [qualified(*name_parts(found[1])) for found in map(_VIEW.match, schema) if found]
        with progress("Refreshing materialized views") as report:
            for done, name in enumerate(named):
                report(done, len(named), name)
                if name in populated:
                    # Routines that the view calls may name tables without their schema.
                    with self._follower.transaction():
                        self._follower.rows(
                            f"SET LOCAL search_path TO DEFAULT; SET LOCAL row_security = on; REFRESH MATERIALIZED VIEW {name}"
                        )

    def _move_large_objects(self, report: Report) -> None:
        present = _large_objects(self._leader)
        changed = sorted(
            oid for oid in present.keys() | self._objects.keys() if oid not in present or present[oid] != self._objects.get(oid)
        )
        for done, oid in enumerate(changed):
            report(done, len(changed), "")
            with self._follower.transaction():
                if oid in self._objects:
                    self._follower.rows(f"SELECT lo_unlink({oid})")
                    del self._objects[oid]
                if oid in present:
                    self._objects[oid] = present[oid] if self._copy_large_object(oid, present[oid]) else None

    def _copy_large_object(self, oid: int, described: _LargeObject) -> bool:
        """Create an object at the follower.  Return False if the leader has removed it meanwhile."""
        follower, name, offset = self._follower, f"LARGE OBJECT {oid}", 0
        follower.rows(f"SELECT lo_create({oid})")
        try:
            while piece := self._leader.value(f"SELECT lo_get({oid}, {offset}, {_PIECE_BYTES})"):
                follower.rows(f"SELECT lo_put({oid}, {offset}, %b)", [piece])
                offset += len(piece)
        except ServerError as error:
            if error.sqlstate != _UNDEFINED_OBJECT:
                raise
            return False
        comment = [] if described.comment is None else [f"COMMENT ON {name} IS {quoted_text(described.comment)}"]
        follower.rows("; ".join([f"ALTER {name} OWNER TO {quoted_name(described.owner)}", *described.grants, *comment]))
        return True

    def _copy_unlogged_tables(self) -> None:
        leader, follower = self._leader, self._follower
        for table, columns in self._unlogged.items():
            with follower.transaction():
                follower.rows(f"SET LOCAL session_replication_role = replica; DELETE FROM ONLY {table}")
                with follower.errors(), follower.connection().cursor().copy(f"COPY {table} ({columns}) FROM STDIN".encode()) as writing:
                    for piece in leader.copied(f"COPY {table} ({columns}) TO STDOUT"):
                        writing.write(piece)


def _sequence_positions(server: Server, names: Sequence[str]) -> dict[str, tuple[int, bool]]:
    """Return `last_value` and `is_called` of sequences.  `pg_sequences` is quick, but lacks the positions that are not called."""
    listed = server.rows("SELECT schemaname, sequencename, last_value FROM pg_sequences WHERE last_value IS NOT NULL")
    called = {qualified(schema, name): (value, True) for schema, name, value in listed}
    found, others = {name: called[name] for name in names if name in called}, [name for name in names if name not in called]
    for at in range(0, len(others), _SEQUENCES_AT_ONCE):
        reads = [f"SELECT {quoted_text(name)}, last_value, is_called FROM {name}" for name in others[at : at + _SEQUENCES_AT_ONCE]]
        found |= {name: (value, is_called) for name, value, is_called in server.rows(" UNION ALL ".join(reads))}
    return found


def _large_objects(server: Server) -> dict[int, _LargeObject]:
    described = server.rows("SELECT oid, pg_get_userbyid(lomowner), obj_description(oid, 'pg_largeobject') FROM pg_largeobject_metadata")
    if not described:
        return {}
    page_hash = checksum("pageno::text || md5(data)")
    checksums = dict(server.rows(f"SELECT loid, sum({page_hash}) FROM pg_largeobject GROUP BY loid"))
    found = {oid: _LargeObject(owner, comment, checksums.get(oid)) for oid, owner, comment in described}
    for oid, right, role, is_grantable in server.rows("""
        SELECT m.oid, a.privilege_type, r.rolname, a.is_grantable
        FROM pg_largeobject_metadata m CROSS JOIN LATERAL aclexplode(m.lomacl) a LEFT JOIN pg_roles r ON r.oid = a.grantee
        WHERE a.grantee <> m.lomowner ORDER BY 2, 3"""):
        if oid in found:
            found[oid].grants.append(grant_statement(right, f"LARGE OBJECT {oid}", role, is_grantable=is_grantable))
    return found


def advance_sequences_past_rows(postgres: Server) -> None:
    """Set each sequence of a column to the column's last value, for a database that must lead without the other server's positions."""
    for sequence, table, column, ascends in postgres.rows("""
        SELECT s.seqrelid::regclass::text, a.attrelid::regclass::text, quote_ident(a.attname), s.seqincrement > 0
        FROM pg_sequence s JOIN pg_depend d ON d.classid = 'pg_class'::regclass AND d.objid = s.seqrelid AND d.deptype IN ('a', 'i')
        JOIN pg_attribute a ON (a.attrelid, a.attnum) = (d.refobjid, d.refobjsubid)
        WHERE a.atttypid IN ('int2'::regtype, 'int4'::regtype, 'int8'::regtype)"""):
        last, beyond = (f"max({column})", ">=") if ascends else (f"min({column})", "<=")
        postgres.rows(
            f"SELECT setval({quoted_text(sequence)}, {last}) FROM {table} HAVING {last} {beyond} (SELECT last_value FROM {sequence})"
        )
