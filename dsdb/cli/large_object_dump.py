"""The large objects in a dump: statements for the objects, and files for their bytes.

    DIR/large_objects.1.msgpack …      lists of (oid, position, bytes), of some FILE_BYTES each

Invariants:
- It uses only what every client can, so it dumps the objects if the user may read them all.
- A release without large objects fails at the first statement, and so does not load the rest without them.
"""

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, NamedTuple

import msgspec

from dsdb.errors import DataError
from dsdb.files.folders import Folder
from dsdb.sql.text.names import quoted_name, quoted_text

if TYPE_CHECKING:
    from dsdb.driver.connection import Connection

PIECE_BYTES = 1 << 20
FILE_BYTES = 16 << 20
_Piece = tuple[int, int, bytes]
_OBJECTS = "SELECT oid, pg_get_userbyid(lomowner), obj_description(oid, 'pg_largeobject') FROM pg_largeobject_metadata ORDER BY oid"
_GRANTS = """
    SELECT m.oid, rolname, privilege_type, bool_or(is_grantable)
    FROM pg_largeobject_metadata m CROSS JOIN aclexplode(lomacl) a LEFT JOIN pg_roles r ON r.oid = a.grantee
    WHERE a.grantee <> lomowner AND (a.grantee = 0 OR rolname IS NOT NULL) GROUP BY 1, 2, 3 ORDER BY 1, 2, 3"""


class DumpedObjects(NamedTuple):
    """created: the statements for the objects and their comments; rights: those for their owners and grants."""

    oids: Sequence[int] = ()
    created: tuple[str, ...] = ()
    rights: tuple[str, ...] = ()


def read_objects(connection: "Connection") -> DumpedObjects:
    """Read all but the bytes.  Each grant becomes one of the owner."""
    oids, created, rights = list[int](), list[str](), list[str]()
    for oid, owner, comment in connection.execute(_OBJECTS).fetchall():
        oids.append(oid)
        created.append(f"SELECT lo_create({oid})")
        created += [] if comment is None else [f"COMMENT ON LARGE OBJECT {oid} IS {quoted_text(comment)}"]
        rights += [] if owner == "root" else [f"ALTER LARGE OBJECT {oid} OWNER TO {quoted_name(owner)}"]
    for oid, role, right, is_grantable in connection.execute(_GRANTS).fetchall() if oids else ():
        grantee = "PUBLIC" if role is None else quoted_name(role)
        rights.append(f"GRANT {right} ON LARGE OBJECT {oid} TO {grantee}{' WITH GRANT OPTION' * is_grantable}")
    return DumpedObjects(oids, tuple(created), tuple(rights))


def dump_bytes(connection: "Connection", oids: Sequence[int], folder: Folder, written: list[str]) -> tuple[str, ...]:
    """Write the bytes of some objects, and return the names of the files.  written: gets each name before its file is begun."""
    names = []
    for number, pieces in enumerate(_files(connection, oids), start=1):
        names.append(f"large_objects.{number}.msgpack")
        written.append(names[-1])
        folder.write(names[-1], msgspec.msgpack.encode(pieces))
    return tuple(names)


def _files(connection: "Connection", oids: Sequence[int]) -> Iterator[list[_Piece]]:
    pieces, size = list[_Piece](), 0
    for oid in oids:
        position = 0
        while position % PIECE_BYTES == 0:
            [[data]] = connection.execute("SELECT lo_get(?::oid, ?::int8, ?::int4)", [oid, position, PIECE_BYTES]).fetchall()
            if not data:
                break
            pieces.append((oid, position, bytes(data)))
            position, size = position + len(data), size + len(data)
            if size >= FILE_BYTES:
                yield pieces
                pieces, size = [], 0
    if pieces:
        yield pieces


def load_bytes(connection: "Connection", folder: Folder, names: Sequence[str]) -> None:
    """Give the created objects their bytes.  Raises DatabaseError."""
    for name in names:
        try:
            pieces = msgspec.msgpack.decode(folder.read(name), type=list[_Piece])
        except msgspec.DecodeError as error:
            raise DataError(f"{name} of the dump is damaged: {error}", sqlstate="22000") from None
        for piece in pieces:
            connection.execute("SELECT lo_put(?::oid, ?::int8, ?)", piece)
