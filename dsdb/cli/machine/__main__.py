"""The process of one member of a machine.  Only the supervisor starts it: `python -m dsdb.cli.machine CHANNEL HTTP_CHANNEL`."""

import gc
import socket
import sys

from dsdb.cli.main import prepare_process

if __name__ == "__main__":
    prepare_process(uses_pandas=False, is_node=True)
    gc.disable()  # imports make objects that stay
    from dsdb.cli.machine.member import Member
    from dsdb.cli.machine.messages import decode_settings
    from dsdb.cli.start import run_node

    # No line: the machine stops before this member has begun.
    if line := sys.stdin.buffer.readline():
        settings = decode_settings(line)
        channel, http_channel = (socket.socket(fileno=int(number)) for number in sys.argv[1:])
        run_node(settings, Member(channel, http_channel, settings.node))
