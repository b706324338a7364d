"""Reads the options of CREATE and ALTER SUBSCRIPTION."""

import re
from collections.abc import Collection, Mapping

from msgspec.structs import replace

from dsdb.sql.catalog.jobs.subscriptions import Subscription
from dsdb.sql.errors import (
    FeatureNotSupportedError,
    InvalidNameError,
    InvalidParameterError,
    InvalidTextError,
    NameTooLongError,
    ObjectNotInStateError,
    SqlSyntaxError,
)
from dsdb.sql.types.sql_type import BOOL
from dsdb.sql.types.text_format import parse_text

_FIXED = {
    "binary": (False, "Values travel as text, which also allows other types on the two sides."),
    "failover": (False, "Create the slot yourself, and give create_slot = false."),
    "run_as_owner": (True, "Changes are applied as the owner of the subscription."),
    "streaming": (False, "A transaction of any size is sent when it has committed."),
    "two_phase": (False, "A prepared transaction is sent when it has committed."),
}
"""Options of which only one value is possible, with the hint for the other."""
STORED_OPTIONS = ("slot_name", "synchronous_commit", "disable_on_error", "origin", "password_required", *_FIXED)
"""Those that ALTER … SET takes.  password_required concerns only owners that are no superusers, of which there are none."""
CREATE_OPTIONS = (*STORED_OPTIONS, "connect", "enabled", "create_slot", "copy_data")
_COMMIT_LEVELS = ("local", "remote_write", "remote_apply", "on", "off", "true", "false")
_SLOT_CHARS_MAX = 63


def check_known(options: Mapping[str, str], known: Collection[str]) -> None:
    """Raise SqlSyntaxError for an option that a statement does not take."""
    for name in options:
        if name not in known:
            raise SqlSyntaxError(f'unrecognized subscription parameter: "{name}"')


def is_on(options: Mapping[str, str], name: str, *, default: bool = True) -> bool:
    """Return the value of a Boolean option.  Raises SqlSyntaxError."""
    try:
        return bool(parse_text(options[name], BOOL)) if name in options else default
    except InvalidTextError:
        raise SqlSyntaxError(f"{name} requires a Boolean value") from None


def check_creation(options: Mapping[str, str]) -> None:
    """Raise SqlSyntaxError if the options of CREATE contradict each other."""
    connects = is_on(options, "connect")
    for name in () if connects else ("enabled", "create_slot", "copy_data"):
        if is_on(options, name, default=False):
            raise SqlSyntaxError(f"connect = false and {name} = true are mutually exclusive options")
    for name in ("enabled", "create_slot") if options.get("slot_name") == "none" else ():
        if is_on(options, name, default=False):
            raise SqlSyntaxError(f"slot_name = NONE and {name} = true are mutually exclusive options")
        if is_on(options, name, default=connects):
            raise SqlSyntaxError(f"subscription with slot_name = NONE must also set {name} = false")


def configured(row: Subscription, options: Mapping[str, str]) -> Subscription:
    """Return a subscription with the STORED_OPTIONS among some.  Raises SqlErrors."""
    for name, (value, hint) in _FIXED.items():
        if name in options and (options[name].lower() == "parallel" or is_on(options, name) != value):
            raise FeatureNotSupportedError(f"a subscription with {name} = {options[name]} is not supported", hint=hint)
    is_on(options, "password_required")
    origin = options.get("origin", "any" if row.takes_any_origin else "none").lower()
    if origin not in ("any", "none"):
        raise InvalidParameterError(f'unrecognized origin value: "{origin}"', hint="Give any or none.")
    level = options.get("synchronous_commit", row.synchronous_commit)
    if level.lower() not in _COMMIT_LEVELS:
        raise InvalidParameterError(f'invalid value for parameter "synchronous_commit": "{level}"')
    slot_name = None if options.get("slot_name") == "none" else options.get("slot_name", row.slot_name)
    if slot_name is not None:
        _check_slot_name(slot_name)
    elif row.is_enabled:
        raise ObjectNotInStateError("cannot set slot_name = NONE for enabled subscription", hint="Disable the subscription first.")
    disables = is_on(options, "disable_on_error", default=row.disables_on_error)
    return replace(row, slot_name=slot_name, takes_any_origin=origin == "any", synchronous_commit=level, disables_on_error=disables)


def _check_slot_name(name: str) -> None:
    if len(name) > _SLOT_CHARS_MAX:
        raise NameTooLongError(f'replication slot name "{name}" is too long')
    if not re.fullmatch(r"[a-z0-9_]+", name):
        hint = "Give a slot_name of lower case letters, digits and underscores."
        raise InvalidNameError(f'replication slot name "{name}" {"contains invalid character" if name else "is too short"}', hint=hint)
