"""Parses LISTEN, UNLISTEN and NOTIFY."""

import msgspec

from dsdb.sql.parse.word_reader import Words

CHANNEL_VERBS = ("LISTEN", "UNLISTEN", "NOTIFY")


class ChannelStatement(msgspec.Struct, frozen=True, kw_only=True):
    """LISTEN channel, UNLISTEN channel, or NOTIFY channel [, 'payload'].  channel: None in UNLISTEN *."""

    verb: str
    channel: str | None
    payload: str = ""


def parse_channel_statement(words: Words, verb: str) -> ChannelStatement:
    """Parse the words after one of `CHANNEL_VERBS`.  Raises SqlSyntaxError."""
    channel = None if verb == "UNLISTEN" and words.take("*") else words.word()
    payload = words.string() if verb == "NOTIFY" and words.take(",") else ""
    words.end()
    return ChannelStatement(verb=verb, channel=channel, payload=payload)
