"""Distances between bit strings."""

from dsdb.sql.errors import InvalidDataError
from dsdb.sql.functions.registry import define


def _numbers(one: str, other: str) -> tuple[int, int]:
    if len(one) != len(other):
        raise InvalidDataError(f"different bit lengths {len(one)} and {len(other)}")
    return int(one or "0", 2), int(other or "0", 2)


def _hamming(one: str, other: str) -> float:
    left, right = _numbers(one, other)
    return float((left ^ right).bit_count())


def _jaccard(one: str, other: str) -> float:
    left, right = _numbers(one, other)
    return 1 - (left & right).bit_count() / ((left | right).bit_count() or 1)


for _name, _distance in (("<~>", _hamming), ("hamming_distance", _hamming), ("<%>", _jaccard), ("jaccard_distance", _jaccard)):
    define(f"{_name}(bit, bit) -> float8", engine="{udf}", evaluate=_distance, since=3)
