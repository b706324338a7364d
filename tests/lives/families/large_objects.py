"""Large objects.  Their oids are few and given, so that both servers have the same, and statements meet existing and missing ones."""

from tests.lives.draw import Draw, kind, literal

_WRITABLE = "WHERE current_setting('transaction_read_only') = 'off'"
"""PostgreSQL 15 lets a read-only transaction write large objects."""


def _oid(draw: Draw) -> int:
    return draw.one(1, 2, 3)


def _bytes(draw: Draw) -> str:
    return f"convert_to(repeat('{draw.one('a', 'xyz')}', {draw.one(0, 1, 700, 2048, 5000)}), 'UTF8')"


@kind(3)
def write_large_object(draw: Draw) -> str:
    oid, place = _oid(draw), draw.one(0, 1, 2047, 2048, 9000)
    created = f"lo_from_bytea({oid}, {_bytes(draw)})"
    changed = (f"lo_put({oid}, {place}, {_bytes(draw)}) IS NULL", f"lo_truncate(lo_open({oid}, 131072), {place})", f"lo_unlink({oid})")
    return f"SELECT {draw.one(created, created, *changed)} AS done {_WRITABLE}"


@kind()
def read_large_object(draw: Draw) -> str:
    oid = _oid(draw)
    return f"SELECT md5({draw.one(f'lo_get({oid})', f'lo_get({oid}, 2040, 3000)', f'loread(lo_open({oid}, 262144), 2049)')})"


@kind()
def change_large_object(draw: Draw) -> str:
    named = f"LARGE OBJECT {_oid(draw)}"
    return draw.one(
        f"ALTER {named} OWNER TO {draw.role()}",
        f"COMMENT ON {named} IS {draw.one('NULL', literal('a scan'))}",
        f"GRANT {draw.one('SELECT', 'UPDATE', 'ALL')} ON {named} TO {draw.one('PUBLIC', draw.role())}",
        f"REVOKE ALL ON {named} FROM PUBLIC",
    )
