"""`cached_property` without the lock that it has in Python 3.11.

A first plan fills some thirty of them, and the lock takes longer than most of their functions.  As in later versions of Python, two threads
may both compute a value.
"""

import sys
from typing import TYPE_CHECKING

if TYPE_CHECKING or sys.version_info >= (3, 12):
    from functools import cached_property as cached_property
else:

    class cached_property:
        """An attribute that a method computes at its first use."""

        def __init__(self, compute):
            self._compute, self._name, self.__doc__ = compute, compute.__name__, compute.__doc__

        def __get__(self, instance, owner=None):
            if instance is None:
                return self
            value = instance.__dict__[self._name] = self._compute(instance)
            return value
