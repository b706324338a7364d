"""Takes the clauses about storage out of CREATE TABLE and CREATE INDEX, because sqlglot reads few of them, and puts them into the tree.

    CREATE UNLOGGED TABLE t (a text COMPRESSION lz4, UNIQUE (a) WITH (fillfactor = 70) USING INDEX TABLESPACE pg_default)
        USING heap WITH (autovacuum_enabled = off) TABLESPACE pg_default

The columns of ON DELETE SET NULL (a) travel the same way.  A clause finds its node by counting: it belongs to the nth key, foreign key or
element of the table.

Not here: which parameters exist (`catalog.options.storage_parameters`).
"""

import re
from collections.abc import Iterable
from typing import NamedTuple

from sqlglot import exp
from sqlglot.tokenizer_core import Token, TokenType

from dsdb.sql.errors import FeatureNotSupportedError, InvalidParameterError, UndefinedObjectError
from dsdb.sql.parse.word_reader import Words, keywords

UNLOGGED, COMPRESSION, DELETE_COLUMNS, _PARAMETERS = "unlogged", "compression", "delete_columns", "parameters"
"""Keys in the `meta` of a CREATE, a column's definition, and REFERENCES; the last one also of keys."""
_KEYS = (exp.PrimaryKey, exp.PrimaryKeyColumnConstraint, exp.UniqueColumnConstraint)
_SIGNATURE_BYTES_MAX = 2_024
_BEFORE_NAMES = frozenset({"(", ",", ".", "::", "CONSTRAINT", "REFERENCES", "LIKE", "INCLUDING", "EXCLUDING", "COLLATE"})
"""After these words, `compression` is a name."""


class StorageParameter(NamedTuple):
    """A part of WITH (…), SET (…) or RESET (…).  name: with its namespace, as in `toast.vacuum_truncate`; value: None if it has none."""

    name: str
    value: str | None


def parse_parameters(words: Words) -> tuple[StorageParameter, ...]:
    """Parse `(name [= value], …)`.  Raises SqlSyntaxError."""
    words.expect("(")
    found: list[StorageParameter] = []
    while not found or words.take(","):
        name = words.word()
        if words.take("."):
            name += "." + words.word()
        found.append(StorageParameter(name, _value(words) if words.take("=") else None))
    words.expect(")")
    return tuple(found)


def _value(words: Words) -> str:
    sign = "-" if words.take("-") else ""
    words.take("+")
    token = words.tokens[words.index] if words.peek() else None
    if token is not None and (token.token_type is TokenType.NUMBER or (token.token_type is TokenType.STRING and not sign)):
        words.index += 1
        return sign + token.text
    if sign:
        raise words.error()
    return words.word()


def parameters_of(node: exp.Expr) -> tuple[StorageParameter, ...]:
    """Return WITH (…) of a CREATE, a PRIMARY KEY or a UNIQUE constraint."""
    return tuple(node.meta.get(_PARAMETERS, ()))


def take_tablespace(words: Words) -> None:
    """Take the name of a tablespace.  Only the default one exists.  Raises UndefinedObjectError, InvalidParameterError."""
    name = words.word()
    if name == "pg_global":
        raise InvalidParameterError("only shared relations can be placed in pg_global tablespace")
    if name != "pg_default":
        raise UndefinedObjectError(f'tablespace "{name}" does not exist')


def take_access_method(words: Words) -> None:
    """Take the name of a table's access method.  Only `heap` exists.  Raises UndefinedObjectError."""
    if (name := words.word()) != "heap":
        raise UndefinedObjectError(f'access method "{name}" does not exist')


def take_table_clauses(words: Words) -> tuple[StorageParameter, ...]:
    """Take `[USING heap] [WITH (…) | WITHOUT OIDS] [TABLESPACE name]`, and return the parameters."""
    if words.take("USING"):
        take_access_method(words)
    found = parse_parameters(words) if words.after(1) == "(" and words.take("WITH") else ()
    words.take("WITHOUT", "OIDS")
    if words.take("TABLESPACE"):
        take_tablespace(words)
    return found


class StorageClauses:
    """The clauses of one CREATE.  tokens: the statement without them.  Raises SqlErrors."""

    def __init__(self, tokens: list[Token]) -> None:
        self.tokens = [tokens[0]]
        self._words = words = Words(tokens)
        self._own: dict[str, object] = {}
        self._of_keys: list[dict[str, object]] = []
        self._of_references: list[dict[str, object]] = []
        self._of_elements: list[dict[str, object]] = [{}]
        if words.after(1) == "TABLE" and words.take("UNLOGGED"):
            self._own[UNLOGGED] = True
        is_table = words.peek() == "TABLE"
        if is_table or "INDEX" in (words.peek(), words.after(1)):
            self._read(is_table=is_table)
        self.tokens += tokens[words.index :]

    def _read(self, *, is_table: bool) -> None:
        words, depth = self._words, 0
        while word := words.peek():
            if depth == 0 and word in ("AS", "WHERE"):
                return
            begin = words.index
            if depth == 0 and keywords(self.tokens[-1:])[0] not in ("TABLE", "INDEX", "EXISTS", "ON", "ONLY", "."):
                if (word != "USING" or is_table) and (found := take_table_clauses(words)):
                    self._own[_PARAMETERS] = found
            elif depth == 0 and word == "ONLY" and words.after(1) not in ("(", "USING") and not is_table:
                words.index += 1  # tables have no partitions
            elif depth == 1 and is_table:
                self._take_of_element()
            elif depth == 1 and word == "(" and self.tokens[-1].text.lower().endswith("_ops") and words.after(2) == "=":
                _check_class_options(self.tokens[-1].text.lower(), parse_parameters(words))
            if words.index == begin:
                depth += (word in ("(", "[")) - (word in (")", "]"))
                self.tokens.append(words.tokens[begin])
                words.index += 1

    def _take_of_element(self) -> None:
        words, word, before = self._words, self._words.peek(), keywords(self.tokens[-4:])
        if word == ",":
            self._of_elements.append({})
        elif word in ("PRIMARY KEY", "PRIMARY", "UNIQUE"):
            self._of_keys.append({})
        elif word == "REFERENCES":
            self._of_references.append({})
        elif self._of_keys and words.after(1) == "(" and words.take("WITH"):
            self._of_keys[-1][_PARAMETERS] = parse_parameters(words)
        elif self._of_keys and words.take("USING", "INDEX", "TABLESPACE"):
            take_tablespace(words)
        elif word == "COMPRESSION" and before[-1] not in _BEFORE_NAMES and before[-2] not in ("(", ","):
            words.index += 1
            self._of_elements[-1][COMPRESSION] = words.word()
        elif word == "(" and self._of_references and before[-2:] in (["SET", "NULL"], ["SET", "DEFAULT"]):
            if before[-3] != "DELETE":
                raise FeatureNotSupportedError(f"a column list with SET {before[-1]} is only supported for ON DELETE actions")
            self._of_references[-1][DELETE_COLUMNS] = _names(words)

    def put_into(self, tree: exp.Expr) -> None:
        """Put the clauses into the `meta` of the nodes that they belong to."""
        tree.meta.update(self._own)
        if isinstance(tree.this, exp.Schema):
            _update(tree.this.expressions, self._of_elements)
            _update(tree.this.find_all(*_KEYS, bfs=False), self._of_keys)
            _update(tree.this.find_all(exp.Reference, bfs=False), self._of_references)


def _check_class_options(operator_class: str, options: Iterable[StorageParameter]) -> None:
    """Check the options of an operator class.  The only one is the size of GiST's signatures, which inverted indexes do not have."""
    if operator_class not in ("gist_trgm_ops", "tsvector_ops", "gist_hstore_ops", "gist_ltree_ops", "gist__ltree_ops"):
        raise InvalidParameterError(f"operator class {operator_class} has no options")
    for name, value in options:
        if name != "siglen":
            raise InvalidParameterError(f'unrecognized parameter "{name}"')
        if not re.fullmatch("[0-9]{1,4}", value or "") or not 1 <= int(value or 0) <= _SIGNATURE_BYTES_MAX:
            raise InvalidParameterError(f'value {value} out of bounds for option "siglen"')


def _names(words: Words) -> tuple[str, ...]:
    words.expect("(")
    found = [words.word()]
    while words.take(","):
        found.append(words.word())
    words.expect(")")
    return tuple(found)


def _update(nodes: Iterable[exp.Expr], clauses: Iterable[dict[str, object]]) -> None:
    for node, found in zip(nodes, clauses):
        node.meta.update(found)
