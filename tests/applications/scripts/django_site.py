# needs: django psycopg[binary]
"""Django's stock backend: contrib apps, a shop with two migrations, admin, fixtures, inspectdb, manage.py test."""

import os
import pathlib
import subprocess
import sys
import tempfile
import urllib.parse

url = urllib.parse.urlsplit(sys.argv[1])
database = {
    "ENGINE": "django.db.backends.postgresql",
    "NAME": url.path[1:],
    "USER": url.username,
    "PASSWORD": url.password or "",
    "HOST": url.hostname,
    "PORT": url.port,
}
SETTINGS = f"""
SECRET_KEY = "only-for-this-script"
DATABASES = {{"default": {database!r}}}
INSTALLED_APPS = ["django.contrib." + a for a in
    "admin auth contenttypes sessions messages sites flatpages redirects".split()] + ["shop"]
MIDDLEWARE = ["django.contrib.sessions.middleware.SessionMiddleware",
    "django.contrib.auth.middleware.AuthenticationMiddleware", "django.contrib.messages.middleware.MessageMiddleware"]
TEMPLATES = [{{"BACKEND": "django.template.backends.django.DjangoTemplates", "APP_DIRS": True, "OPTIONS": {{
    "context_processors": ["django.template.context_processors.request", "django.contrib.auth.context_processors.auth",
                           "django.contrib.messages.context_processors.messages"]}}}}]
PASSWORD_HASHERS = ["django.contrib.auth.hashers.MD5PasswordHasher"]
ROOT_URLCONF, SITE_ID, STATIC_URL, ALLOWED_HOSTS = "urls", 1, "/s/", ["testserver"]
USE_TZ, TIME_ZONE, DEFAULT_AUTO_FIELD = True, "Europe/Oslo", "django.db.models.BigAutoField"
"""
URLS = """
from django.contrib import admin
from django.urls import path
from shop.models import Item, Maker
admin.site.register(Maker)
admin.site.register(Item, list_display=["name", "maker"], search_fields=["name"], date_hierarchy="made")
urlpatterns = [path("admin/", admin.site.urls)]
"""
MODELS = """
import uuid
from django.db import models
class Maker(models.Model):
    name = models.CharField(max_length=40, unique=True)
class Tag(models.Model):
    word = models.SlugField()
class Item(models.Model):
    name = models.CharField(max_length=40, db_index=True)
    code = models.UUIDField(default=uuid.uuid4, unique=True)
    maker = models.ForeignKey(Maker, models.CASCADE)
    tags = models.ManyToManyField(Tag)
    price = models.DecimalField(max_digits=8, decimal_places=2)
    stock = models.PositiveIntegerField(default=0)
    facts = models.JSONField(default=dict)
    made = models.DateTimeField(auto_now_add=True)
    class Meta:
        unique_together = [("maker", "name")]
"""
MODELS_2 = (
    MODELS.replace("max_length=40, db_index", "max_length=90, db_index")
    .replace("PositiveIntegerField", "BigIntegerField")
    .replace(
        "    class Meta:",
        "    note = models.TextField(default='none')\n    twin = models.ForeignKey('self', models.SET_NULL, null=True)\n    class Meta:",
    )
    .replace(
        'unique_together = [("maker", "name")]', 'constraints = [models.CheckConstraint(condition=models.Q(price__gte=0), name="priced")]'
    )
)
ORM = """
from decimal import Decimal
from django.db import IntegrityError, transaction
from django.db.models import Avg, Count, Exists, F, OuterRef, Sum, Window
from django.db.models.functions import Rank, TruncMonth
from shop.models import *
a, b = Maker.objects.create(name="Aune"), Maker.objects.create(name="Berg")
items = Item.objects.bulk_create(Item(name=f"n{i}", maker=(a, b)[i % 2], price=i, stock=5,
    facts={"size": i % 3, "colours": ["red"] if i < 4 else [], "box": {"w": i}}) for i in range(30))
assert list(Item.objects.order_by("pk").values_list("name", flat=True)) == [f"n{i}" for i in range(30)]
items[0].tags.add(Tag.objects.create(word="new"), Tag.objects.create(word="big"))
q = Item.objects.filter
assert q(facts__size=1).count() == 10 and q(facts__contains={"colours": ["red"]}).count() == 4
assert q(facts__box__w__gte=25).count() == 5 and q(facts__has_key="box").count() == 30
assert q(name__istartswith="N2").count() == 11 and q(tags__word="big").get() == items[0]
assert Item.objects.aggregate(s=Sum("price"), m=Avg("price")) == {"s": 435, "m": Decimal("14.5")}
assert [r["n"] for r in Item.objects.values(m=TruncMonth("made")).annotate(n=Count("*"))] == [30]
assert Item.objects.annotate(r=Window(Rank(), partition_by="maker", order_by="-price")).filter(r=1).count() == 2
assert Maker.objects.filter(Exists(q(maker=OuterRef("pk"), price=29))).get() == b
with transaction.atomic():
    Item.objects.select_for_update().select_related("maker").get(name="n1")
    q(maker__name="Berg").update(stock=F("stock") - 1)
    try:
        with transaction.atomic():
            Maker.objects.create(name="Aune")
        raise SystemExit("a duplicate was accepted")
    except IntegrityError:
        pass
assert Item.objects.aggregate(s=Sum("stock"))["s"] == 135
assert Item.objects.update_or_create(name="n3", defaults={"price": 4})[1] is False
for item in items: item.stock = 7
assert Item.objects.bulk_update(items, ["stock"]) == 30 and len(list(Item.objects.iterator(chunk_size=7))) == 30
"""
ADMIN = """
from django.test import Client
from shop.models import Maker
c = Client()
assert c.login(username="boss", password="pw")
assert c.post("/admin/shop/maker/add/", {"name": "Dahl"}).status_code == 302
for page in ["", "shop/item/?q=n1", "auth/user/", f"shop/maker/{Maker.objects.get(name='Dahl').pk}/history/"]:
    assert c.get("/admin/" + page).status_code == 200, page
"""
TESTS = """
from django.test import TestCase, TransactionTestCase
from shop.models import Maker
class Rolled(TestCase):
    def test_one(self): Maker.objects.create(name="x"); self.assertEqual(Maker.objects.count(), 1)
    def test_two(self): self.test_one()
class Flushed(TransactionTestCase):
    reset_sequences = True
    def test_one(self): self.assertEqual(Maker.objects.create(name="x").pk, 1)
    def test_two(self): self.test_one()
"""
folder = tempfile.TemporaryDirectory()
home = pathlib.Path(folder.name)
(home / "shop").mkdir()
for name, text in {
    "settings.py": SETTINGS,
    "urls.py": URLS,
    "shop/__init__.py": "",
    "shop/models.py": MODELS,
    "shop/tests.py": TESTS,
}.items():
    (home / name).write_text(text)
failed = []


def manage(label, *words, expect=""):
    env = dict(os.environ, DJANGO_SETTINGS_MODULE="settings", DJANGO_SUPERUSER_PASSWORD="pw")
    done = subprocess.run([sys.executable, "-m", "django", *words], cwd=home, env=env, capture_output=True, text=True)
    good = done.returncode == 0 and expect in done.stdout + done.stderr
    print("ok  " if good else "FAIL", label, "" if good else (done.stdout + done.stderr)[-700:], flush=True)
    if not good:
        failed.append(label)
    return good


manage("makemigrations", "makemigrations", "shop")
assert manage("migrate", "migrate")
manage("createsuperuser", "createsuperuser", "--noinput", "--username=boss", "--email=boss@example.org")
manage("ORM", "shell", "-c", ORM)
manage("admin", "shell", "-c", ADMIN)
(home / "shop/models.py").write_text(MODELS_2)
manage("second makemigrations", "makemigrations", "shop")
manage("second migration, over rows", "migrate")
manage("second migration backwards", "migrate", "shop", "0001")
manage("and forwards", "migrate")
manage("inspectdb", "inspectdb", expect="maker = models.ForeignKey('ShopMaker'")
manage("dumpdata", "dumpdata", "shop", "auth.user", "-o", "all.json")
manage("flush", "flush", "--noinput")
manage("loaddata", "loaddata", "all.json", expect="Installed 36 object")
manage(
    "ids after loaddata",
    "shell",
    "-c",
    "from shop.models import *\n"
    "top = Maker.objects.latest('pk').pk\nassert Maker.objects.create(name='Eide').pk > top and Item.objects.count() == 30",
)
manage("test", "test", "--noinput", expect="Ran 4 tests")
assert not failed, failed
