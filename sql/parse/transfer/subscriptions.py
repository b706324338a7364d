"""Parses statements about subscriptions.

CREATE SUBSCRIPTION name CONNECTION 'conninfo' PUBLICATION name [, …] [WITH (option [= value], …)]
ALTER SUBSCRIPTION name ENABLE | DISABLE | CONNECTION 'conninfo' | SET (…) | SKIP (lsn = …) | OWNER TO role | RENAME TO name
ALTER SUBSCRIPTION name { SET | ADD | DROP } PUBLICATION name [, …] [WITH (…)] | REFRESH PUBLICATION [WITH (…)]
DROP SUBSCRIPTION [IF EXISTS] name [CASCADE | RESTRICT]
"""

from collections.abc import Awaitable, Callable
from typing import Any

import msgspec

from dsdb.sql.parse.cursor import NO_FUNCTION, NO_NAME, repeated_option
from dsdb.sql.parse.dialect.grammar import Parser
from dsdb.sql.parse.phrases import NO_ROLE, take_cascade, take_value


class SubscriptionStatement(msgspec.Struct, frozen=True, kw_only=True):
    """CREATE, ALTER or DROP SUBSCRIPTION.

    action: the words of ALTER that follow the name, as `ADD PUBLICATION`; text: the connection string, the owner, or the new name.
    """

    verb: str
    name: str
    action: str = ""
    text: str = ""
    publications: tuple[str, ...] = ()
    options: dict[str, str] = {}
    if_exists: bool = False

    @property
    def tag(self) -> str:
        """Its command tag."""
        return f"{self.verb} SUBSCRIPTION"


class ReplicationStep(msgspec.Struct, frozen=True, kw_only=True):
    """Work that a subscription runs as a statement of its transaction.  It has no syntax.

    table_ids: of the tables that it writes; work: gets the `Execution`, and may be called again after a conflict.
    """

    table_ids: tuple[int, ...]
    work: Callable[[Any], Awaitable[None]]


def parse_create(parser: Parser) -> SubscriptionStatement:
    """Parse CREATE SUBSCRIPTION."""
    name = parser.word(NO_NAME)
    parser.expect("CONNECTION")
    conninfo = parser.string()
    parser.expect("PUBLICATION")
    return SubscriptionStatement(verb="CREATE", name=name, text=conninfo, publications=_names(parser), options=_with(parser))


def parse_alter(parser: Parser) -> SubscriptionStatement:
    """Parse ALTER SUBSCRIPTION."""
    name, text, publications, options = parser.word(NO_NAME), "", tuple[str, ...](), dict[str, str]()
    action = parser.expect_one("ENABLE", "DISABLE", "CONNECTION", "SET", "ADD", "DROP", "REFRESH", "SKIP", "OWNER", "RENAME")
    if action == "CONNECTION":
        text = parser.string()
    elif action in ("OWNER", "RENAME"):
        parser.expect("TO")
        text = parser.word(NO_ROLE if action == "OWNER" else NO_FUNCTION)
    elif action == "SKIP" or (action == "SET" and parser.peek() == "("):
        options = _options(parser)
    elif action not in ("ENABLE", "DISABLE"):
        parser.expect("PUBLICATION")
        publications = () if action == "REFRESH" else _names(parser)
        action, options = f"{action} PUBLICATION", _with(parser)
    return SubscriptionStatement(verb="ALTER", name=name, action=action, text=text, publications=publications, options=options)


def parse_drop(parser: Parser) -> SubscriptionStatement:
    """Parse DROP SUBSCRIPTION.  Nothing depends on one."""
    if_exists, name = parser.take("IF", "EXISTS"), parser.word(NO_NAME)
    take_cascade(parser)
    return SubscriptionStatement(verb="DROP", name=name, if_exists=if_exists)


def _names(parser: Parser) -> tuple[str, ...]:
    return tuple(parser.listed(lambda: parser.word(NO_NAME)))


def _with(parser: Parser) -> dict[str, str]:
    return _options(parser) if parser.take("WITH") else {}


def _options(parser: Parser) -> dict[str, str]:
    options: dict[str, str] = {}

    def option() -> None:
        position, name = parser.position(), parser.word()
        if name in options:
            raise repeated_option(position)
        options[name] = take_value(parser, ()) if parser.take("=") else "true"

    parser.wrapped_list(option)
    return options
