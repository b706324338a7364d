"""The rows of the shop, and the values for which operations ask.  Django creates its tables (`with_django`)."""

from collections.abc import Callable, Iterator
from datetime import UTC, datetime, timedelta
from typing import NamedTuple, TypeAlias

ROWS = {"customer": 10_000, "product": 10_000, "order": 100_000, "item": 200_000, "review": 20_000}
CATEGORIES = 100
PART_ROWS = 20_000
BEGINNING = datetime(2024, 1, 1, tzinfo=UTC)
_STEP = 7_919
"""A prime, so that its multiples reach every row before they repeat."""

_COLUMNS = {
    "category": "id, name",
    "customer": "id, email, name, city, is_active, joined",
    "product": "id, sku, name, category_id, price, stock",
    "order": "id, customer_id, status, total, placed",
    "item": "id, order_id, product_id, quantity, price",
    "review": "id, product_id, customer_id, stars, body",
}
_MOMENT = "TIMESTAMPTZ '2024-01-01 00:00+00' + g * INTERVAL '1 minute'"
_VALUES = {
    "category": "'category ' || g",
    "customer": f"'user' || g || '@example.com', 'Customer ' || g, 'city ' || g % 200, g % 10 <> 0, {_MOMENT}",
    "product": "'SKU-' || g, 'Product ' || g, g % {category} + 1, g % 500 + 0.99, 1000 + g % 50",
    "order": f"g * 31 % {{customer}} + 1, CASE g % 7 WHEN 0 THEN 'open' WHEN 1 THEN 'paid' ELSE 'sent' END, g % 900 + 0.5, {_MOMENT}",
    "item": "(g + 1) / 2, g * 37 % {product} + 1, g % 5 + 1, g % 500 + 0.99",
    "review": "g * 41 % {product} + 1, g * 43 % {customer} + 1, g % 5 + 1, 'Review number ' || g",
}


class Wanted(NamedTuple):
    """The values of one run of an operation.  number: no other run has it.  The ids are those of existing rows."""

    number: int
    category: int
    customer: int
    product: int
    order: int
    review: int
    moment: datetime

    @property
    def email(self) -> str:
        """Return the address of the customer."""
        return f"user{self.customer}@example.com"


Operation: TypeAlias = Callable[[Wanted], object]
"""What an application does with an ORM.  It evaluates its queries."""


def sizes_of(scale: float) -> dict[str, int]:
    """Return the rows of each table, parents first."""
    sizes = {"category": CATEGORIES} | {name: max(round(rows * scale), 100) for name, rows in ROWS.items()}
    return sizes | {"item": 2 * sizes["order"]}


def fill(sizes: dict[str, int]) -> Iterator[str]:
    """Yield the statements that insert all rows."""
    for name, count in sizes.items():
        for first in range(1, count + 1, PART_ROWS):
            rows = f"SELECT g, {_VALUES[name].format(**sizes)} FROM generate_series({first}, {min(first + PART_ROWS - 1, count)}) AS s(g)"
            yield f"INSERT INTO shop_{name} ({_COLUMNS[name]}) {rows}"
        yield f"SELECT setval(pg_get_serial_sequence('shop_{name}', 'id'), {count})"


def wanted(number: int, sizes: dict[str, int]) -> Wanted:
    """Return the values of a run."""
    ids = {name: number * _STEP % sizes[name] + 1 for name in ("category", "customer", "product", "order", "review")}
    return Wanted(number=number, moment=BEGINNING + timedelta(minutes=ids["order"]), **ids)
