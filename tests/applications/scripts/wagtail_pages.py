# needs: wagtail psycopg[binary]
"""Wagtail's migrations; pages are published, moved, copied, searched and deleted; the editor's screens."""

import sys
import traceback
import urllib.parse

import django
from django.conf import settings
from django.core.management import call_command

url = urllib.parse.urlsplit(sys.argv[1])
database = {
    "ENGINE": "django.db.backends.postgresql",
    "NAME": url.path[1:],
    "USER": url.username,
    "PASSWORD": url.password or "",
    "HOST": url.hostname,
    "PORT": url.port,
}
settings.configure(
    DATABASES={"default": database},
    SECRET_KEY="only-for-this-script",
    ROOT_URLCONF=__name__,
    STATIC_URL="/s/",
    ALLOWED_HOSTS=["*"],
    INSTALLED_APPS=["wagtail." + a for a in ["contrib.redirects", "users", "documents", "images", "search", "admin"]]
    + ["wagtail", "taggit"]
    + ["django.contrib." + a for a in ["auth", "contenttypes", "sessions", "messages", "staticfiles", "postgres"]],
    MIDDLEWARE=[
        "django.contrib.sessions.middleware.SessionMiddleware",
        "django.contrib.auth.middleware.AuthenticationMiddleware",
        "django.contrib.messages.middleware.MessageMiddleware",
    ],
    TEMPLATES=[
        {
            "BACKEND": "django.template.backends.django.DjangoTemplates",
            "APP_DIRS": True,
            "OPTIONS": {
                "context_processors": ["django.template.context_processors.request", "django.contrib.auth.context_processors.auth"]
            },
        }
    ],
    WAGTAIL_SITE_NAME="Garden",
    WAGTAILADMIN_BASE_URL="http://localhost",
    WAGTAIL_ENABLE_UPDATE_CHECK=False,
    WAGTAIL_GRAVATAR_PROVIDER_URL=None,
    EMAIL_BACKEND="django.core.mail.backends.locmem.EmailBackend",
)
django.setup()
from django.contrib.auth.models import User
from django.test import Client
from django.urls import include, path
from wagtail.models import Page
from wagtail.search.query import Phrase

urlpatterns = [path("admin/", include("wagtail.admin.urls")), path("", include("wagtail.urls"))]
call_command("migrate", verbosity=0)
print("ok   migration", flush=True)
editor = User.objects.create_superuser("editor")


def page(slug):
    return Page.objects.get(slug=slug)


failed = []


def step(work):
    try:
        work()
        print("ok  ", work.__name__, flush=True)
    except Exception:
        print("FAIL", work.__name__, traceback.format_exc()[-900:], flush=True)
        failed.append(work.__name__)


@step
def tree():
    for name in "Fruit", "Archive":
        page("home").add_child(instance=Page(title=name))
    for n in range(6):
        child = page("fruit").add_child(instance=Page(title=f"Growing {('red apples', 'pears')[n % 2]} {n}", slug=f"p{n}", live=False))
        child.save_revision(user=editor, log_action=True).publish(user=editor)
    page("fruit").move(page("archive"), "last-child")
    page("p1").copy(update_attrs={"slug": "twin"})
    assert page("twin").url_path.split("/") == ["", "home", "archive", "fruit", "twin", ""]
    assert page("archive").get_descendants().live().count() == 8


@step
def search():
    call_command("update_index", verbosity=0)
    assert sorted(p.slug for p in Page.objects.live().search("apples")) == ["p0", "p2", "p4"]
    assert len(Page.objects.autocomplete("pea")) == 4
    assert len(Page.objects.search(Phrase("red apples"))) == 3


@step
def screens():
    client = Client()
    client.force_login(editor)
    for address in (
        "",
        f"pages/{page('fruit').id}/",
        "pages/search/?q=pears",
        "reports/site-history/",
        "reports/aging-pages/",
        f"pages/{page('p1').id}/history/",
    ):
        assert "Growing pears" in client.get("/admin/" + address).content.decode(), address


@step
def removal():
    page("archive").delete()
    assert Page.objects.count() == 2
    assert not any(Page.find_problems())


assert not failed, failed
