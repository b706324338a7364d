"""The transaction status that a session reports to its client, and the client's wish to begin a transaction.  Imports nothing else."""

import enum


class TransactionStatus(enum.IntEnum):
    """Whether a transaction is open, as reported with each answer."""

    NONE = 0
    ACTIVE = 1
    FAILED = 2


class Begin(enum.IntEnum):
    """The transaction that a statement begins if none is open.

    NO: the statement commits by itself (autocommit).
    IMPLICIT: a transaction of a client without autocommit; DDL statements at its beginning still commit by themselves.
    BLOCK: a transaction as by BEGIN.
    """

    NO = 0
    IMPLICIT = 1
    BLOCK = 2
