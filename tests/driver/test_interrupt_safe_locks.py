"""A real signal at any moment leaves the driver's locks free."""

import subprocess
import sys

PROGRAM = """
import signal, sys
from dsdb.interrupt_safe_lock import InterruptSafeLock

def use(lock):
    while True:
        with lock:
            pass

signal.signal(signal.SIGALRM, signal.default_int_handler)
held = 0
for _ in range(2000):
    lock = InterruptSafeLock()
    try:
        signal.setitimer(signal.ITIMER_REAL, 0.0001)
        use(lock)
    except KeyboardInterrupt:
        held += not lock.acquire(blocking=False)
print(held)
"""


def test_no_interruption_leaves_a_lock_held() -> None:
    assert subprocess.check_output([sys.executable, "-c", PROGRAM], text=True, timeout=120) == "0\n"
