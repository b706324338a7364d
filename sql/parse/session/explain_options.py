"""The options of EXPLAIN."""

import msgspec

from dsdb.sql.errors import FeatureNotSupportedError, InvalidParameterError, SqlSyntaxError
from dsdb.sql.parse.word_reader import Words

_OPTIONS = frozenset({"analyze", "costs", "timing", "summary", "verbose", "buffers", "settings", "wal"})
"""The last four change nothing, because plans always have these details or never."""
_SWITCHES = {"TRUE": True, "ON": True, "1": True, "FALSE": False, "OFF": False, "0": False}


class ExplainOptions(msgspec.Struct, frozen=True, kw_only=True):
    """analyze: run the statement.  has_timing: of each node.  has_summary: the time of the whole run."""

    analyze: bool = False
    is_json: bool = False
    has_costs: bool = True
    has_timing: bool = True
    has_summary: bool = True


def parse_explain_options(words: Words) -> ExplainOptions:
    """Read the words between EXPLAIN and its statement."""
    if not words.take("("):
        analyze = words.take("ANALYZE") or words.take("ANALYSE")
        words.take("VERBOSE")
        return ExplainOptions(analyze=analyze)
    is_json, given = False, dict[str, bool]()
    while not words.take(")"):
        if words.take("FORMAT"):
            is_json = words.peek_value() == "JSON"
            if not is_json and words.peek_value() != "TEXT":
                raise FeatureNotSupportedError(f"EXPLAIN has the formats TEXT and JSON, not {words.peek_value()}")
            words.index += 1
        elif not words.take(","):
            name = "analyze" if words.take("ANALYZE") or words.take("ANALYSE") else words.word()
            if name.lower() not in _OPTIONS:
                raise SqlSyntaxError(f'unrecognized EXPLAIN option "{name}"', position=words.tokens[words.index - 1].start + 1)
            given[name.lower()] = _is_on(words)
    analyze = given.get("analyze", False)
    for name in ("wal", "timing"):
        if given.get(name) and not analyze:
            raise InvalidParameterError(f"EXPLAIN option {name.upper()} requires ANALYZE")
    has_costs, has_timing, has_summary = (given.get(name, True) for name in ("costs", "timing", "summary"))
    return ExplainOptions(analyze=analyze, is_json=is_json, has_costs=has_costs, has_timing=has_timing, has_summary=has_summary)


def _is_on(words: Words) -> bool:
    """Read the value after an option's name; an option without a value is on."""
    value = words.peek_value()
    words.index += value in _SWITCHES
    return _SWITCHES.get(value, True)
