"""Connects for the commands: at a terminal, it asks for a password if the node needs one."""

import sys
from getpass import getpass
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from dsdb.driver.connection import Connection
    from dsdb.driver.target import Target


def connect(target: "Target | str") -> "Connection":
    """Connect to a URL, where each statement commits at once, or to a parsed target.  Raises Error."""
    import msgspec

    from dsdb.driver.connection import connect_to
    from dsdb.driver.passwords import NoPasswordError, Password
    from dsdb.driver.target import parse_target

    parsed = parse_target(target, autocommit=True) if isinstance(target, str) else target
    # A superuser with this name does not wait for admission.
    parsed = msgspec.structs.replace(parsed, options={"application_name": "dsdb cli"} | parsed.options)
    try:
        return connect_to(parsed)
    except NoPasswordError:
        if not sys.stdin.isatty():
            raise
    return connect_to(msgspec.structs.replace(parsed, password=Password(getpass(f"Password for user {parsed.user}: "))))
