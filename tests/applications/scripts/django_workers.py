# needs: django psycopg[binary]
"""Four threads do what Django's documentation recommends for concurrent requests. Django repeats no transaction."""

import collections
import sys
import threading
import urllib.parse

import django
from django.conf import settings

url = urllib.parse.urlsplit(sys.argv[1])
settings.configure(
    USE_TZ=True,
    DATABASES={
        "default": {
            "ENGINE": "django.db.backends.postgresql",
            "NAME": url.path[1:],
            "USER": url.username,
            "PASSWORD": url.password or "",
            "HOST": url.hostname,
            "PORT": url.port,
        }
    },
)
django.setup()
from django.db import connection, models, transaction


class Shelf(models.Model):
    name = models.CharField(max_length=20, unique=True)
    count = models.IntegerField(default=0)

    class Meta:
        app_label = "w"


class Visit(models.Model):
    shelf = models.ForeignKey(Shelf, models.CASCADE)
    worker = models.IntegerField()

    class Meta:
        app_label = "w"


with connection.schema_editor() as editor:
    editor.create_model(Shelf)
    editor.create_model(Visit)
shared = Shelf.objects.create(name="shared")
WORKERS, ROUNDS = 4, 25


def counter(w, i):
    Shelf.objects.filter(pk=shared.pk).update(count=models.F("count") + 1)


@transaction.atomic
def locked(w, i):
    shelf = Shelf.objects.select_for_update().get(pk=shared.pk)
    shelf.count += 1
    shelf.save()


@transaction.atomic
def read_then_counter(w, i):
    shelf = Shelf.objects.get(name="shared")
    shelf.count = models.F("count") + 1
    shelf.save()


@transaction.atomic
def child_then_counter(w, i):
    Visit.objects.create(shelf=shared, worker=w)
    counter(w, i)


@transaction.atomic
def list_then_insert(w, i):
    list(Visit.objects.order_by("-pk")[:5])
    Visit.objects.create(shelf=shared, worker=w)


def get_or_create(w, i):
    Shelf.objects.get_or_create(name=f"g{i}")


def update_or_create(w, i):
    Shelf.objects.update_or_create(name=f"u{i}", defaults={"count": w})


bad = 0
for pattern in (counter, locked, read_then_counter, child_then_counter, list_then_insert, get_or_create, update_or_create):
    errors = []

    def work(w):
        for i in range(ROUNDS):
            try:
                pattern(w, i)
            except django.db.Error as e:
                errors.append(getattr(e.__cause__, "sqlstate", None) or repr(e))
        connection.close()

    threads = [threading.Thread(target=work, args=(w,)) for w in range(WORKERS)]
    [t.start() for t in threads], [t.join() for t in threads]
    print(f"{pattern.__name__}: {len(errors)} of {WORKERS * ROUNDS} failed", dict(collections.Counter(errors)), flush=True)
    bad += len(errors)
assert bad == 0
assert Shelf.objects.get(pk=shared.pk).count == 4 * WORKERS * ROUNDS
assert Visit.objects.count() == 2 * WORKERS * ROUNDS
assert Shelf.objects.count() == 1 + 2 * ROUNDS
