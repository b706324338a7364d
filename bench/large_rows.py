"""The table of `bench.large_table`, and the results that its queries must have, computed with NumPy.

Each value is a function of the row's id, so nothing is stored, and memory does not grow with the rows but for one sum a customer.
"""

from collections.abc import Iterator, Sequence
from datetime import datetime, timedelta
from decimal import Decimal
from functools import cached_property
from typing import Any, NamedTuple, TypeAlias

import numpy as np
import numpy.typing as npt
import pyarrow as pa
import pyarrow.compute as pc

COLUMNS = "id BIGINT PRIMARY KEY, customer BIGINT NOT NULL, placed TIMESTAMP NOT NULL, amount NUMERIC(12, 2), status TEXT, note TEXT"
STATUSES = ("cancelled", "delivered", "new", "paid", "shipped")
ORDERS_PER_CUSTOMER = 10
FIRST_DAY = datetime(2024, 1, 1)
CHUNK_ROWS = 1 << 20
TOP = 10

Numbers: TypeAlias = npt.NDArray[np.int64]
Rows: TypeAlias = list[tuple[Any, ...]]


class Chunk(NamedTuple):
    """Some rows as numbers.  seconds: since the first day; status: a place in STATUSES."""

    id: Numbers
    customer: Numbers
    seconds: Numbers
    cents: Numbers
    status: Numbers
    reference: Numbers


def _random(ids: Numbers) -> npt.NDArray[np.uint64]:
    """Return the output function of SplitMix64."""
    mixed = ids.astype(np.uint64) * np.uint64(0x9E3779B97F4A7C15)
    for shift, factor in ((30, 0xBF58476D1CE4E5B9), (27, 0x94D049BB133111EB)):
        mixed = (mixed ^ (mixed >> np.uint64(shift))) * np.uint64(factor)
    return mixed ^ (mixed >> np.uint64(31))


def _money(cents: int) -> Decimal:
    return Decimal(cents).scaleb(-2)


class Orders:
    """Orders with the ids 1 to `count`."""

    def __init__(self, count: int) -> None:
        self.count = count
        self.customers = count // ORDERS_PER_CUSTOMER

    def chunk(self, ids: Numbers) -> Chunk:
        """Return the rows with some ids."""
        one, other = (_random(ids) >> np.uint64(1)).astype(np.int64), (_random(-ids) >> np.uint64(1)).astype(np.int64)
        return Chunk(ids, one % self.customers, ids + other % 60, (other >> 8) % 100_000, (other >> 32) % len(STATUSES), one >> 36)

    def chunks(self, size: int = CHUNK_ROWS) -> Iterator[Chunk]:
        """Yield all rows in key order."""
        for first in range(1, self.count + 1, size):
            yield self.chunk(np.arange(first, min(first + size, self.count + 1)))

    def batch(self, chunk: Chunk) -> pa.Table:
        """Return rows as a client would send them."""
        halves = np.stack([chunk.cents, np.zeros_like(chunk.cents)], axis=1)
        return pa.table(
            {
                "id": chunk.id,
                "customer": chunk.customer,
                "placed": np.datetime64(FIRST_DAY, "us") + chunk.seconds.astype("timedelta64[s]"),
                "amount": pa.Array.from_buffers(pa.decimal128(12, 2), len(halves), [None, pa.py_buffer(halves)]),
                "status": pa.array(STATUSES).take(pa.array(chunk.status)),
                "note": pc.binary_join_element_wise("ref", pa.array(chunk.reference).cast(pa.string()), " "),
            }
        )

    def rows(self, ids: Sequence[int]) -> Rows:
        """Return the rows with some ids, as a client reads them."""
        return [
            (key, customer, FIRST_DAY + timedelta(seconds=seconds), _money(cents), STATUSES[status], f"ref {reference}")
            for key, customer, seconds, cents, status, reference in zip(*(part.tolist() for part in self.chunk(np.array(ids, np.int64))))
        ]

    def of_customers(self, customers: Sequence[int]) -> dict[int, Rows]:
        """Return the rows of some customers, in key order."""
        is_wanted = np.zeros(self.customers, np.bool_)
        is_wanted[list(customers)] = True
        found: dict[int, Rows] = {customer: [] for customer in customers}
        for chunk in self.chunks():
            for row in self.rows(chunk.id[is_wanted[chunk.customer]].tolist()):
                found[row[1]].append(row)
        return found

    @cached_property
    def totals(self) -> Rows:
        """The count, and the sums of id, customer, seconds, amount and the lengths of status and note."""
        sums, lengths = np.zeros(5, np.int64), np.array([len(status) for status in STATUSES])
        for chunk in self.chunks():
            digits = np.searchsorted(10 ** np.arange(1, 10), chunk.reference, side="right") + 1
            sums += [part.sum() for part in (chunk.id, chunk.customer, chunk.seconds % 60, chunk.cents, lengths[chunk.status] + digits + 4)]
        ids, customers, seconds, cents, characters = sums.tolist()
        return [(self.count, ids, customers, seconds, _money(cents), characters)]

    @cached_property
    def by_status(self) -> Rows:
        """Each status, its count and the sum of its amounts."""
        counts, cents = np.zeros(len(STATUSES), np.int64), np.zeros(len(STATUSES), np.int64)
        for chunk in self.chunks():
            np.add.at(counts, chunk.status, 1)
            np.add.at(cents, chunk.status, chunk.cents)
        return list(zip(STATUSES, counts.tolist(), map(_money, cents.tolist())))

    @cached_property
    def best_customers(self) -> Rows:
        """The customers with the largest sums of amounts, and these sums."""
        cents = np.zeros(self.customers, np.int64)
        for chunk in self.chunks():
            np.add.at(cents, chunk.customer, chunk.cents)
        return [(customer, _money(int(cents[customer]))) for customer in np.argsort(-cents, kind="stable")[:TOP].tolist()]

    @cached_property
    def largest(self) -> Rows:
        """The rows with the largest amounts; of equal ones, the first."""
        ids: list[int] = []
        for chunk in self.chunks():
            ids += chunk.id[chunk.cents >= np.sort(chunk.cents)[-TOP:][0]].tolist()
        return sorted(self.rows(ids), key=lambda row: -row[3])[:TOP]
