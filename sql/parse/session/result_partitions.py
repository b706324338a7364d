"""The token of a result's partition, which EXPLAIN (PARTITIONS) writes and READ PARTITION takes.  It is JSON in base 64."""

import base64
from typing import Annotated

import msgspec

from dsdb.sql.errors import InvalidParameterError
from dsdb.sql.types.styles.formats import FORMAT_SETTINGS

SHARED_SETTINGS = (
    *FORMAT_SETTINGS,
    "postgres_version",
    *("search_path", "standard_conforming_strings", "default_text_search_config", "allow_nan", "wide_numerics", "xmin_type"),
    *("pg_trgm.similarity_threshold", "pg_trgm.word_similarity_threshold", "pg_trgm.strict_word_similarity_threshold"),
)
"""They give a query its meaning, so all its readers need the same values."""


class PartitionToken(msgspec.Struct, frozen=True, array_like=True):
    """Clients can make up any token, so it grants nothing.

    ts: of the snapshot.  table_ids: of the tables that the query reads.  is_by_key: the rows are chosen and sorted by their table's key.
    start, end: the texts of the first columns of the first key, and of the next partition's; empty for no bound.
    now: the value of now() in the query's own text; None for the time of the read.
    columns: for each table, its highest column id and a checksum of the names and ids up to that.
    """

    ts: int
    table_ids: tuple[int, ...]
    is_by_key: bool = False
    start: tuple[str, ...] = ()
    end: tuple[str, ...] = ()
    now: Annotated[int, msgspec.Meta(ge=0, lt=2**57)] | None = None
    columns: tuple[tuple[int, int], ...] = ()

    def text(self) -> str:
        """Encode it."""
        return base64.b64encode(msgspec.json.encode(self)).decode()


def parse_token(text: str) -> PartitionToken:
    """Decode a token.  Raises InvalidParameterError."""
    try:
        return msgspec.json.decode(base64.b64decode(text, validate=True), type=PartitionToken)
    except ValueError, msgspec.DecodeError:
        raise InvalidParameterError("invalid token of a partition", hint="EXPLAIN (PARTITIONS) returns the tokens of a query.") from None
