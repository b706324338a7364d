# needs: django-postgres-extra django psycopg[binary]
"""What django.contrib.postgres and django-postgres-extra add: exclusion, search, aggregates, index kinds, upserts, partitions."""

import datetime
import sys
import traceback
import urllib.parse

import django
from django.conf import settings

url = urllib.parse.urlsplit(sys.argv[1])
database = {
    "ENGINE": "psqlextra.backend",
    "NAME": url.path[1:],
    "USER": url.username,
    "PASSWORD": url.password or "",
    "HOST": url.hostname,
    "PORT": url.port,
}
settings.configure(DATABASES={"default": database}, INSTALLED_APPS=["django.contrib.postgres", "psqlextra"])
django.setup()
from django.contrib.postgres import aggregates, fields, indexes, search
from django.contrib.postgres.constraints import ExclusionConstraint
from django.db import IntegrityError, connection, models
from psqlextra.models import PostgresModel, PostgresPartitionedModel
from psqlextra.partitioning import PostgresPartitioningManager, partition_by_current_time


class Booking(PostgresModel):
    room = models.IntegerField()
    days = fields.IntegerRangeField()
    code = models.TextField(unique=True)
    wish = models.TextField(default="")
    tags = fields.ArrayField(models.TextField(), default=list)

    class Meta:
        app_label = "inn"


class Reading(PostgresPartitionedModel):
    at = models.DateTimeField()

    class Meta:
        app_label = "inn"

    class PartitioningMeta:
        key = ["at"]  # noqa: RUF012 (as its manual has it)


with connection.schema_editor() as editor:
    editor.execute("CREATE EXTENSION btree_gist; CREATE EXTENSION pg_trgm")
    editor.create_model(Booking)
print("ok   migration", flush=True)
bookings = Booking.objects
bookings.bulk_create(
    Booking(room=n % 3, days=(n, n + 3), code=f"c{n}", wish=("quiet rooms", "views of the sea")[n % 2], tags=["a", f"t{n}"])
    for n in range(12)
)
failed = []


def step(work):
    try:
        work()
        print("ok  ", work.__name__, flush=True)
    except Exception:
        print("FAIL", work.__name__, traceback.format_exc()[-900:], flush=True)
        failed.append(work.__name__)


@step
def index_kinds():
    with connection.schema_editor() as editor:
        for index in (
            indexes.BrinIndex(fields=["room"], name="i1", pages_per_range=8),
            indexes.HashIndex(fields=["code"], name="i2"),
            indexes.GinIndex(search.SearchVector("wish", config="english"), name="i3"),
            indexes.SpGistIndex(fields=["days"], name="i4"),
            indexes.GinIndex(indexes.OpClass(models.functions.Upper("wish"), "gin_trgm_ops"), name="i5", fastupdate=False),
        ):
            editor.add_index(Booking, index)
    found = connection.introspection.get_constraints(connection.cursor(), "inn_booking")
    assert [found[f"i{n}"]["type"] for n in range(1, 6)] == ["brin", "hash", "gin", "spgist", "gin"], found


@step
def queries():
    query = search.SearchQuery("view -quiet", search_type="websearch")
    assert [b.h for b in bookings.filter(wish__search=query).annotate(h=search.SearchHeadline("wish", query))] == [
        "<b>views</b> of the sea"
    ] * 6
    assert bookings.filter(wish__trigram_word_similar="quiets", days__overlap=(0, 5), tags__0_1=["a"]).count() == 3
    got = bookings.aggregate(
        a=aggregates.ArrayAgg("room", distinct=True), b=aggregates.BitOr("room"), s=aggregates.RegrSlope("room", "room")
    )
    assert got == {"a": [0, 1, 2], "b": 3, "s": 1}, got


@step
def upserts():
    bookings.bulk_upsert(["code"], [{"code": f"c{n}", "room": n, "days": (1, 2)} for n in (11, 12)])
    assert bookings.count() == 13
    assert bookings.get(code="c11").room == 11


@step
def exclusion():
    with connection.schema_editor() as editor:
        editor.add_constraint(Booking, ExclusionConstraint(name="once", expressions=[("room", "="), ("days", "&&")]))
    try:
        bookings.create(room=0, days=(1, 2), code="twice")
        raise AssertionError()
    except IntegrityError:
        pass


@step
def partitions():
    with connection.schema_editor() as editor:
        editor.create_partitioned_model(Reading)
    PostgresPartitioningManager([partition_by_current_time(Reading, count=3, months=1)]).plan().apply()
    Reading.objects.create(at=datetime.datetime.now(datetime.UTC) + datetime.timedelta(2))
    assert len(connection.introspection.get_partitioned_table(connection.cursor(), "inn_reading").partitions) == 3
    assert Reading.objects.count() == 1


assert not failed, failed
