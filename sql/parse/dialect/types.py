"""The grammar of names, of types, and of literals with a type before them."""

from collections.abc import Container, Sequence

from dsdb.sql.errors import SqlError
from dsdb.sql.parse.cursor import NO_NAME, Cursor
from dsdb.sql.parse.dialect.nodes import SPELLING, Spelling, collation_node
from dsdb.sql.parse.tokenizer import TokenKind
from dsdb.sql.parse.trees import at_offsets, at_position
from dsdb.sql.text.keywords import RESERVED, word_set
from dsdb.sql.text.unicode import folded_name
from dsdb.sql.types.styles.interval_fields import ALL_DIGITS, FIELD_MASKS, IntervalFields
from dsdb.sql.types.times.time_format import format_interval
from dsdb.sqlglot_copy import exp

_WORD, _QUOTED = TokenKind.WORD, TokenKind.QUOTED_NAME
_SPELLINGS = {
    "BOOL": "BOOLEAN", "INT2": "SMALLINT", "INT4": "INT", "INTEGER": "INT", "INT8": "BIGINT", "REAL": "FLOAT", "FLOAT4": "FLOAT",
    "FLOAT": "DOUBLE", "FLOAT8": "DOUBLE", "NUMERIC": "DECIMAL", "DEC": "DECIMAL", "CHARACTER": "CHAR", "BYTEA": "VARBINARY",
    "SERIAL2": "SMALLSERIAL", "SERIAL4": "SERIAL", "SERIAL8": "BIGSERIAL",
}  # fmt: skip
_BUILT_IN = {
    word: exp.DType[_SPELLINGS.get(word, word)]
    for word in _SPELLINGS.keys()
    | word_set(
        "BOOLEAN SMALLINT INT BIGINT DECIMAL CHAR NCHAR BPCHAR VARCHAR TEXT NAME BIT DATE TIME TIMETZ TIMESTAMP TIMESTAMPTZ INTERVAL UUID "
        "JSON JSONB INET XML MONEY POINT UNKNOWN SMALLSERIAL SERIAL BIGSERIAL INT4RANGE INT8RANGE NUMRANGE TSRANGE TSTZRANGE DATERANGE "
        "INT4MULTIRANGE INT8MULTIRANGE NUMMULTIRANGE TSMULTIRANGE TSTZMULTIRANGE DATEMULTIRANGE"
    )
}
"""The types that no user's type hides.  The binder looks up all other names."""
_OBJECT_IDS = word_set(
    "OID REGCLASS REGCOLLATION REGCONFIG REGDICTIONARY REGNAMESPACE REGOPER REGOPERATOR REGPROC REGPROCEDURE REGROLE REGTYPE"
)
_NO_TYPE = RESERVED - word_set("ANALYSE ASYMMETRIC BOTH CAST FOREIGN GROUP LEADING ORDER PLACING SYMMETRIC TRAILING USER")
"""Lenient: released versions let users' types have these reserved words as names."""
_ONLY_UNQUOTED = word_set("BIT CHAR CHARACTER NCHAR DEC FLOAT UNKNOWN")
_CHARACTERS = ("CHAR", "CHARACTER", "NCHAR")
_PHRASES = {
    ("DOUBLE", "PRECISION"),
    ("NATIONAL", "CHAR"),
    ("NATIONAL", "CHARACTER"),
    *[(word, "VARYING") for word in (*_CHARACTERS, "BIT")],
}
_FIELDS = ("YEAR", "MONTH", "DAY", "HOUR", "MINUTE", "SECOND")


def _array_of(element: exp.DataType) -> exp.DataType:
    return exp.DataType(this=exp.DType.ARRAY, expressions=[element], nested=True)


def _interval_type(fields: IntervalFields) -> exp.DataType:
    """Make the type INTERVAL with the arguments that PostgreSQL's parser gives it: a mask of its fields, and its digits."""
    numbers = [] if fields.digits is None else [fields.digits]
    if fields.first:
        numbers = [FIELD_MASKS[fields.first, fields.last], ALL_DIGITS if fields.digits is None else min(fields.digits, ALL_DIGITS - 1)]
    return exp.DataType(this=exp.DType.INTERVAL, expressions=[exp.DataTypeParam(this=exp.Literal.number(each)) for each in numbers])


class TypeGrammar(Cursor):
    """Adds the nodes of names and types to the cursor."""

    # ---- Names ----

    def identifier(self, excluded: Container[str] = NO_NAME) -> exp.Identifier:
        """Take a name as a node.  Half of all nodes are names, so this does not call `word` and `located`."""
        token = self.tokens[self.index] if self.words[self.index] else None
        if token is None or not (token.kind is _QUOTED or (token.kind is _WORD and token.word not in excluded)):
            raise self.error()
        self.index += 1
        is_quoted = token.kind is _QUOTED
        return at_offsets(
            exp.Identifier(this=token.text if is_quoted else folded_name(token.text), quoted=is_quoted), token.start, token.end
        )

    def table_name(self) -> exp.Table:
        """Take a name of up to three parts as a node."""
        parts = [self.identifier()]
        while len(parts) < 3 and self.take("."):
            parts.append(self.identifier(()))
        return exp.Table(**dict(zip(("this", "db", "catalog"), reversed(parts))))

    def collation_name(self) -> exp.Identifier:
        """Take the name after COLLATE."""
        at = self.index
        return self.located(collation_node(self.name()), at)

    @staticmethod
    def dotted(parts: Sequence[exp.Expr]) -> exp.Expr:
        """Join one or more nodes with dots."""
        node = parts[0]
        for part in parts[1:]:
            node = exp.Dot(this=node, expression=part)
        return node

    def located[E: exp.Expr](self, node: E, at: int) -> E:
        """Give a new node the offsets of the token at an index."""
        token = self.tokens[at]
        return at_offsets(node, token.start, token.end)

    def comparing[E: exp.Expr](self, node: E) -> E:
        """Note that a node compares values by operators that may be a user's, as IN does."""
        return node if self.is_stored else SPELLING.set(node, Spelling("="))

    # ---- Types ----

    def type_name(self) -> exp.DataType:
        """Take a type.  The sizes of an array mean nothing, as in PostgreSQL."""
        if self.take("ARRAY", "<"):  # Lenient
            found = _array_of(self.type_name())
            self.expect(">")
            return found
        found = self._simple_type()
        if self.take("ARRAY"):
            if self.take("["):
                self._digits()
                self.expect("]")
            return _array_of(found)
        while self.take("["):
            if self.peek() != "]":
                self._digits()
            self.expect("]")
            found = _array_of(found)
        return found

    def _simple_type(self) -> exp.DataType:
        at = self.index
        if self.take("DOUBLE", "PRECISION"):
            return exp.DataType(this=exp.DType.DOUBLE)
        if self.take("BIT", "VARYING"):
            name = self.located(exp.Identifier(this="varbit", quoted=False), at)
            return exp.DataType(this=exp.DType.USERDEFINED, kind=name, expressions=self._modifiers())
        if self.peek() == "INTERVAL" and self.after(1) in _FIELDS:
            self.index += 1
            return _interval_type(self._interval_fields())
        if self.peek() == "NATIONAL" and self.after(1) in _CHARACTERS:
            self.index += 1
        parts = [self.identifier(_NO_TYPE)]
        while self.take("."):
            parts.append(self.identifier(()))
        last = parts[-1]
        word = last.this.upper()
        is_in_catalog = len(parts) == 1 or (len(parts) == 2 and parts[0].this == "pg_catalog")
        if is_in_catalog and word.lower() == last.this and not (last.quoted and word in _ONLY_UNQUOTED):
            if word in _BUILT_IN:
                return self._built_in_type(word)
            if word in _OBJECT_IDS:
                return exp.ObjectIdentifier(this=word)
        return exp.DataType(this=exp.DType.USERDEFINED, kind=self.dotted(parts), expressions=self._modifiers())

    def _built_in_type(self, word: str) -> exp.DataType:
        """Take what follows the first word of a built-in type."""
        if word in _CHARACTERS and self.take("VARYING"):
            word = "VARCHAR"
        modifiers = self._modifiers()
        if word in ("TIME", "TIMESTAMP") and self._is_at_zone():
            if self.expect_one("WITH", "WITHOUT") == "WITH":
                word += "TZ"
                self.take("LOCAL")  # Lenient
            self.expect("TIME", "ZONE")
        return exp.DataType(this=_BUILT_IN[word], expressions=modifiers)

    def _is_at_zone(self) -> bool:
        return self.peek() in ("WITH", "WITHOUT") and (self.after(1) == "TIME" or self.is_at("WITH", "LOCAL", "TIME"))

    def _modifiers(self) -> list[exp.Expr]:
        return self.wrapped_list(self._modifier) if self.peek() == "(" else []

    def _modifier(self) -> exp.Expr:
        at = self.index
        if self.peek() == "(":
            return self.wrapped(self._modifier)
        if self.is_name():
            return exp.DataTypeParam(this=exp.Var(this=self.word().upper()))
        text = self.string() if self.kind() is TokenKind.STRING else self.take_one("-") + str(self._digits())
        self.take_one("CHAR", "BYTE")  # Lenient
        return exp.DataTypeParam(this=self.located(exp.Literal(this=text, is_string=False), at))

    def _digits(self) -> int:
        if self.kind() is not TokenKind.NUMBER:
            raise self.error()
        return self.integer()

    def _interval_fields(self) -> IntervalFields:
        """Take words such as DAY TO SECOND(3)."""
        first = last = self.expect_one(*_FIELDS).lower()
        if self.take("TO"):
            last = self.expect_one(*[end.upper() for start, end in FIELD_MASKS if start == first != end]).lower()
        return IntervalFields(first, last, self.wrapped(self._digits) if last == "second" and self.peek() == "(" else None)

    # ---- Typed literals ----

    def _was_type(self, begin: int) -> bool:
        """Tell whether the tokens from an index on, which have been read as a column or call, begin a typed literal instead."""
        first, word = self.words[begin], self.words[self.index]
        if word[:1] == "'" or (first, word) in _PHRASES:
            return True
        return first in _BUILT_IN and (self._is_at_zone() or self.is_at("[", "]") or (self.is_stored and word[:1].isdigit()))

    def _typed_literal(self) -> exp.Expr:
        if self.take("INTERVAL"):
            return self._interval_literal()
        type_ = self.type_name()
        return exp.Cast(this=self._literal_of_type(), to=type_)

    def _literal_of_type(self) -> exp.Literal:
        at, is_string = self.index, self.kind() is TokenKind.STRING
        if not is_string and not (self.is_stored and self.kind() is TokenKind.NUMBER):
            raise self.error()
        self.index += 1
        return self.located(exp.Literal(this=self.tokens[at].text, is_string=is_string), at)

    def _interval_literal(self) -> exp.Expr:
        """Take what follows INTERVAL.  The fields decide what the numbers in the text mean, so this reads the text at once."""
        fields = IntervalFields(digits=self.wrapped(self._digits) if self.peek() == "(" else None)
        position, literal = self.position(), self._literal_of_type()
        if fields.digits is None and self.peek() in _FIELDS:
            fields = self._interval_fields()
        try:
            value = fields.parse(literal.this)
            if "-" in literal.this and fields.parse(literal.this, is_standard=True) != value:
                # The binder reads it, because the value depends on IntervalStyle.
                return exp.Cast(this=literal, to=_interval_type(fields))
        except SqlError as error:
            error.position = position
            raise
        # The new text is not the literal as written, so it has no end (`literal_nodes`).
        rewritten = at_position(exp.Literal.string(format_interval(value)), position)
        return exp.Cast(this=rewritten, to=exp.DataType(this=exp.DType.INTERVAL))
