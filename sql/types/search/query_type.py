"""TSQUERY.  A value is its canonical text, such as `'fat':AB & !'cat'`."""

import struct
import zlib
from collections.abc import Callable
from typing import Any

from dsdb.sql.types.encodings import decode_value
from dsdb.sql.types.search.documents import LEXEME_BYTES_MAX
from dsdb.sql.types.search.queries import AND, NOT, OR, PHRASE, Query, Term, items_of, joined, negation, query_text, terms_of
from dsdb.sql.types.search.query_syntax import query_of, read_query
from dsdb.sql.types.sql_type import SqlType, TypeDefinition, TypeName, define_types
from dsdb.storage.datum import Datum

_TERM, _OPERATOR = 1, 2
_CODES = {NOT: 1, AND: 2, OR: 3, PHRASE: 4}
"""Of the operators in the binary form."""
_OPERATORS = {code: operator for operator, code in _CODES.items()}
_ALL_BITS = 0xFFFFFFFF
_CRC_TABLE = [zlib.crc32(bytes([byte]), _ALL_BITS) ^ _ALL_BITS for byte in range(256)]


class _Query(TypeDefinition):
    def parse(self, text: str, type_: SqlType) -> str:
        return query_text(read_query(text))

    def sender(self, type_: SqlType) -> Callable[[Any], bytes]:
        return _send

    def receiver(self, type_: SqlType) -> Callable[[bytes], Datum]:
        return _receive

    def key_bytes(self, type_: SqlType) -> Callable[[Any], bytes]:
        return _key


def _send(value: str) -> bytes:
    parts = [
        bytes([_TERM, item.weights, item.is_prefix]) + item.lexeme.encode() + b"\0"
        if isinstance(item, Term)
        else bytes([_OPERATOR, _CODES[item[0]]]) + (struct.pack(">H", item[1]) if item[0] == PHRASE else b"")
        for item in items_of(query_of(value))
    ]
    return struct.pack(">i", len(parts)) + b"".join(parts)


def _receive(data: bytes) -> str:
    items: list[Term | tuple[str, int]] = []
    at = 4
    for _ in range(struct.unpack_from(">I", data)[0]):
        if data[at] == _TERM and data[at + 1] < 16 and 0 < (end := data.index(b"\0", at + 3)) - at - 3 <= LEXEME_BYTES_MAX:
            items.append(Term(decode_value(data[at + 3 : end]), data[at + 1], bool(data[at + 2])))
            at = end + 1
        elif data[at] == _OPERATOR and (operator := _OPERATORS.get(data[at + 1])):
            items.append((operator, struct.unpack_from(">H", data, at + 2)[0] if operator == PHRASE else 0))
            at += 4 if operator == PHRASE else 2
        else:
            raise ValueError("no tsquery")
    built: list[Query] = []
    for item in reversed(items):
        if isinstance(item, Term):
            built.append(item)
        else:
            right = built.pop()
            built.append(negation(right) if item[0] == NOT else joined(item[0], built.pop(), right, item[1]))
    if at != len(data) or len(built) > 1:
        raise ValueError("bytes after a tsquery")
    return query_text(built[0] if built else None)


def _key(value: str) -> bytes:
    """Order values as PostgreSQL does: by size first, and terms by a checksum.  Weights and prefixes do not count."""
    query = query_of(value)
    parts = [
        struct.pack(">BI", 1, _checksum(item.lexeme) ^ 0x7FFFFFFF) + item.lexeme.encode() + b"\0"
        if isinstance(item, Term)
        else bytes([0, 0xFF - _CODES[item[0]]])
        for item in items_of(query)
    ]
    distances = [struct.pack(">H", 0xFFFF - item[1]) for item in items_of(query) if not isinstance(item, Term)]
    sizes = struct.pack(">II", len(parts), sum([len(term.lexeme.encode()) + 1 for term in terms_of(query)]))
    return b"".join([sizes, *parts, *reversed(distances)])


def _checksum(lexeme: str) -> int:
    """Return PostgreSQL's legacy CRC-32, which shifts to the left but has the table of the usual one."""
    value = _ALL_BITS
    for byte in lexeme.encode():
        value = _CRC_TABLE[value >> 24 ^ byte] ^ (value << 8 & _ALL_BITS)
    return value ^ _ALL_BITS


define_types(_Query(TypeName.TSQUERY, "tsquery", "tsquery 3615 3645 -1 U f i p 0 3612 3613 3641 3640"))
