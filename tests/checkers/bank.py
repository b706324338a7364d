"""Checks transfers between bank accounts: the total never changes.

The workload is Jepsen's `bank`: transfers read two registers and write both; readers read all of them.  Snapshot isolation is enough for a
right total, so a wrong one means a torn read, a lost update, or a transfer that was applied partly or twice.

    wrong-total       the accounts that a transaction read do not add up
    negative-balance  an account is overdrawn, although the workload prevents it
    wrong-balance     an account is missing, or is not a number

Invariants:
- Reads of acknowledged and of refused transactions count, up to their own first write of the account.
- If a transaction read only some accounts, their total is not checked.
"""

from collections.abc import Iterator, Sequence

from tests.checkers.history import Anomaly, BadHistoryError, History, Key, Outcome, Read, Txn, Value, Write, anomaly, describe


def check(history: History, accounts: Sequence[Key], total: int, *, may_be_negative: bool = False) -> list[Anomaly]:
    """Return the anomalies.  Raises BadHistoryError for anything but reads and writes of these accounts."""
    ended = [txn for txn in history.txns if txn.outcome is not Outcome.INFO]
    return [each for txn in ended for each in _check_txn(txn, set(accounts), total, may_be_negative)]


def _check_txn(txn: Txn, accounts: set[Key], total: int, may_be_negative: bool) -> Iterator[Anomaly]:
    balances = _read(txn, accounts)
    numbers: list[int] = []
    for account, balance in balances.items():
        if not isinstance(balance, int):
            yield anomaly("wrong-balance", f"account {account} has {balance!r}", txn)
            continue
        numbers.append(balance)
        if balance < 0 and not may_be_negative:
            yield anomaly("negative-balance", f"account {account} has {balance}", txn)
    if len(numbers) == len(accounts) and sum(numbers) != total:
        yield anomaly("wrong-total", f"the accounts add up to {sum(numbers)}, not to {total}", txn)


def _read(txn: Txn, accounts: set[Key]) -> dict[Key, Value]:
    balances: dict[Key, Value] = {}
    written: set[Key] = set()
    for op in txn.ops:
        if not isinstance(op, Read | Write) or op.key not in accounts:
            raise BadHistoryError(f"{describe(op)!r} is not of an account, in {txn}")
        if isinstance(op, Write):
            written.add(op.key)
        elif op.key not in written:
            balances.setdefault(op.key, op.value)
    return balances
