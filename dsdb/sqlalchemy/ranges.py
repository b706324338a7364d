"""Converts between SQLAlchemy's ranges and those of the driver."""

from collections.abc import Callable
from typing import Any

from sqlalchemy.dialects.postgresql import ranges

from dsdb.sql.types.ranges.values import EMPTY, Multirange, Range


def _for_driver(value: Any) -> Any:
    return Range(value.lower, value.upper, EMPTY if value.empty else value.bounds) if isinstance(value, ranges.Range) else value


def _multirange(value: Any) -> Any:
    """Convert a list of ranges, or one range, which SQLAlchemy gives the type of the multirange beside it."""
    listed = [value] if isinstance(value, ranges.Range) else value
    return Multirange(map(_for_driver, listed)) if isinstance(listed, list | tuple) else value


def _for_caller(value: Any) -> ranges.Range[Any]:
    return ranges.Range(value.lower, value.upper, bounds=value.bounds) if value else ranges.Range(empty=True)


class SingleRange(ranges.AbstractSingleRangeImpl[Any]):
    """A range."""

    def bind_processor(self, dialect: object) -> Callable[[Any], Any]:
        """Return the conversion of parameters."""
        return _for_driver

    def result_processor(self, dialect: object, coltype: object) -> Callable[[Any], Any]:
        """Return the conversion of results."""
        return lambda value: _for_caller(value) if isinstance(value, Range) else value


class MultipleRanges(ranges.AbstractMultiRangeImpl[Any]):
    """A multirange."""

    def bind_processor(self, dialect: object) -> Callable[[Any], Any]:
        """Return the conversion of parameters."""
        return _multirange

    def result_processor(self, dialect: object, coltype: object) -> Callable[[Any], Any]:
        """Return the conversion of results."""
        return lambda value: ranges.MultiRange(map(_for_caller, value)) if isinstance(value, list) else value
