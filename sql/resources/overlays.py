"""A second handle on an object, in which a few attributes have other values."""

from functools import cache
from typing import Any


def overlay[T](original: T, **attributes: object) -> T:
    """Return an object of the same class with its own values of some attributes.

    It shares all other attributes with the original, for reading and for writing.  Unlike a proxy, its methods see the new values.
    """
    made: Any = object.__new__(_with_slots(type(original), tuple(attributes)))  # type: ignore[arg-type]
    made.__dict__ = original.__dict__
    for name, value in attributes.items():
        setattr(made, name, value)
    return made  # type: ignore[no-any-return]


@cache
def _with_slots(base: type, names: tuple[str, ...]) -> type:
    """Return a subclass with slots, which take precedence over the entries of an object's dictionary."""
    return type(base.__name__, (base,), {"__slots__": names})
