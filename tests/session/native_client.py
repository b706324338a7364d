"""A client that speaks dsdb's own protocol, message by message."""

from typing import Any

import trio

from dsdb.protocol.frames import SQL_MAGIC, FrameReader
from dsdb.protocol.messages import ClientMessage, Hello, ServerMessage, Welcome, decode_server_message, encode_message

HELLO = Hello(user="u", database="d")


class Client:
    """The other end of a session."""

    def __init__(self, stream: trio.abc.Stream) -> None:
        self.stream = stream
        self._reader = FrameReader(frame_bytes_max=1 << 30)
        self._waiting: list[ServerMessage] = []

    async def say(self, *messages: ClientMessage) -> None:
        await self.stream.send_all(b"".join(map(encode_message, messages)))

    async def hear(self) -> Any:
        while not self._waiting:
            data = await self.stream.receive_some(65536)
            if not data:
                return None
            self._waiting += [decode_server_message(frame) for frame in self._reader.receive(bytes(data))]
        return self._waiting.pop(0)

    async def open(self) -> Welcome:
        await self.stream.send_all(SQL_MAGIC)
        await self.say(HELLO)
        welcome = await self.hear()
        assert isinstance(welcome, Welcome), welcome
        return welcome
