"""Parses the commands of a replication connection.  They have a small grammar of their own; any other text is SQL.

IDENTIFY_SYSTEM
CREATE_REPLICATION_SLOT name [TEMPORARY] LOGICAL plugin [(option [value], …) | EXPORT_SNAPSHOT | USE_SNAPSHOT | …]
ALTER_REPLICATION_SLOT name (option [value], …)
DROP_REPLICATION_SLOT name [WAIT]
START_REPLICATION SLOT name LOGICAL X/X [(option [value], …)]
"""

import re
from collections.abc import Callable
from typing import TypeAlias

import msgspec

from dsdb.sql.errors import FeatureNotSupportedError, InvalidNameError, InvalidParameterError, SqlError, SqlSyntaxError
from dsdb.sql.parse.cursor import repeated_option
from dsdb.sql.parse.phrases import switch_of
from dsdb.sql.text.characters import is_digits
from dsdb.sql.types.builtin.pg_lsn import lsn_number

VERSION_MAX = 4
"""Of pgoutput's protocol.  Versions above 1 only add messages that dsdb never needs."""

_FIRST_WORD = re.compile(r"\s*(\w+)", re.UNICODE)
_LSN = r"[0-9A-Fa-f]{1,8}/[0-9A-Fa-f]{1,8}"
_TOKEN = re.compile(rf"""{_LSN}|[\w$]+|"(?:[^"]|"")*"|'(?:[^']|'')*'|\S""", re.UNICODE)
_WORD = re.compile(r"[^\W\d][\w$]*", re.UNICODE)
_LISTED_NAME = re.compile(r"""\s*(?:"((?:[^"]|"")+)"|([^\s,"]+))\s*(?:,(?!\s*\Z)|\Z)""", re.ASCII)
_OLD_OPTIONS = {
    "EXPORT_SNAPSHOT": ("snapshot", "export"),
    "NOEXPORT_SNAPSHOT": ("snapshot", "nothing"),
    "USE_SNAPSHOT": ("snapshot", "use"),
    "TWO_PHASE": ("two_phase", "true"),
}
"""The options of CREATE_REPLICATION_SLOT as clients before version 15 write them."""
_MISSING = frozenset({"BASE_BACKUP", "READ_REPLICATION_SLOT", "TIMELINE_HISTORY", "UPLOAD_MANIFEST"})


class IdentifySystem(msgspec.Struct, frozen=True):
    """IDENTIFY_SYSTEM."""


class CreateSlot(msgspec.Struct, frozen=True, kw_only=True):
    """CREATE_REPLICATION_SLOT.  snapshot: `export`, `use` or `nothing`."""

    name: str
    plugin: str
    is_temporary: bool
    snapshot: str
    is_two_phase: bool


class AlterSlot(msgspec.Struct, frozen=True, kw_only=True):
    """ALTER_REPLICATION_SLOT."""

    name: str
    is_two_phase: bool | None


class DropSlot(msgspec.Struct, frozen=True, kw_only=True):
    """DROP_REPLICATION_SLOT."""

    name: str
    waits: bool


class StartReplication(msgspec.Struct, frozen=True, kw_only=True):
    """START_REPLICATION with the options of pgoutput.  is_local_only: it has `origin 'none'`."""

    slot: str
    position: int
    publications: tuple[str, ...]
    is_binary: bool = False
    is_local_only: bool = False


ReplicationCommand: TypeAlias = IdentifySystem | CreateSlot | AlterSlot | DropSlot | StartReplication


def physical_replication() -> SqlError:
    """Return the error for the commands and options of physical replication."""
    return FeatureNotSupportedError("physical replication is not supported", hint="Use a logical slot, with replication=database.")


class _Tokens:
    """The tokens of a command.  Keywords are in upper case."""

    def __init__(self, text: str) -> None:
        self._left = _TOKEN.findall(text)[::-1]

    def peek(self) -> str:
        return self._left[-1] if self._left else ""

    def take(self, word: str) -> bool:
        return self.peek() == word and bool(self._left.pop())

    def expect(self, word: str) -> None:
        if not self.take(word):
            raise self.error()

    def name(self) -> str:
        return self._quoted('"') if self._is_quoted('"') else self.matching(_WORD).lower()

    def matching(self, pattern: re.Pattern[str] | str) -> str:
        if not re.fullmatch(pattern, self.peek()):
            raise self.error()
        return str(self._left.pop())

    def options(self) -> dict[str, str]:
        """Take `[(name [value], …)]`.  An option without a value is true."""
        found: dict[str, str] = {}
        while self.take("," if found else "("):
            if (name := self.name()) in found:
                raise repeated_option()
            if self.peek() in (",", ")"):
                found[name] = "true"
            else:
                found[name] = self._quoted("'") if self._is_quoted("'") else self._left.pop() if is_digits(self.peek()) else self.name()
        if found:
            self.expect(")")
        return found

    def end(self) -> None:
        self.take(";")
        if self._left:
            raise self.error()

    def error(self) -> SqlSyntaxError:
        return SqlSyntaxError(f'syntax error at or near "{self.peek()[:100]}"' if self._left else "syntax error at end of input")

    def _is_quoted(self, quote: str) -> bool:
        return len(self.peek()) > 1 and self.peek()[0] == quote

    def _quoted(self, quote: str) -> str:
        return str(self._left.pop()[1:-1].replace(2 * quote, quote))


def parse_replication_command(text: str) -> ReplicationCommand | None:
    """Return a command; None if the text is SQL.  Raises SqlErrors."""
    first = _FIRST_WORD.match(text)
    if first is not None and first[1] in _MISSING:
        raise FeatureNotSupportedError(f"{first[1]} is not supported")
    if first is None or first[1] not in _PARSERS:
        return None
    tokens = _Tokens(text[first.end() :])
    command = _PARSERS[first[1]](tokens)
    tokens.end()
    return command


def _create(tokens: _Tokens) -> CreateSlot:
    name, is_temporary = tokens.name(), tokens.take("TEMPORARY")
    if tokens.take("PHYSICAL"):
        raise physical_replication()
    tokens.expect("LOGICAL")
    plugin, options = tokens.name(), tokens.options()
    while tokens.peek() in _OLD_OPTIONS:
        option, value = _OLD_OPTIONS[tokens.matching(_WORD)]
        if option in options:
            raise repeated_option()
        options[option] = value
    snapshot, is_two_phase = options.pop("snapshot", "export"), switch_of("two_phase", options.pop("two_phase", "false"))
    if snapshot not in ("export", "use", "nothing"):
        raise InvalidParameterError(f'unrecognized value for CREATE_REPLICATION_SLOT option "snapshot": "{snapshot}"')
    # Every slot outlives the node at which it was created.
    switch_of("failover", options.pop("failover", "true"))
    if options:
        raise SqlSyntaxError(f"unrecognized option: {next(iter(options))}")
    return CreateSlot(name=name, plugin=plugin, is_temporary=is_temporary, snapshot=snapshot, is_two_phase=is_two_phase)


def _alter(tokens: _Tokens) -> AlterSlot:
    name, switches = tokens.name(), {option: switch_of(option, value) for option, value in tokens.options().items()}
    if not switches:
        raise tokens.error()
    if unknown := switches.keys() - {"failover", "two_phase"}:
        raise SqlSyntaxError(f"unrecognized option: {min(unknown)}")
    return AlterSlot(name=name, is_two_phase=switches.get("two_phase"))


def _start(tokens: _Tokens) -> StartReplication:
    if not tokens.take("SLOT"):
        raise physical_replication()
    slot = tokens.name()
    if not tokens.take("LOGICAL"):
        raise physical_replication()
    position, options = lsn_number(tokens.matching(_LSN)), tokens.options()
    version = options.pop("proto_version", "")
    if version not in map(str, range(1, VERSION_MAX + 1)):
        raise FeatureNotSupportedError(f'pgoutput needs a proto_version from 1 to {VERSION_MAX}, not "{version}"')
    publications, origin = _names(options.pop("publication_names", "")), options.pop("origin", "any").lower()
    if not publications:
        raise InvalidParameterError("publication_names parameter missing")
    if origin not in ("any", "none"):
        raise InvalidParameterError(f'unrecognized origin value: "{origin}"')
    is_binary = switch_of("binary", options.pop("binary", "false"))
    # These allow messages about open and prepared transactions, and those of pg_logical_emit_message.  dsdb has none.
    for name in ("streaming", "two_phase", "messages"):
        if (value := options.pop(name, "false")) != "parallel" or name != "streaming":
            switch_of(name, value)
    if options:
        raise InvalidParameterError(f"unrecognized pgoutput option: {next(iter(options))}")
    return StartReplication(slot=slot, position=position, publications=publications, is_binary=is_binary, is_local_only=origin == "none")


def _names(text: str) -> tuple[str, ...]:
    """Split a list of names with commas between them.  Raises InvalidNameError."""
    names, at = [], 0
    while at < len(text):
        if (found := _LISTED_NAME.match(text, at)) is None:
            raise InvalidNameError("invalid publication_names syntax")
        names.append(found[1].replace('""', '"') if found[1] else found[2].lower())
        at = found.end()
    return tuple(dict.fromkeys(names))


_PARSERS: dict[str, Callable[[_Tokens], ReplicationCommand]] = {
    "IDENTIFY_SYSTEM": lambda _: IdentifySystem(),
    "CREATE_REPLICATION_SLOT": _create,
    "ALTER_REPLICATION_SLOT": _alter,
    "DROP_REPLICATION_SLOT": lambda tokens: DropSlot(name=tokens.name(), waits=tokens.take("WAIT")),
    "START_REPLICATION": _start,
}
