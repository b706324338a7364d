"""Full-text search through psycopg, Django and dsdb's driver."""

import subprocess
import sys
from pathlib import Path

import psycopg
import pyarrow as pa
import pytest

import dsdb
from dsdb.driver.connection import Connection
from tests.clients.connected_clients import MANY, clients, copies, port  # noqa: F401

pytestmark = pytest.mark.long

POSTS = """
CREATE TABLE posts (
    id int PRIMARY KEY, body text, language regconfig DEFAULT 'english', tags tsvector, wanted tsquery,
    words tsvector GENERATED ALWAYS AS (to_tsvector(language, body)) STORED
);
CREATE INDEX by_words ON posts USING gin (words);
"""
BINARY = {
    "'a':1A,3 'é'::tsvector": bytes.fromhex("00000002 6100 0002 c001 0003 c3a900 0000"),
    "'a':*B & !( 'b' <2> 'c' )::tsquery": bytes.fromhex("00000006 0202 0201 02040002 0100006300 0100006200 0104016100"),
    "simple::regconfig": bytes.fromhex("00000ea4"),
}
"""Values with their types, and their binary forms in PostgreSQL."""


def test_values_take_every_way(clients: tuple[Connection, psycopg.Connection], tmp_path: Path) -> None:  # noqa: F811
    own, other = clients
    for written, data in BINARY.items():
        text, name = written.split("::")
        assert other.execute(f"SELECT %s::{name}", (text,), binary=True).fetchall() == [(data,)]
        oid = other.adapters.types[name].oid
        assert other.pgconn.exec_params(b"SELECT $1", [data], [oid], [1]).get_value(0, 0).decode() == text
        assert other.pgconn.exec_params(b"SELECT $1", [data[:-1]], [oid], [1]).error_field(ord("C"))[:2] in (b"22", b"08")

    own.execute(POSTS)
    rows = [(n, f"Running foxes {n}", "b a:2,1", "a&b") for n in range(MANY)]
    own.cursor().executemany("INSERT INTO posts (id, body, tags, wanted) VALUES (?, ?, ?, ?)", rows)
    own.cursor().adbc_ingest("posts", pa.table({"id": [-1], "body": ["Häuser"], "language": ["GERMAN"], "tags": ["y x"]}), "append")
    with other.cursor().copy("COPY posts (id, body, wanted) FROM STDIN") as copy:
        copy.write_row((-2, "Cats", "!x"))
    with pytest.raises(dsdb.Error, match="syntax error in tsquery"):
        own.cursor().adbc_ingest("posts", pa.table({"id": [-3], "wanted": ["a b"]}), "append")
    own.execute("ANALYZE posts")

    search = "SELECT * FROM posts WHERE words @@ to_tsquery('simple', 'haus | cat | fox <-> 7') ORDER BY id"
    found = [
        (-2, "Cats", "english", None, "!'x'", "'cat':1"),
        (-1, "Häuser", "german", "'x' 'y'", None, "'haus':1"),
        (7, "Running foxes 7", "english", "'a':1,2 'b'", "'a' & 'b'", "'7':3 'fox':2 'run':1"),
    ]
    assert own.execute(search).fetchall() == other.execute(search).fetchall() == found
    assert "by_words" in str(own.execute(f"EXPLAIN {search}").fetchall())
    for copied in copies(own, tmp_path):
        assert copied.execute(search).fetchall() == found
        assert copied.execute("SELECT count(*) FROM posts WHERE tags @@ wanted").fetchall() == [(MANY,)]


MIGRATION = """
CREATE EXTENSION unaccent;
CREATE TEXT SEARCH CONFIGURATION public.french (COPY = french);
ALTER TEXT SEARCH CONFIGURATION public.french ALTER MAPPING FOR word WITH unaccent, french_stem;
CREATE INDEX by_name ON places USING gin (to_tsvector('public.french', name));
ALTER TABLE places ADD words tsvector GENERATED ALWAYS AS (to_tsvector('public.french', name)) STORED;
"""
EXTENSION = "SELECT extnamespace::regnamespace FROM pg_extension WHERE extname = 'unaccent'"


def test_own_configurations(clients: tuple[Connection, psycopg.Connection], tmp_path: Path) -> None:  # noqa: F811
    own, other = clients
    own.execute(f"CREATE TABLE places AS SELECT n, 'Hôtels ' || n AS name FROM generate_series(1, {MANY}) AS n")
    other.execute(MIGRATION)
    own.execute("ANALYZE places")
    search = "SELECT words FROM places WHERE to_tsvector('public.french', name) @@ plainto_tsquery($1, 'hotel 7') ORDER BY n"
    assert "by_name" in str(own.execute(f"EXPLAIN {search}", ("public.french",)).fetchall())
    assert other.execute(search.replace("$1", "%s::regconfig"), ("public.french",)).fetchall() == [("'7':2 'hotel':1",)]
    for copied in copies(own, tmp_path):
        copied.execute("INSERT INTO places VALUES (0, '7 hôtels')")
        assert copied.execute(EXTENSION).fetchall() == own.execute(EXTENSION).fetchall() == [("public",)]
        assert copied.execute(search, ("public.french",)).fetchall() == [("'7':1 'hotel':2",), ("'7':2 'hotel':1",)]


def test_a_mapping_does_not_change_under_a_new_index(clients: tuple[Connection, psycopg.Connection]) -> None:  # noqa: F811
    own, other = clients
    index, change = "CREATE INDEX ON t USING gin (to_tsvector('c', a))", "ALTER TEXT SEARCH CONFIGURATION c DROP MAPPING FOR word"
    for slow, fast in ((index, change), (change, index)):
        own.execute("CREATE TABLE t (a text); CREATE TEXT SEARCH CONFIGURATION c (COPY = english)")
        other.execute(f"BEGIN; {slow}")
        own.execute(fast)
        with pytest.raises(psycopg.errors.SerializationFailure):
            other.execute("COMMIT")
        own.execute("DROP TABLE t; DROP TEXT SEARCH CONFIGURATION c")


DJANGO = """
import sys, django
from django.conf import settings
database = {"ENGINE": "django.db.backends.postgresql", "HOST": "127.0.0.1", "PORT": sys.argv[1], "USER": "root", "NAME": sys.argv[2]}
database["OPTIONS"] = {"server_side_binding": sys.argv[3] == "True"}
settings.configure(DATABASES={"default": database}, INSTALLED_APPS=["django.contrib.postgres"])
django.setup()
from django.contrib.postgres.indexes import GinIndex
from django.contrib.postgres.search import SearchHeadline, SearchQuery, SearchRank, SearchVector, SearchVectorField
from django.db import connection, models

class Post(models.Model):
    title, body, language = models.CharField(max_length=50), models.TextField(null=True), models.CharField(max_length=20)
    words = SearchVectorField(null=True)
    class Meta:
        app_label = "site"
        indexes = [GinIndex(fields=["words"], name="by_words"), GinIndex(SearchVector("title", "body", config="english"), name="by_text")]

with connection.schema_editor() as editor:
    editor.create_model(Post)
posts = Post.objects.order_by("id")
for title, body, language in ("Fat cats", "They ate the rats.", "english"), ("Rats", None, "english"), ("Chevaux", "mangés", "french"):
    posts.create(title=title, body=body, language=language)
posts.update(words=SearchVector("title", weight="A") + SearchVector("body", "id", weight="B"))
titles = lambda found: list(found.values_list("title", flat=True))
assert titles(posts.filter(body__search="rat")) == ["Fat cats"]
assert titles(posts.filter(words=SearchQuery("rat") & ~SearchQuery("cat") | SearchQuery("dog"))) == ["Rats"]
assert titles(posts.filter(words=SearchQuery('"ate the rat" -dog', search_type="websearch"))) == ["Fat cats"]
by_row = posts.annotate(text=SearchVector("title", config=models.F("language")))
assert titles(by_row.filter(text=SearchQuery("cheval", config=models.F("language")))) == ["Chevaux"]
indexed = posts.annotate(text=SearchVector("title", "body", config="english"))
assert titles(indexed.filter(text=SearchQuery("ca:*", search_type="raw", config="english"))) == ["Fat cats"]
rank = SearchRank(models.F("words"), SearchQuery("rat"), weights=[0.1, 0.2, 0.3, 0.9], normalization=2, cover_density=True)
assert [round(post.rank, 3) for post in posts.annotate(rank=rank)] == [0.06, 0.45, 0]
headline = SearchHeadline("body", SearchQuery("rat"), start_sel="<i a='1'>", stop_sel="</i>", highlight_all=True, config="english")
assert posts.annotate(line=headline)[0].line == "They ate the <i a='1'>rats</i>."
"""


def test_django(clients: tuple[Connection, psycopg.Connection]) -> None:  # noqa: F811
    place = clients[1].info
    for on_server in ("False", "True"):
        done = subprocess.run([sys.executable, "-c", DJANGO, str(place.port), place.dbname, on_server], capture_output=True, text=True)
        assert not done.returncode, done.stderr
        clients[0].execute("DROP TABLE site_post")
