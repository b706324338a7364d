"""The stream of a replication slot: the committed transactions of some publications, in order, as messages of pgoutput.

Start with `commit_stream`.  It reads the tables that `sources` selects into `sorted_changes`, and `transactions` encodes them, through
`relations`.

Not here: slots (`dsdb.sql.replication.slots`), and the connection (`dsdb.session.postgres.replication`).
"""

from dsdb.publishing.commit_stream import CommitStream, VersionsGoneError
from dsdb.publishing.transactions import Messages

__all__ = ["CommitStream", "Messages", "VersionsGoneError"]
