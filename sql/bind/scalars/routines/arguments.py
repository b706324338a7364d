"""Reads the name and the arguments of a parsed call: by position, by name, and after VARIADIC.

make_interval(days => 2)   ─▶   make_interval(0, 0, 0, 2, 0, 0, 0)       for built-in functions, which take arguments by position only
"""

from typing import ClassVar, NamedTuple

from dsdb.sql.bind.scalars.binder import Binder, rule
from dsdb.sql.bind.stored.routine_names import dotted_name
from dsdb.sql.errors import SqlSyntaxError
from dsdb.sql.functions import BY_NAME
from dsdb.sql.ir.scalars import Scalar
from dsdb.sql.parse.parser import parse_expression, position_of
from dsdb.sql.parse.trees import copy_of, walk, without_positions
from dsdb.sqlglot_copy import exp

_PATH = "target path vars='{}' silent=false"
_MOMENT = "year month mday hour min sec"
_ARGUMENTS = {
    "make_interval": "years=0 months=0 weeks=0 days=0 hours=0 mins=0 secs=0",
    "make_date": "year month day",
    "make_time": "hour min sec",
    "make_timestamp": _MOMENT,
    "make_timestamptz": f"{_MOMENT} timezone",
    "jsonb_set": "jsonb_in path replacement create_if_missing=true",
    "jsonb_set_lax": "jsonb_in path replacement create_if_missing=true null_value_treatment='use_json_null'",
    "jsonb_insert": "jsonb_in path replacement insert_after=false",
    "parse_ident": "str strict=true",
    **{f"jsonb_path_{name}{zone}": _PATH for name in ("exists", "match", "query", "query_array", "query_first") for zone in ("", "_tz")},
    **{f"{code}_strip_nulls": "target strip_in_arrays=false" for code in ("json", "jsonb")},
    "random": "min max",
    "random_normal": "mean=0 stddev=1",
    "array_sort": "array descending=false nulls_first",
    "uuidv7": "shift",
    **{
        f"{code}_{name}{suffix}": arguments
        for code in ("json", "jsonb")
        for name, arguments in (("each", "from_json"), ("array_elements", "from_json"), ("extract_path", "from_json path_elems"))
        for suffix in ("", "_text")
    },
}

ARGUMENT_NAMES: dict[str, dict[str, str | None]] = {
    function: {name: default or None for name, _, default in (argument.partition("=") for argument in arguments.split())}
    for function, arguments in _ARGUMENTS.items()
}
"""For each built-in function, PostgreSQL's names of its arguments in their order, each with the text of its default if it has one."""
_AFTER_PATTERN = {
    **{f"regexp_{name}": "flags" for name in ("like", "match", "matches", "split_to_array", "split_to_table")},
    "regexp_count": "start flags",
    "regexp_instr": "start N endoption flags subexpr",
    "regexp_substr": "start N flags subexpr",
    "regexp_replace": "replacement start N flags",
}
"""The names after `string` and `pattern`.  They have no defaults, so calls by position do not need them."""


class ParsedCall(NamedTuple):
    """A parsed call.  parts: its dotted name; names: of the last arguments; is_variadic: the last argument follows VARIADIC."""

    node: exp.Expr
    parts: tuple[str, ...]
    arguments: tuple[exp.Expr, ...]
    names: tuple[str, ...]
    is_variadic: bool

    @property
    def position(self) -> int | None:
        """Its position in the text."""
        return position_of(self.node)

    @property
    def unnamed(self) -> int:
        """The number of arguments that are given by position."""
        return len(self.arguments) - len(self.names)


def call_in(node: exp.Expr) -> exp.Expr | None:
    """Return the call that a node is, with or without a schema; None if it is no call."""
    if isinstance(node, exp.Dot) and all(isinstance(part, exp.Dot | exp.Identifier) for part in walk(node.this)):
        node = node.expression
    return node if isinstance(node, exp.Anonymous) else None


class AggregateParts(NamedTuple):
    """The contents of the parentheses of a call.  order: the elements of its ORDER BY."""

    arguments: list[exp.Expr]
    order: list[exp.Expr]
    is_distinct: bool
    is_star: bool


def aggregate_parts(node: exp.Expr) -> AggregateParts:
    """Read the arguments of a call, which may have DISTINCT and ORDER BY, or be `*`."""
    arguments, order = list(node.expressions), []
    if arguments and isinstance(arguments[-1], exp.Order):
        order, arguments[-1] = arguments[-1].expressions, arguments[-1].this
    if arguments and isinstance(arguments[0], exp.Distinct):
        return AggregateParts(list(arguments[0].expressions), order, is_distinct=True, is_star=False)
    is_star = len(arguments) == 1 and isinstance(arguments[0], exp.Star)
    return AggregateParts([] if is_star else arguments, order, is_distinct=False, is_star=is_star)


def parsed_call(node: exp.Expr) -> ParsedCall:
    """Read the name and the arguments of a call.  Raises SqlSyntaxError."""
    arguments, names, is_variadic = list[exp.Expr](), list[str](), False
    for argument in aggregate_parts(node).arguments:
        if is_variadic:
            raise SqlSyntaxError(
                'syntax error at or near ","', hint="VARIADIC stands before the last argument.", position=position_of(node)
            )
        if isinstance(argument, exp.Kwarg):
            if argument.name in names:
                raise SqlSyntaxError(f'argument name "{argument.name}" used more than once', position=position_of(argument))
            names.append(argument.name)
            argument = argument.expression
        elif names:
            raise SqlSyntaxError("positional argument cannot follow named argument", position=position_of(argument))
        is_variadic = isinstance(argument, exp.Variadic)
        arguments.append(argument.this if is_variadic else argument)
    return ParsedCall(node, dotted_name(node), tuple(arguments), tuple(names), is_variadic)


def by_position(call: ParsedCall) -> list[exp.Expr] | None:
    """Return the arguments for a built-in function in their order, with the defaults that it needs; None if it lacks one of the names."""
    arguments = [*call.arguments[:-1], exp.Variadic(this=copy_of(call.arguments[-1]))] if call.is_variadic else list(call.arguments)
    function = call.parts[-1]
    named, arguments = dict(zip(call.names, arguments[call.unnamed :])), arguments[: call.unnamed]
    known = ARGUMENT_NAMES.get(function, {})
    if named and function in _AFTER_PATTERN:
        lacks_start = function == "regexp_replace" and len(call.arguments) == 4 and "flags" in named
        known = dict.fromkeys(["string", "pattern", *("replacement flags" if lacks_start else _AFTER_PATTERN[function]).split()])
    for name, default in list(known.items())[call.unnamed :]:
        if name in named:
            arguments.append(named.pop(name))
        elif default is not None and (named or (function in BY_NAME and not any(each.takes(len(arguments)) for each in BY_NAME[function]))):
            arguments.append(without_positions(parse_expression(default)))
        else:
            break
    return None if named else arguments


class AlreadyBound(exp.Expression, exp.Func):
    """A leaf of a parsed tree that stands for a bound value."""

    arg_types: ClassVar = {}

    @property
    def value(self) -> Scalar:
        """The bound value."""
        value: Scalar = self.this
        return value


def as_parsed(bound: Scalar) -> exp.Expr:
    """Wrap a bound value as a leaf of a parse tree."""
    return AlreadyBound(this=bound)


@rule(AlreadyBound)
def _bind_again(node: AlreadyBound, _: Binder) -> Scalar:
    return node.value
