"""The shop in Django: its models, and what its views do.  Importing this module sets up Django."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from datetime import timedelta
from decimal import Decimal
from typing import Any

import django
from django.conf import settings
from django.db import connection, models, transaction
from django.db.models import Avg, Count, Exists, F, Max, OuterRef, Q, Subquery, Sum
from psycopg.conninfo import conninfo_to_dict

from bench.everyday.shop import Operation, Wanted

settings.configure(
    DATABASES={"default": {"ENGINE": "django.db.backends.postgresql"}},
    INSTALLED_APPS=["bench.everyday.shop"],
    DEFAULT_AUTO_FIELD="django.db.models.BigAutoField",
    USE_TZ=True,
    TIME_ZONE="UTC",
)
django.setup()


class Shop(models.Model):
    """Gives the tables the prefix `shop_`."""

    class Meta:
        abstract = True
        app_label = "shop"


class Category(Shop):
    name = models.CharField(max_length=50)


class Customer(Shop):
    email = models.EmailField(unique=True)
    name = models.CharField(max_length=100)
    city = models.CharField(max_length=50)
    is_active = models.BooleanField(default=True)
    joined = models.DateTimeField()


class Product(Shop):
    sku = models.CharField(max_length=30, unique=True)
    name = models.CharField(max_length=100)
    category = models.ForeignKey(Category, models.PROTECT)
    price = models.DecimalField(max_digits=10, decimal_places=2)
    stock = models.IntegerField()


class Order(Shop):
    customer = models.ForeignKey(Customer, models.PROTECT, related_name="orders")
    status = models.CharField(max_length=10)
    total = models.DecimalField(max_digits=10, decimal_places=2)
    placed = models.DateTimeField(db_index=True)


class Item(Shop):
    order = models.ForeignKey(Order, models.CASCADE, related_name="items")
    product = models.ForeignKey(Product, models.PROTECT)
    quantity = models.IntegerField()
    price = models.DecimalField(max_digits=10, decimal_places=2)


class Review(Shop):
    product = models.ForeignKey(Product, models.CASCADE)
    customer = models.ForeignKey(Customer, models.SET_NULL, null=True)
    stars = models.SmallIntegerField()
    body = models.TextField()


@contextmanager
def connected(url: str) -> Iterator[None]:
    """Let the models use a database."""
    parts = conninfo_to_dict(url)
    connection.settings_dict |= {"HOST": parts["host"], "PORT": parts["port"], "USER": parts["user"], "NAME": parts["dbname"]}
    try:
        yield
    finally:
        connection.close()


def schema() -> list[str]:
    """Return the statements of a migration that creates the tables."""
    with connection.schema_editor(collect_sql=True) as editor:
        for model in (Category, Customer, Product, Order, Item, Review):
            editor.create_model(model)
    return list(editor.collected_sql)


@contextmanager
def recording(url: str, record: Callable[[str, Any, bool], None]) -> Iterator[dict[str, Operation]]:
    """Give the operations.  record: gets each statement, its parameters, and whether it is in a transaction."""

    def wrapper(execute: Callable[..., Any], sql: str, parameters: Any, many: bool, context: Any) -> Any:
        record(sql, parameters, connection.in_atomic_block)
        return execute(sql, parameters, many, context)

    with connected(url), connection.execute_wrapper(wrapper):
        yield OPERATIONS


def _orders(wanted: Wanted) -> Any:
    return Order.objects.filter(customer=wanted.customer)


def _customers(wanted: Wanted) -> Any:
    return Customer.objects.filter(pk__gte=wanted.customer).order_by("pk")


def _latest_order(wanted: Wanted) -> object:
    latest = Order.objects.filter(customer=OuterRef("pk")).order_by("-placed").values("total")[:1]
    return list(_customers(wanted).annotate(latest=Subquery(latest))[:10])


def _review(wanted: Wanted) -> Review:
    return Review(product_id=wanted.product, customer_id=wanted.customer, stars=wanted.number % 5 + 1, body=f"Note {wanted.number}")


def _save(wanted: Wanted) -> None:
    Customer(pk=wanted.customer, email=wanted.email, name=f"Name {wanted.number}", city="city 7", joined=wanted.moment).save()


def _get_or_create(email: str, wanted: Wanted) -> object:
    return Customer.objects.get_or_create(email=email, defaults={"name": "New", "city": "city 1", "joined": wanted.moment})


@transaction.atomic
def _select_for_update(wanted: Wanted) -> None:
    product = Product.objects.select_for_update().get(pk=wanted.product)
    product.stock -= 1
    product.save(update_fields=["stock"])


OPERATIONS: dict[str, Operation] = {
    "get by key": lambda w: Order.objects.get(pk=w.order),
    "get by unique column": lambda w: Customer.objects.get(email=w.email),
    "in_bulk": lambda w: Product.objects.in_bulk(range(w.product, w.product + 20)),
    "children": lambda w: list(Item.objects.filter(order=w.order)),
    "children, ordered, limit": lambda w: list(_orders(w).order_by("-placed")[:5]),
    "children, Q and exclude": lambda w: list(_orders(w).filter(Q(status="open") | Q(total__gt=w.number % 900)).exclude(status="paid")),
    "range of dates": lambda w: list(Order.objects.filter(placed__range=(w.moment, w.moment + timedelta(minutes=20))).order_by("placed")),
    "select_related, one row": lambda w: Order.objects.select_related("customer").get(pk=w.order),
    "select_related, three tables": lambda w: list(Item.objects.select_related("order", "product").filter(order__customer=w.customer)),
    "select_related, nullable": lambda w: list(Review.objects.select_related("customer").filter(product=w.product).order_by("-pk")[:10]),
    "filter across a join": lambda w: list(Order.objects.filter(customer__email=w.email)),
    "prefetch_related": lambda w: list(_orders(w).prefetch_related("items")),
    "exists": lambda w: _orders(w).filter(status="open").exists(),
    "count": lambda w: _orders(w).count(),
    "aggregate": lambda w: _orders(w).aggregate(Sum("total"), Avg("total"), Max("placed")),
    "values and annotate": lambda w: list(_orders(w).values("status").annotate(Count("pk"), Sum("total")).order_by("status")),
    "annotate over a join": lambda w: list(_orders(w).annotate(pieces=Sum("items__quantity")).order_by("-placed")),
    "distinct": lambda w: list(Item.objects.filter(order__customer=w.customer).values_list("product").distinct()),
    "in a sub-query": lambda w: list(Product.objects.filter(pk__in=Item.objects.filter(order=w.order).values("product"))),
    "Exists": lambda w: list(_orders(w).filter(Exists(Item.objects.filter(order=OuterRef("pk"), quantity__gt=2)))),
    "Subquery": _latest_order,
    "page by offset": lambda w: list(Order.objects.select_related("customer").order_by("-placed")[w.number % 100 : w.number % 100 + 20]),
    "page by key": lambda w: list(_customers(w).filter(is_active=True)[:20]),
    "page of a category": lambda w: list(Product.objects.filter(category=w.category, stock__gt=w.number % 99).order_by("price", "pk")[:20]),
    "first": lambda w: _orders(w).first(),
    "last": lambda w: Order.objects.filter(placed__lte=w.moment).order_by("placed").last(),
    "create": lambda w: _review(w).save(),
    "bulk_create": lambda w: Review.objects.bulk_create([_review(w) for _ in range(10)]),
    "save": _save,
    "update with F": lambda w: Product.objects.filter(pk=w.product).update(stock=F("stock") + 1, price=Decimal(w.number % 500) + 1),
    "update children": lambda w: Item.objects.filter(order=w.order).update(quantity=w.number % 5 + 1),
    "delete": lambda w: Review.objects.filter(pk=w.review).delete(),
    "get_or_create, new": lambda w: _get_or_create(f"new{w.number}@example.com", w),
    "select_for_update": _select_for_update,
}
