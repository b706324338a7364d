"""Parses LISTEN, UNLISTEN and NOTIFY."""

import msgspec

from dsdb.sql.parse.dialect.grammar import Parser


class ChannelStatement(msgspec.Struct, frozen=True, kw_only=True):
    """LISTEN channel, UNLISTEN channel, or NOTIFY channel [, 'payload'].  channel: None in UNLISTEN *."""

    verb: str
    channel: str | None
    payload: str = ""


def parse_channel_statement(parser: Parser, verb: str) -> ChannelStatement:
    """Parse LISTEN, UNLISTEN or NOTIFY."""
    channel = None if verb == "UNLISTEN" and parser.take("*") else parser.word()
    payload = parser.string() if verb == "NOTIFY" and parser.take(",") else ""
    return ChannelStatement(verb=verb, channel=channel, payload=payload)
