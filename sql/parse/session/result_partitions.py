"""The token of a result's partition, which EXPLAIN (PARTITIONS) writes and READ PARTITION takes.  It is JSON in base 64."""

import base64

import msgspec

from dsdb.sql.errors import InvalidParameterError


class PartitionToken(msgspec.Struct, frozen=True, array_like=True):
    """Clients can make up any token, so it grants nothing.

    ts: of the snapshot.  table_ids: of the tables that the query reads.  is_by_key: the rows are chosen and sorted by their table's key.
    start, end: the texts of the first columns of the first key, and of the next partition's; empty for no bound.
    """

    ts: int
    table_ids: tuple[int, ...]
    is_by_key: bool = False
    start: tuple[str, ...] = ()
    end: tuple[str, ...] = ()

    def text(self) -> str:
        """Encode it."""
        return base64.b64encode(msgspec.json.encode(self)).decode()


def parse_token(text: str) -> PartitionToken:
    """Decode a token.  Raises InvalidParameterError."""
    try:
        return msgspec.json.decode(base64.b64decode(text, validate=True), type=PartitionToken)
    except (ValueError, msgspec.DecodeError):
        raise InvalidParameterError("invalid token of a partition", hint="EXPLAIN (PARTITIONS) returns the tokens of a query.") from None
