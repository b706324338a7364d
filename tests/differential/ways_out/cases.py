"""Generates results: many rows with a usual value, and then a few odd ones.

a type ─▶ perhaps in arrays and rows ─▶ a table of it ─▶ a query of the column, or of an expression, whose name may occur twice
"""

import random
import re
from typing import NamedTuple

from tests.differential import text_forms
from tests.differential.edge_values import VALUES
from tests.edges import COLUMNS, literal

SCHEMA = f"CREATE EXTENSION vector; {text_forms.SCHEMA}"
INLINE_ROWS_MAX = 6
"""Longer results come in batches."""
DUMP_FORMATS = ("csv", "jsonl", "parquet", "arrow")
DUMPED_SHARE = 0.15
"""A dump and its load take longer than all other ways together."""

_BROKEN_DOMAINS = ("positive", "word", "not_large", "few", "item")
_TEXTS = {name: texts for name, texts in text_forms.SAMPLES.items() if name not in _BROKEN_DOMAINS}
_TEXTS |= {name: text_forms.SAMPLES[name][:1] for name in _BROKEN_DOMAINS}
_TEXTS |= {"vector(2)": ("[1,2]", "[0.1,-3e38]"), "vector": ("[1]", "[0.1,2,3]"), "halfvec(2)": ("[1,2]", "[0.1,65504]")}
_EDGES = {name: texts for name, texts in VALUES.items() if name != "bit"}
_EDGES |= {each.sql_type: tuple([edge.text for edge in each.edges if len(edge.text) < 1_000]) for each in COLUMNS.values()}
_EDGES |= {"numeric(50,10)": ("1.5", "1e39", "-1e-10"), "numeric(90,2)": ("1.5", "1e85"), "numeric(3,-2)": ("100", "-99900")}
_EDGES |= {"size": _TEXTS["size"], "varchar": ("a", "\r", "\\.", "\\N", "=1+1", "_x0041_", "\ufeffa", "[1]", "{}", "NaN", "a|b<br>")}
_NUMBERS = {
    "numeric": ("5", "-7", "0", "0.12", "1.500", "1e-8"),
    "decimal": ("5", "0.12", "1e-30", "1e30", "1e45", "1e-50", "1e80", "NaN", "Infinity"),
}
_OF_NUMBERS = ("v * 2", "v / 3", "-v", "v + id", "sum(v) OVER (ORDER BY id)", "avg(v) OVER (ORDER BY id)", "ARRAY[v * 2]", "round(v, id)")
_OF_ALL = ("CASE WHEN id > 1 THEN v END", "lag(v) OVER (ORDER BY id)", "ROW(v, id)", "(SELECT r FROM (SELECT v, id AS v) r)")


class Case(NamedTuple):
    """A table `t (id, v)` in the schema `own`, and a query of it.  is_table: the query returns just the table."""

    setup: list[str]
    query: str
    is_table: bool
    dump_format: str | None = None


def draw_case(seed: int) -> Case:
    """Return the case of a seed."""
    rng = random.Random(seed)
    family = rng.choice((_TEXTS, _TEXTS, _EDGES, _EDGES, _EDGES, _NUMBERS))
    type_ = rng.choice(list(family))
    texts: list[str | None] = [*family[type_], None]
    setup = [f"SET executor = {rng.choice(('rows', 'engine'))}"]
    containers = "" if family is _NUMBERS else rng.choice(("", "", "", "a", "a", "a", "r", "r", "ra", "ar", "rr"))
    for depth, container in enumerate(containers):
        if container == "r":
            setup.append(f"CREATE TYPE own.row_{depth} AS (v {type_}, n int8)")
            type_, texts = f"own.row_{depth}", [f"({_item(text, '')},{rng.choice(('1', '1', '', 2**53 + 1))})" for text in texts] + [None]
        elif type_ != "few":
            type_, texts = f"{type_}[]", _arrays(rng, texts, ";" if type_ == "box" else ",")
    values = [rng.choice(texts)] * rng.choice((0, 1, 12, 12, 12)) + rng.choices(texts, k=rng.choice((1, 2, 4)))
    setup += table_of(type_, values)
    value = rng.choice(("v", *_OF_NUMBERS)) if family is _NUMBERS else rng.choice(_OF_ALL) if rng.random() < 0.15 else "v"
    outputs = rng.choice((*["id, {}"] * 6, "{}", "id AS v, {}, -id AS v_1")).format(f"{value} AS v")
    dump_format = rng.choice(DUMP_FORMATS) if rng.random() < DUMPED_SHARE else None
    return Case(setup, f"SELECT {outputs} FROM own.t ORDER BY id", outputs == "id, v AS v", dump_format)


def table_of(type_: str, texts: list[str | None]) -> list[str]:
    """Return the statements that make the table of a case."""
    rows = [f"({number}, {'NULL' if text is None else literal(text)})" for number, text in enumerate(texts, 1)]
    return [f"CREATE TABLE own.t (id int PRIMARY KEY, v {type_})", f"INSERT INTO own.t VALUES {', '.join(rows)}"]


def _item(text: str | None, null: str) -> str:
    return null if text is None else '"' + re.sub(r'["\\]', r"\\\g<0>", text) + '"'


def _arrays(rng: random.Random, texts: list[str | None], delimiter: str) -> list[str | None]:
    flat, square = ("{%}", "{%,%}", "{%,NULL}"), ("{{%},{%}}", "{{%,NULL}}")
    forms = rng.choice((flat, flat, flat, square, (*flat, *square, "[0:0]={%}")))
    return [None, "{}", *[re.sub("%", lambda _: _item(rng.choice(texts), "NULL"), form.replace(",", delimiter)) for form in forms * 3]]
