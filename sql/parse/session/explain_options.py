"""The options of EXPLAIN."""

import msgspec

from dsdb.sql.errors import FeatureNotSupportedError, InvalidParameterError
from dsdb.sql.parse.dialect.grammar import Parser
from dsdb.sql.parse.phrases import switch_of, take_options
from dsdb.sql.text.keywords import word_set

PARTITIONS_MAX = 1_024
_OPTIONS = word_set("partitions format code analyze generic_plan costs timing summary verbose buffers settings wal memory serialize")
"""The last six change nothing, because plans always have these details or never."""


class ExplainOptions(msgspec.Struct, frozen=True, kw_only=True):
    """analyze: run the statement.  has_timing: of each node.  has_summary: the time of the whole run."""

    analyze: bool = False
    format: str = "TEXT"
    has_costs: bool = True
    has_timing: bool = True
    has_summary: bool = True
    has_code: bool = False
    """Whether the Python source of the row executor follows the plan."""
    is_generic: bool = False
    """Whether the statement's parameters get no values."""
    partitions: int | None = None
    """In place of a plan, so many partitions of the result are wanted; 0 for one for each range."""


def take_explain_options(parser: Parser) -> ExplainOptions:
    """Take the words between EXPLAIN and its statement."""
    if parser.peek() != "(" or parser.after(1) in ("(", "SELECT", "WITH", "VALUES", "TABLE"):
        analyze = bool(parser.take_one("ANALYZE", "ANALYSE"))
        parser.take("VERBOSE")
        return ExplainOptions(analyze=analyze)
    written = take_options(parser, "EXPLAIN", _OPTIONS)
    if (count := written.pop("partitions", None)) is not None:
        if written or count.lower() not in ("true", *map(str, range(1, PARTITIONS_MAX + 1))):
            raise InvalidParameterError(f"EXPLAIN option PARTITIONS takes a number from 1 to {PARTITIONS_MAX}, and no other options")
        return ExplainOptions(partitions=int(count) if count.isdigit() else 0)
    if (form := written.pop("format", "text").upper()) not in ("TEXT", "JSON", "XML", "YAML"):
        raise FeatureNotSupportedError(f"EXPLAIN has the formats TEXT, JSON, XML and YAML, not {form}")
    if (serialized := written.pop("serialize", "none").lower()) not in ("none", "off", "true", "text", "binary"):
        raise InvalidParameterError(f'unrecognized value for EXPLAIN option "serialize": "{serialized}"')
    given = {name: switch_of(name, value) for name, value in written.items()} | {"serialize": serialized not in ("none", "off")}
    analyze = given.get("analyze", False)
    if analyze and given.get("generic_plan"):
        raise InvalidParameterError("EXPLAIN options ANALYZE and GENERIC_PLAN cannot be used together")
    for name in ("wal", "timing", "serialize"):
        if given.get(name) and not analyze:
            raise InvalidParameterError(f"EXPLAIN option {name.upper()} requires ANALYZE")
    if given.get("code") and form != "TEXT":
        raise InvalidParameterError("EXPLAIN option CODE requires FORMAT TEXT")
    has_costs, has_timing, has_summary = (given.get(name, True) for name in ("costs", "timing", "summary"))
    return ExplainOptions(
        analyze=analyze,
        format=form,
        has_costs=has_costs,
        has_timing=has_timing,
        has_summary=has_summary,
        has_code=given.get("code", False),
        is_generic=given.get("generic_plan", False),
    )
