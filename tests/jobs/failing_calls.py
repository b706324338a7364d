"""Makes the next calls of a function fail."""

from collections.abc import Callable
from typing import Any

import pytest

from dsdb.sql.ports.transactions import RangeUnavailableError

UNAVAILABLE = RangeUnavailableError("no quorum")


def fail_calls(
    patch: pytest.MonkeyPatch, owner: Any, name: str, errors: list[Exception], when: Callable[..., bool] = lambda *_: True
) -> None:
    """Let the next calls of an async function raise some errors, and remove those from their list."""
    function = getattr(owner, name)

    async def call(*arguments: Any, **options: Any) -> Any:
        if errors and when(*arguments):
            raise errors.pop(0)
        return await function(*arguments, **options)

    patch.setattr(owner, name, call)
