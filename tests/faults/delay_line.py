"""Delays IP packets, as `tc netem` would, which not every kernel has.  It needs only a TUN device.

    router ── route ──▶ TUN device ── read ──▶ queue, in a process of its own ── write, after the delay ──▶ TUN device ──▶ router

TCP runs from end to end, so handshakes, slow start and windows cost what they cost on a long line.  The kernel passes up to 64 KiB of
segments as one packet, which keeps the process cheap.

Invariants:
- Packets keep their order.  None is lost, and the rate has no limit.
"""

import fcntl
import os
import select
import struct
import subprocess
import sys
import time
from collections import deque
from contextlib import suppress

TUN = "/dev/net/tun"
_TUNSETIFF, _TUNSETOFFLOAD = 0x400454CA, 0x400454D0
_FLAGS = 0x0001 | 0x1000 | 0x4000
"""IFF_TUN, IFF_NO_PI and IFF_VNET_HDR: IP packets, each behind a header that says how to cut it into segments."""
_OFFLOADS = 0x01 | 0x02
"""TUN_F_CSUM and TUN_F_TSO4."""
_PACKET_BYTES_MAX = 128 << 10


class DelayLine:
    """Creates a TUN device, which returns each packet that is routed to it."""

    def __init__(self, device: str) -> None:
        tun = os.open(TUN, os.O_RDWR | os.O_NONBLOCK)
        try:
            fcntl.ioctl(tun, _TUNSETIFF, struct.pack("16sH22x", device.encode(), _FLAGS))
            fcntl.ioctl(tun, _TUNSETOFFLOAD, _OFFLOADS)
            command = [sys.executable, __file__, str(tun)]
            self._process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, pass_fds=[tun], text=True)
        finally:
            os.close(tun)

    def set_delay(self, delay_s: float) -> None:
        """Delay the packets that arrive from now on by this time."""
        print(delay_s, file=self._process.stdin, flush=True)
        assert self._process.stdout is not None
        if not self._process.stdout.readline():
            raise RuntimeError("the process of the delay line has ended")

    def close(self) -> None:
        """End the process, and with it the device."""
        self._process.communicate()


def relay(tun: int) -> None:
    """Return the packets of a device.  Each line of the standard input sets the delay, and its end ends the relay."""
    queue: deque[tuple[float, bytes]] = deque()
    delay_s = 0.0
    while True:
        ready, _, _ = select.select([tun, sys.stdin], [], [], max(queue[0][0] - time.monotonic(), 0.0) if queue else None)
        if sys.stdin in ready:
            if not (line := sys.stdin.readline()):
                return
            delay_s = float(line)
            print(delay_s, flush=True)
        with suppress(BlockingIOError):
            while True:
                queue.append((time.monotonic() + delay_s, os.read(tun, _PACKET_BYTES_MAX)))
        while queue and queue[0][0] <= time.monotonic():
            os.write(tun, queue.popleft()[1])


if __name__ == "__main__":
    with suppress(KeyboardInterrupt):
        relay(int(sys.argv[1]))
