"""The operator classes of TSVECTOR, for `@@`, and of TSQUERY, for `@>`.  An entry is a lexeme, without positions and weights."""

from dsdb.sql.table.inverted.operator_class import EVERYTHING, INVERTED_CLASSES, NOTHING, InvertedClass, Need, all_of, any_of, starting_with
from dsdb.sql.types.search.documents import words_of
from dsdb.sql.types.search.queries import OR, Not, Query, Term, terms_of
from dsdb.sql.types.search.query_syntax import query_of
from dsdb.sql.types.sql_type import SqlType


def _need(query: Query | None) -> Need:
    if isinstance(query, Term):
        return starting_with(query.lexeme.encode()) if query.is_prefix else query.lexeme.encode()
    if query is None or isinstance(query, Not):
        return NOTHING if query is None else EVERYTHING
    return (any_of if query.operator == OR else all_of)(map(_need, query.parts))


def _word_class(_: SqlType) -> InvertedClass:
    places = [(operator, place) for operator in ("@@", "@@@") for place in (0, 1)]
    return InvertedClass(lambda document: map(str.encode, words_of(document)), dict.fromkeys(places, lambda query: _need(query_of(query))))


def _query_class(_: SqlType) -> InvertedClass:
    def entries(value: str) -> list[bytes]:
        return [term.lexeme.encode() for term in terms_of(query_of(value))]

    return InvertedClass(entries, dict.fromkeys([("@>", 0), ("<@", 1)], lambda value: all_of(entries(value))))


INVERTED_CLASSES.update(tsvector_ops=_word_class, tsquery_ops=_query_class)
