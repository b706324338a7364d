"""What the grammar knows about the skewed tables (`bench.everyday.skewed`): their columns, values, orders and links."""

from collections.abc import Callable
from datetime import timedelta
from typing import NamedTuple

from bench.everyday.skewed import KINDS, Skewed


class Domain(NamedTuple):
    """The values of some columns, numbered from 1.  Columns of one domain can be joined.

    literal: of the value with a number.  is_sorted: neighbouring numbers have neighbouring values.
    """

    name: str
    type: str
    count: int
    literal: Callable[[int], str]
    is_sorted: bool = True


class Column(NamedTuple):
    """A column, or an indexed expression of one.  weight: how often conditions use it.  call: the expression around its name."""

    name: str
    domain: Domain
    weight: float = 1
    is_nullable: bool = False
    call: str = "{}"


class Relation(NamedTuple):
    """A table, a view or a query.

    table: from which most of its columns come.  key: columns whose equality makes rows equal, so that ordering by them leaves no choice.
    orders: those of its indexes, as in ORDER BY.
    """

    sql: str
    table: str
    columns: tuple[Column, ...]
    key: tuple[str, ...]
    orders: tuple[tuple[str, ...], ...] = ()

    @property
    def plain(self) -> dict[str, Column]:
        """Return its columns without the expressions, by name."""
        return {column.name: column for column in self.columns if column.call == "{}"}


class Source(NamedTuple):
    """An item of FROM.  place: names it in choices, because its alias changes when other items go."""

    place: str
    alias: str
    relation: Relation

    def text(self, column: Column) -> str:
        """Return a reference to a column."""
        return column.call.format(f"{self.alias}.{column.name}")


COUNT = Domain("count", "int", 12, str)
OWNERS = {"tenant": "tenants", "user": "users", "event": "events"}
"""The table whose `id` has a domain."""


def _listed(name: str, type_: str, *literals: str) -> Domain:
    return Domain(name, type_, len(literals), lambda n: literals[n - 1], is_sorted=False)


class Schema:
    """The tables and views."""

    def __init__(self, data: Skewed) -> None:
        self._data = data
        self._tenant, self._user = Domain("tenant", "int", data.tenants, str), Domain("user", "int", data.users, str)
        self._event = Domain("event", "int", data.events, str)
        self._truth = _listed("truth", "bool", "false", "true")
        tenants, users, events = self._tenants(), self._users(), self._events()
        self.tables = {each.sql: each for each in (tenants, users, events, self._old_events(events), self._items())}
        number = Column("n", COUNT)
        self.views = (
            events._replace(sql="open_events"),
            events._replace(sql="all_events"),
            events._replace(sql="assigned_events", columns=(*events.columns, users.plain["email"])),
            events._replace(sql="ranked_events", columns=(*events.columns, number)),
            Relation("user_totals", "events", (events.plain["user_id"], number), ("user_id",), (("user_id",),)),
            users._replace(sql="tenant_users", columns=(*users.columns, tenants.plain["name"], tenants.plain["plan"])),
        )

    def _tenants(self) -> Relation:
        name = Domain("name", "text", self._data.tenants, "'Tenant {}'".format, is_sorted=False)
        columns = (Column("id", self._tenant, 3), Column("name", name, 3), Column("plan", _listed("plan", "text", "'free'", "'paid'")))
        return Relation("tenants", "tenants", columns, ("id",), (("id",), ("name",)))

    def _users(self) -> Relation:
        data = self._data
        email = Domain("email", "text", data.users, lambda n: f"'{data.email(n)}'", is_sorted=False)
        joined = Domain("joined", "timestamptz", data.users, lambda n: f"timestamptz '{data.end + timedelta(hours=n - data.users)}+00'")
        columns = (
            Column("id", self._user, 3),
            Column("tenant_id", self._tenant, 3),
            Column("email", email, 3),
            Column("email", email._replace(name="lower", literal=lambda n: email.literal(n).lower()), 2, call="lower({})"),
            Column("is_active", self._truth, 0.5),
            Column("manager_id", self._user._replace(count=data.users // 10), 2, is_nullable=True),
            Column("joined", joined, 2),
            Column("score", Domain("score", "float", data.users, str), is_nullable=True),
        )
        orders = (("id",), ("email",), ("joined DESC",), ("score DESC NULLS LAST", "id"), ("tenant_id", "id"), ("manager_id",))
        return Relation("users", "users", columns, ("id",), orders)

    def _events(self) -> Relation:
        data = self._data
        due = Domain("due", "date", data.tenants * 3, lambda n: f"date '{data.end.date() + timedelta(days=n - 1)}'")
        columns = (
            Column("id", self._event, 2),
            Column("tenant_id", self._tenant, 3),
            Column("user_id", self._user, 4),
            Column("status", _listed("status", "text", "'done'", "'open'", "'failed'", "'failed'", "'lost'"), 2),
            Column("kind", Domain("kind", "int", KINDS, lambda n: str(n - 1)), 0.5),
            Column("at", Domain("at", "timestamp", data.events, lambda n: f"timestamp '{data.at(n)}'"), 3),
            Column("due", due, 0.7, is_nullable=True),
            Column("ref", Domain("ref", "text", data.events, lambda n: f"'{data.ref(n)}'", is_sorted=False), 3),
            Column("todo", self._truth, 1.5),
            Column("amount", Domain("amount", "numeric", data.events, lambda n: f"{(n - 1) / 4:.2f}")),
            Column("assignee_id", self._user._replace(count=data.users // 10), 1.5, is_nullable=True),
            Column("data", Domain("order", "text", data.events // 3, "'o{}'".format, is_sorted=False), call="({} ->> 'order')"),
        )
        orders = (("id",), ("at", "id"), ("at",), ("tenant_id", "at DESC"), ("user_id", "status"), ("ref",), ("kind", "amount"))
        return Relation("events", "events", columns, ("id",), orders)

    def _old_events(self, events: Relation) -> Relation:
        """Return the archive.  It has fewer indexes, and its values precede those of `events`."""
        count = self._data.sizes["old_events"]

        def earlier(column: Column) -> Column:
            if column.name not in ("id", "at", "ref"):
                return column._replace(weight=4 if column.name == "user_id" else 0.2)
            literal = column.domain.literal
            return column._replace(domain=column.domain._replace(count=count, literal=lambda n: literal(n - count - 1)))

        return Relation("old_events", "old_events", tuple(map(earlier, events.columns)), ("id",), (("id",), ("at", "id"), ("user_id",)))

    def _items(self) -> Relation:
        columns = (
            Column("event_id", self._event._replace(count=self._data.events // 4, literal=lambda n: str(4 * n)), 3),
            Column("line", Domain("line", "int", 2, str), 0.3),
            Column("sku", Domain("sku", "text", self._data.skus, "'SKU-{}'".format, is_sorted=False), 3),
            Column("quantity", Domain("quantity", "int", 5, str), 0.5),
            Column("price", Domain("price", "numeric", 500, lambda n: f"{n - 1}.99"), 0.3),
        )
        return Relation("items", "items", columns, ("event_id", "line"), (("event_id", "line"), ("sku",)))

    def links(self, relation: Relation) -> list[tuple[str, str, str]]:
        """Return the joins along references: a column of the relation, another table, and its column."""
        return [
            (ours.name, table.sql, theirs.name)
            for ours in relation.plain.values()
            for table in self.tables.values()
            for theirs in table.plain.values()
            if ours.domain.name == theirs.domain.name
            and OWNERS.get(ours.domain.name) in (ours.name == "id" and relation.table, theirs.name == "id" and table.sql)
            and ours.name != theirs.name
            and theirs.weight >= 1
        ]
