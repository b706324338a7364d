"""A client that speaks PostgreSQL's protocol, for tests, and shows each answer as a short text."""

import struct

import trio

from dsdb.protocol.postgres.frames import Fields, MessageReader, message

SYNC, FLUSH, COPY_DONE = message(b"S"), message(b"H"), message(b"c")


def text(*parts: str) -> bytes:
    return b"".join([part.encode() + b"\0" for part in parts])


def query(sql: str) -> bytes:
    return message(b"Q", text(sql))


def parse(sql: str, name: str = "", types: tuple[int, ...] = ()) -> bytes:
    return message(b"P", text(name, sql), struct.pack(f">h{len(types)}I", len(types), *types))


def bind(*values: str | None, name: str = "", portal: str = "", is_binary: bool = False) -> bytes:
    encoded = [struct.pack(">i", -1) if value is None else struct.pack(">i", len(value)) + value.encode() for value in values]
    return message(b"B", text(portal, name), struct.pack(">hh", 0, len(values)), *encoded, struct.pack(">hh", 1, is_binary))


def describe(kind: str, name: str = "") -> bytes:
    return message(b"D", text(kind + name))


def execute(rows_max: int = 0, portal: str = "") -> bytes:
    return message(b"E", text(portal), struct.pack(">i", rows_max))


def shown(kind: int, data: bytes) -> str:
    """Return a message of the node as a short text."""
    fields, name = Fields(data), chr(kind)
    if name == "T":
        found = []
        for _ in range(fields.count()):
            found.append(f"{fields.text()}:{int.from_bytes(fields.take(18)[6:10], 'big')}")
        return " ".join(["T", *found])
    if name == "D":
        values = [fields.value() for _ in range(fields.count())]
        return " ".join(["D", *["NULL" if value is None else value.decode() for value in values]])
    if name == "t":
        return " ".join(["t", *[str(fields.int32()) for _ in range(fields.count())]])
    if name in "EN":
        parts = {part[:1]: part[1:].decode() for part in data.split(b"\0") if part}
        return " ".join([name, parts[b"C"], *[parts[code] for code in (b"P", b"n") if code in parts]])
    if name == "A":
        fields.int32()
        return f"A {fields.text()} {fields.text()}".rstrip()
    if name in "CZd":
        return f"{name} {data.rstrip(bytes(1)).decode()}"
    return name


class RefusedError(AssertionError):
    """The node has refused a log-in with an ErrorResponse."""

    def __init__(self, data: bytes) -> None:
        super().__init__(data)
        self.data = data


class Client:
    """The other end of a session."""

    def __init__(self, stream: trio.abc.Stream) -> None:
        self.stream = stream
        self._reader = MessageReader(message_bytes_max=1 << 30)
        self._waiting: list[tuple[int, bytes]] = []

    async def next(self) -> tuple[int, bytes] | None:
        while not self._waiting:
            data = await self.stream.receive_some(65536)
            if not data:
                return None
            self._waiting += self._reader.receive(bytes(data))
        return self._waiting.pop(0)

    async def ask(self, *messages: bytes, until: str = "Z") -> list[str]:
        """Send messages, and return the answers up to one of this type, or to the end of the connection."""
        await self.stream.send_all(b"".join(messages))
        found: list[str] = []
        while (heard := await self.next()) is not None:
            found.append(shown(*heard))
            if found[-1][0] in until:
                break
        return found

    async def open(self, **settings: str) -> tuple[int, int]:
        """Open a session, and return its process id and its secret."""
        parameters = {"user": "u", "database": "defaultdb", **settings}
        body = struct.pack(">i", 196608) + text(*[part for pair in parameters.items() for part in pair]) + b"\0"
        await self.stream.send_all(struct.pack(">i", len(body) + 4) + body)
        key = (0, 0)
        while (heard := await self.next()) is not None and heard[0] != ord("Z"):
            if heard[0] == ord("E"):
                raise RefusedError(heard[1])
            if heard[0] == ord("K"):
                key = struct.unpack(">II", heard[1])
        return key
