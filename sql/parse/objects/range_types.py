"""Parses CREATE TYPE name AS RANGE (subtype = type [, option = value …])."""

from dsdb.sql.errors import FeatureNotSupportedError, SqlSyntaxError
from dsdb.sql.parse.objects.definition import Definition
from dsdb.sql.parse.objects.type_syntax import TypeText, single_words, take_type
from dsdb.sql.parse.word_reader import TableName, Words

_NAMES = ("subtype_opclass", "collation", "subtype_diff", "multirange_type_name")
"""The options whose values are names."""


class CreateRangeType(Definition, frozen=True, kw_only=True):
    """CREATE TYPE … AS RANGE.  multirange: its name, empty for the default one; operator_class, collation: empty if not given."""

    name: TableName
    subtype: TypeText
    multirange: TableName = ()
    operator_class: str = ""
    collation: str = ""

    @property
    def tag(self) -> str:
        """Its command tag."""
        return "CREATE TYPE"


def parse_range_type(given: Words, verb: str, sql: str) -> CreateRangeType | None:
    """Parse such a statement; None for another one.  Raises SqlSyntaxError, FeatureNotSupportedError."""
    if verb != "CREATE" or given.peek() != "TYPE":
        return None
    words = single_words(given)
    words.expect("TYPE")
    name, subtype, names = words.name(), None, dict[str, TableName]()
    if not words.take("AS", "RANGE", "("):
        return None
    while (subtype is None and not names) or words.take(","):
        option = words.word()
        words.expect("=")
        if option in names or (option == "subtype" and subtype is not None):
            raise SqlSyntaxError("conflicting or redundant options")
        if option == "subtype":
            subtype = take_type(words, sql)
        elif option in _NAMES:
            names[option] = words.name()
        elif option == "canonical":
            raise FeatureNotSupportedError("a range type cannot have a canonical function")
        else:
            raise SqlSyntaxError(f'type attribute "{option}" not recognized')
    words.expect(")")
    words.end()
    if subtype is None:
        raise SqlSyntaxError('type attribute "subtype" is required')
    # subtype_diff only tunes PostgreSQL's GiST indexes.
    operator_class, collation = [names.get(option, ("",))[-1] for option in ("subtype_opclass", "collation")]
    multirange = names.get("multirange_type_name", ())
    return CreateRangeType(name=name, subtype=subtype, multirange=multirange, operator_class=operator_class, collation=collation)
