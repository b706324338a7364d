"""The worker's end of the socket to its node."""

import os
import socket
import threading
from collections.abc import Callable
from typing import Any

from dsdb.sql.python.messages import (
    LENGTH_BYTES,
    MESSAGE_BYTES_MAX,
    Answer,
    ArrowCall,
    Call,
    Check,
    Failure,
    Request,
    Returned,
    ToNode,
    ToWorker,
    Unwind,
    decode_to_worker,
    encode,
)
from dsdb.worker.exceptions import ConversionError, Error, Unwinding, spi_error

EXIT_OUT_OF_STEP = 70


class Channel:
    """Sends requests to the node, and runs the calls that it sends, also while a request waits."""

    def __init__(self, connection: socket.socket, run: Callable[[Check | Call | ArrowCall], Returned | Failure]) -> None:
        connection.setblocking(True)
        connection.set_inheritable(False)
        self._socket = connection
        self._received = connection.makefile("rb", buffering=1 << 16)
        self._run = run
        self._owner = (os.getpid(), threading.get_ident())
        self._is_unwinding = False
        """Whether the node has told the innermost call to end."""

    def serve(self) -> None:
        """Run calls until the node closes the socket, which ends the process."""
        self._next_answer()

    def ask(self, request: Request) -> Any:
        """Send a request, and return its answer.  Raises SPIError, Unwinding."""
        if self._owner != (os.getpid(), threading.get_ident()):
            raise Error("plpy can only be used by the thread that runs the function")
        if self._is_unwinding:
            raise Unwinding
        data = _framed(request)
        try:
            self._socket.sendall(data)
            answer = self._next_answer()
        except BaseException:  # the root of the exchange: after a MemoryError or the like the two sides would no longer take turns
            os._exit(EXIT_OUT_OF_STEP)
        if isinstance(answer, Unwind):
            self._is_unwinding = True
            raise Unwinding
        if isinstance(answer, Failure):
            raise spi_error(answer)
        return answer.value

    def _next_answer(self) -> Answer | Unwind | Failure:
        while isinstance(message := self._receive(), Check | Call | ArrowCall):
            outcome = self._run(message)
            if self._owner[0] != os.getpid():
                os._exit(0)  # the function has forked, and its child has returned
            self._is_unwinding = False
            try:
                data = _framed(outcome)
            except ConversionError as error:
                data = _framed(Failure(error.sqlstate, str(error), has_state=outcome.has_state))
            self._socket.sendall(data)
        return message

    def _receive(self) -> ToWorker:
        header = self._received.read(LENGTH_BYTES)
        if len(header) < LENGTH_BYTES:
            os._exit(0)
        message: ToWorker = decode_to_worker(self._received.read(int.from_bytes(header)))
        return message


def _framed(message: ToNode) -> bytes:
    try:
        data = encode(message)
    except UnicodeEncodeError as error:
        raise ConversionError("22021", f"could not convert Python Unicode object to bytes: {error.reason}") from None
    except MemoryError:
        raise ConversionError("53200", "the function in Python has run out of memory") from None
    if len(data) > MESSAGE_BYTES_MAX:
        raise ConversionError("54000", f"a function in Python gives more than {MESSAGE_BYTES_MAX >> 20} MiB at once")
    return len(data).to_bytes(LENGTH_BYTES) + data
