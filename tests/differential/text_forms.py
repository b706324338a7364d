"""`make text-forms`: compares the readers of text with PostgreSQL's, on characters that only Unicode calls blanks, digits or letters.

    '10:20'  ─▶  '{"10:20"}'  ─▶  '{"10:2٠"}'  ─▶  a literal, a cast of a column, a parameter, a field of COPY
    a sample     in a container   changed          each way must give PostgreSQL's value, or fail as it does

A seed gives one case.  Most cases are a value of a type; the others call a function that reads a text.  A parameter's type is declared by
its oid or left to the context, and its value is text or binary.  The query also compares the value with another one of its type.
"""

import argparse
import contextlib
import random
import re
import time
from collections import Counter
from collections.abc import Callable, Iterator
from typing import NamedTuple

import psycopg
from psycopg.pq import DiagnosticField, ExecStatus
from psycopg.pq.abc import PGresult

from dsdb.testing.server import Server
from tests.differential.evaluators import quoted
from tests.differential.postgres import IS_NEWER, run_postgres


class Known(NamedTuple):
    """An intended difference.  what, text: patterns for the fields of a Case; refuser: the one server that refuses it, or "" for any."""

    what: str
    text: str
    refuser: str
    reason: str


SCHEMA = """
CREATE EXTENSION citext; CREATE EXTENSION hstore; CREATE EXTENSION ltree; CREATE EXTENSION intarray;
CREATE TYPE size AS ENUM ('small', 'large', 'a b');
CREATE DOMAIN positive AS int CHECK (VALUE > 0);
CREATE DOMAIN word AS varchar(5) CHECK (VALUE <> 'no');
CREATE DOMAIN not_large AS size CHECK (VALUE <> 'large');
CREATE DOMAIN few AS int[] CHECK (cardinality(VALUE) < 3);
CREATE TYPE floats AS RANGE (subtype = float8);
CREATE TYPE words AS RANGE (subtype = text);
CREATE TYPE item AS (n positive, s size, t text);
CREATE TABLE texts (t text)
"""
SAMPLES = {
    "bool": ("true", "false", "yes", "off", "1"),
    "int2": ("12", "-3"), "int4": ("120", "+7"), "int8": ("9000000000", "-1"), "oid": ("12", "7"),
    "float4": ("1.5", "-2e3", "inf", "NaN"), "float8": ("1.25e-3", "-Infinity", "10"),
    "numeric": ("10.50", "1e2", "-.5"), "numeric(6,2)": ("10.505", "-3"),
    "text": ("a b", "null", "k1", ""), "varchar(4)": ("a b", "null"), "char(4)": ("a b", "null"), "name": ("a b", "null"),
    "citext": ("Kiss", "null"), "bytea": ("\\x01 ff", "a\\001b"), "bit(3)": ("101", "b011"), "varbit": ("1", "x1f"),
    "date": ("2024-02-29", "August 5 2020", "infinity", "20240105"), "time": ("10:20:30.5", "4:05 pm", "allballs"),
    "timetz": ("10:20+02", "04:05 PST"), "timestamp": ("2024-02-29 10:20:30", "epoch", "2020-01-02T03:04:05.678"),
    "timestamptz": ("2024-02-29 10:20:30+01", "2020-06-01 10:00 Asia/Tokyo", "-infinity"),
    "interval": ("1 week 2 days", "10:20:30", "P1Y2M3DT4H5S", "1-2", "3 mins ago"),
    "uuid": ("a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11", "{00000000111122223333444455556666}"),
    "json": ('{"a": [1, 2.5e1, null]}', '"k\\u0041"', "false"), "jsonb": ('{"a": [1, 2.5e1, null]}', '"k\\u0041"', "12"),
    "inet": ("10.1.2.3/8", "::ff:1"), "cidr": ("10.1/16", "2001:db8::/32"),
    "macaddr": ("08:00:2b:01:02:03", "0800.2b01.02ff"), "macaddr8": ("08:00:2b:01:02:03:04:05", "08002b0102ff"),
    "xid": ("120",), "xid8": ("120", "7"), "pg_snapshot": ("10:20:12,15", "3:3:"), "txid_snapshot": ("10:20:12,15",),
    "money": ("$1,234.56", "(7)"), "xml": ("<a k='1'>s</a>", "k 1"), "point": ("(1,2.5)", "1e1,inf"), "box": ("(1,2),(3,4)",),
    "lseg": ("[(1,2),(3,4)]",), "line": ("{1,2,3}",), "path": ("[(1,2),(3,4)]",), "polygon": ("((1,2),(3,4))",), "circle": ("<(1,2),3>",),
    "tid": ("(1,2)", "(10,1)"), "pg_lsn": ("1/2F", "10/0"),
    "tsvector": ("a:1 b:2A,3", "'a b' k"), "tsquery": ("a & !b:*", "a <2> 'k s'"),
    "hstore": ("a=>1, b => null", '"a b"=>"k"'), "ltree": ("a.b1", "k"), "lquery": ("a.*{1,2}.k|s", "!a@"), "ltxtquery": ("a & !k1", "s*"),
    "query_int": ("1 & !21", "(3|4)"),
    "int4range": ("[1,5)", "empty", "(,3]"), "int8range": ("[1,5)", "(2,)"), "numrange": ("[1.5, 2]", "empty"),
    "daterange": ("[2024-01-01,2024-02-01]", "[2020-01-01,infinity)"), "tsrange": ('["2024-01-01 10:00",)', "empty"),
    "tstzrange": ("[2024-01-01 10:00+01,)", "empty"), "int4multirange": ("{[1,3), [5,7)}", "{empty}"),
    "nummultirange": ("{[1.5,3)}", "{}"), "regtype": ("int4", "text"), "regclass": ("pg_type", "pg_class"),
    "size": ("small", "large", "a b"), "positive": ("10", "9", "-1"), "word": ("a b", "no", "longer"), "not_large": ("small", "large"),
    "few": ("{10,2}", "{9}", "{1,2,3}"), "floats": ("[10,20)", "[9.5,)", "empty"), "floats_multirange": ("{[10,20)}", "{[9,)}"),
    "words": ("[a,k)", '["a b",s]', "(,null]"), "item": ("(10,small,a b)", "(9,large,)", "(-1,,null)"),
}  # fmt: skip
"""Texts of each type.  Some break the constraint of their domain."""
UNORDERED = frozenset({"not_large", "json", "lquery", "ltxtquery", "query_int", "hstore", "tsquery", "tsvector", "regtype", "regclass"})
UNORDERED |= {"pg_snapshot", "txid_snapshot", "xid"}
"""Types for which PostgreSQL has no `<`, or an arbitrary one."""
NAMES = frozenset({"regtype", "regclass"})
"""Their texts are SQL, in which dsdb takes Unicode's blanks for blanks and folds all letters.  So they get only other digits."""
CALLS = {
    "to_date({}, 'YYYY-MM-DD')": ("2024-02-29", "2024 2 9"),
    "to_date({}, 'DD Month YYYY')": ("5 August 2020",),
    "to_date('2024 02 29', {})": ("YYYY MM DD",),
    "to_timestamp({}, 'YYYYMMDD HH24:MI:SS TZH')": ("20240229 10:20:30 +02",),
    "to_char(timestamp '2024-02-29 10:20:30', {})": ("YYYY-MM-DD HH24:MI:SS FF3", "FMDDth TMMonth"),
    "to_number({}, 'S999D99')": ("-12.50", " 1"),
    "to_char(-12.5, {})": ("999D99MI", "S0999"),
    "decode({}, 'hex')": ("01 ff",),
    "decode({}, 'base64')": ("YWJj ZA==",),
    "decode('a', {})": ("escape",),
    "format({}, 'a', 3)": ("%1$s %2$3s", "%-4s"),
    "format('%*s', {}::text, 'a')": ("3",),
    "parse_ident({})": ('a1 . "b c"',),
    "{}::int2vector::text": ("1 2",),
    "quote_ident({})": ("k1",),
    "pg_size_bytes({})": ("1.5 kB", "12 bytes"),
    "date_part({}, date '2024-02-29')": ("week", "isodow"),
    "date_trunc({}, timestamp '2024-02-29 10:20')": ("week", "minute"),
    "timestamp '2024-02-29 10:20' AT TIME ZONE {}::text": ("Asia/Tokyo", "UTC+3", "MSK", "EST5EDT"),
    "make_timestamptz(2024, 1, 2, 3, 4, 5, {})": ("+02", "Asia/Tokyo"),
    "jsonb_path_query_array('{{\"k\": [1, 2, 3]}}', {}::jsonpath)": ("strict $.k[1 to last] ? (@ > 1)", "$.k.size()"),
    "jsonb_path_query(to_jsonb({}::text), '$.double()')": ("1.5", "10"),
    "jsonb_path_query(to_jsonb({}::text), '$.datetime()')": ("2024-02-29", "10:20:30"),
    "jsonb '[5, 6]' #> ARRAY[{}]": ("1", "-1"),
    "json '[5, 6]' #> ARRAY[{}]": ("1",),
    "jsonb_set('[5, 6]', ARRAY[{}], '7')": ("1",),
    "hstore_to_json_loose(hstore('a', {}))": ("12", "1.5e3"),
    "ARRAY[{0}]::text || ROW({0}::text)::text || words({0}, NULL)::text": ("a", "null"),
    "websearch_to_tsquery('simple', {})": ('a or "b c" -d',),
    "to_tsquery('simple', {})": ("a & b <2> c",),
    "convert_from('a', {})": ("iso-8859-1", "utf8"),
    "set_config('statement_timeout', {}, true)": ("10 s", "20000"),
    "set_config('extra_float_digits', {}, true)": ("2",),
    "set_config('DateStyle', {}, true)": ("ISO, DMY",),
    "set_config('IntervalStyle', {}, true)": ("postgres",),
    "set_config('TimeZone', {}, true)": ("Asia/Tokyo",),
    "set_config('enable_seqscan', {}, true)": ("yes",),
    "has_table_privilege('texts', {})": ("select, insert",),
}
"""Calls that read a text, with samples of it."""
KNOWN: tuple[Known, ...] = (
    Known("ltxtquery", "[^\0-\x7f]", "dsdb", "PostgreSQL drops the rest from a character beyond ASCII that is no letter"),
    Known("ltxtquery", "[\t\n\r]|[^\0-\x7f]", "PostgreSQL", "after a word, it takes no other blank than the space"),
    Known(r"box\[", "", "PostgreSQL", "commas may separate boxes that are in quotes"),
    Known("xid8?", "", "dsdb", "PostgreSQL 15 ignores what follows the digits"),
    Known("xml", '(^|["(])\n', "", "PostgreSQL's output drops a first line break, so each of its dumps changes the value"),
    Known("snapshot", "[ \t\n\r]", "dsdb", "PostgreSQL takes blanks before some of its numbers"),
    Known("to_tsquery", "[\u200b\ufeff]", "", "characters without a width belong to their word, as in PostgreSQL 18"),
    Known("tid", "", "dsdb", "PostgreSQL ignores what stands outside of the parentheses"),
    Known("interval", '[ \t\n\r]"?P|S"?[ \t\n\r]', "PostgreSQL", "it takes no blank around the form of ISO 8601"),
    Known("int2vector", "[\t\n\r]", "PostgreSQL", "after a number, it takes no other blank than the space"),
    Known("to_number", "[^\0-\x7f]", "", "PostgreSQL spends a digit of the format on each byte of another character"),
)
if IS_NEWER:
    KNOWN += (Known("tsvector|tsquery", r"[^\S\x00-\x7f]", "", "blanks outside ASCII separate lexemes, as in PostgreSQL 15"),)

BLANKS = "\x1c\x1d\x1e\x1f\x85\xa0\u1680\u2003\u2028\u2029\u202f\u205f\u3000\u200b\ufeff \t\n\r"
"""Those of `str.isspace` and `str.splitlines`, two that only look like them, and ASCII's, without the two that PostgreSQL 15 takes only
in some types."""
DIGITS = tuple(["".join([chr(zero + n) for n in range(10)]) for zero in (0x660, 0x966, 0xFF10, 0x1D7CE)] + ["⁰¹²³⁴⁵⁶⁷⁸⁹", "⓪①②③④⑤⑥⑦⑧⑨"])
"""Those of `int`, and those that only `str.isdigit` knows."""
LETTERS = {"k": "\u212a", "s": "ſ", "i": "ıİ", "ss": "ß", "st": "ﬆ", "ff": "ﬀ", "fi": "ﬁ", "a": "ªａÄ", "e": "ｅé", "n": "ｎ"}
"""Letters that a change of case or a normal form turns into ASCII's, and some others."""
_PLACES = re.compile(r"\b|^|$|(?<=\W)(?=\W)")

Answer = str | list[tuple[bytes | None, ...]]
"""An SQLSTATE, or rows."""


class Case(NamedTuple):
    """A text, and how it is read.  what: a type or a call; other: an unchanged text of the type."""

    what: str
    way: str
    text: str
    other: str = ""


# ---- Cases ----


def with_blank(rng: random.Random, text: str) -> str:
    at = rng.choice([found.start() for found in _PLACES.finditer(text)])
    return text[:at] + rng.choice(BLANKS) + text[at + (text[at : at + 1] == " " and rng.random() < 0.5) :]


def with_digit(rng: random.Random, text: str) -> str:
    found = rng.choice(list(re.finditer("[0-9]", text)) or [None])
    return text if found is None else text[: found.start()] + rng.choice(DIGITS)[int(found[0])] + text[found.end() :]


def with_letter(rng: random.Random, text: str) -> str:
    places = [(found, others) for plain, others in LETTERS.items() for found in re.finditer(plain, text, re.IGNORECASE | re.ASCII)]
    found, others = rng.choice(places or [(None, "")])
    return text if found is None else text[: found.start()] + rng.choice(others) + text[found.end() :]


def _in_quotes(text: str) -> str:
    return '"' + re.sub(r'["\\]', r"\\\g<0>", text) + '"'


def _as_item(rng: random.Random, text: str) -> str:
    return _in_quotes(text) if not text or re.search(r'[(){},"\\]', text) or rng.random() < 0.3 else text


def record_of(type_: str) -> str:
    """Return the name of the composite type that has a field of a type."""
    return "with_" + re.sub(r"\W", "_", type_)


def draw_case(seed: int) -> Case:
    """Return the case of a seed."""
    rng = random.Random(seed)
    change = rng.choice((with_blank, with_blank, with_blank, with_digit, with_letter, lambda _, text: text))
    if rng.random() < 0.25:
        call = rng.choice(list(CALLS))
        return Case(call, rng.choice(("literal", "rows", "engine")), change(rng, rng.choice(CALLS[call])))
    type_ = rng.choice(list(SAMPLES))
    texts = [rng.choice(SAMPLES[type_]) for _ in range(2)]
    change = with_digit if type_ in NAMES else change
    is_inner = rng.random() < 0.5
    texts[0] = change(rng, texts[0]) if is_inner else texts[0]
    container = rng.choice(("", "", "array", "record"))
    if container == "array" and type_ != "few":
        form, count = rng.choice(("{%s}", "{%s,NULL}", "{{%s}}", "[0:0]={%s}")), rng.choice((1, 1, 1, 1, 1_500))
        form, items = form if count == 1 else "{%s}", [[_as_item(rng, text) for text in (texts[0], texts[1])], [_as_item(rng, texts[1])]]
        type_, texts = f"{type_}[]", [form % ",".join([items[0][0], *[items[0][1]] * (count - 1)]), form % items[1][0]]
    elif container == "record":
        type_, texts = record_of(type_), [f"({_as_item(rng, text)},a)" for text in texts]
    return Case(type_, rng.choice(list(WAYS)), texts[0] if is_inner else change(rng, texts[0]), texts[1])


# ---- Ways to read a text ----


def answer_of(result: PGresult) -> Answer:
    if result.status == ExecStatus.FATAL_ERROR:
        return (result.error_field(DiagnosticField.SQLSTATE) or b"lost").decode()
    return [tuple([result.get_value(row, at) for at in range(result.nfields)]) for row in range(result.ntuples)]


class Reader:
    """A connection to one of the servers.  binary: gives the binary form of a case's value, or None if it has none."""

    def __init__(self, target: str, binary: Callable[[Case], bytes | None] | None = None) -> None:
        self.connection = psycopg.connect(target, autocommit=True)
        self.is_dsdb, self.binary = binary is not None, binary or self._binary
        self.connection.execute(SCHEMA)
        self._made: set[str] = set()

    def run(self, sql: str) -> Answer:
        return answer_of(self.connection.pgconn.exec_(sql.encode()))

    def read(self, case: Case) -> Answer:
        """Return what the server makes of a case."""
        for type_ in SAMPLES:
            if record_of(type_) == case.what:
                self._make(f"CREATE TYPE {case.what} AS (v {type_}, t text)")
        return WAYS[case.way](self, case)

    def _make(self, statement: str) -> None:
        if statement not in self._made:
            self._made.add(statement)
            self.connection.execute(statement)

    def _binary(self, case: Case) -> bytes | None:
        """A value that its domain refuses is sent too."""
        base = re.sub(r"^(positive|word|not_large|few)\b", lambda found: _BASES[found[0]], case.what)
        result = self.connection.pgconn.exec_params(f"SELECT {quoted(case.text)}::{base}".encode(), [], result_format=1)
        return result.get_value(0, 0) if result.ntuples and (base == case.what or "[]" not in case.what) else None

    def literal(self, case: Case) -> Answer:
        return self.run(f"SELECT {_shown(case, quoted(case.text))}")

    def column(self, case: Case) -> Answer:
        executor = f"SET LOCAL executor = {case.way};" * self.is_dsdb
        return self.run(f"{executor} SELECT {_shown(case, 't')} FROM (VALUES ({quoted(case.text)}), (NULL)) texts (t) WHERE t IS NOT NULL")

    def undeclared(self, case: Case) -> Answer:
        return answer_of(self.connection.pgconn.exec_params(f"SELECT {_shown(case, '$1')}".encode(), [case.text.encode()]))

    def declared(self, case: Case) -> Answer:
        """Declare the type in Parse.  Nothing else in the query names it."""
        [(oid,)] = self.connection.execute(f"SELECT {quoted(case.what)}::regtype::oid").fetchall()
        data = self.binary(case) if case.way == "binary" else None
        is_ordered = not any(case.what in (name, f"{name}[]", record_of(name)) for name in UNORDERED)
        query = f"SELECT $1, pg_typeof($1)::text, {'$1 < $2' if is_ordered else '$2'}".encode()
        values = [case.text.encode() if data is None else data, case.other.encode()]
        return answer_of(self.connection.pgconn.exec_params(query, values, [oid, oid], [int(data is not None), 0]))

    def copied(self, case: Case) -> Answer:
        """Copy the text into a table, and the table out again."""
        table = "of_" + re.sub(r"\W", "_", case.what)
        self._make(f"CREATE TABLE {table} (v {case.what}, t text)")
        if case.way == "csv":
            field = '"' + case.text.replace('"', '""') + '"' if re.search('[",\r\n]', case.text) else case.text
        else:
            field = case.text.translate({9: "\\t", 10: "\\n", 13: "\\r", 92: "\\\\"})
        line = field + ("," if case.way == "csv" else "\t") + "a\n"
        try:
            with self.connection.transaction(force_rollback=True), self.connection.cursor() as cursor:
                with cursor.copy(f"COPY {table} FROM STDIN (FORMAT {case.way})") as copy:
                    copy.write(line)
                with cursor.copy(f"COPY {table} TO STDOUT (FORMAT {case.way})") as copy:
                    return [(b"".join(map(bytes, copy)),)]
        except psycopg.Error as error:
            return error.sqlstate or "lost"


_BASES = {"positive": "int", "word": "text", "not_large": "size", "few": "int[]"}
WAYS: dict[str, Callable[[Reader, Case], Answer]] = {
    "literal": Reader.literal,
    "rows": Reader.column,
    "engine": Reader.column,
    "undeclared": Reader.undeclared,
    "declared": Reader.declared,
    "binary": Reader.declared,
    "text": Reader.copied,
    "csv": Reader.copied,
}


def _shown(case: Case, text: str) -> str:
    return case.what.format(text) if case.what in CALLS else f"{text}::{case.what}, {text}::{case.what}::text"


# ---- Comparing ----


@contextlib.contextmanager
def run_readers() -> Iterator[tuple[Reader, Reader]]:
    """Start PostgreSQL and a node, and yield a reader of each.  Raises NoPostgresError."""
    with run_postgres() as target, Server() as server:
        postgres = Reader(target)
        dsdb = Reader(f"postgresql://{server.user}@{server.host}:{server.port}/{server.create_database().name}", postgres.binary)
        with postgres.connection, dsdb.connection:
            yield postgres, dsdb


def difference(postgres: Reader, dsdb: Reader, seed: int) -> str | None:
    """Describe how the servers differ in the case of a seed; None if they do not.

    Two errors are equal if both are about the text: PostgreSQL chooses among many codes, and checks a domain before it reads on.
    """
    case = draw_case(seed)
    wanted, found = postgres.read(case), dsdb.read(case)
    # PostgreSQL 15 calls a syntax error of hstore an internal one.
    wanted = "42601" if wanted == "XX000" and "hstore" in case.what else wanted
    is_refused = [isinstance(each, str) and each[:2] in ("22", "23", "42") for each in (wanted, found)]
    refusers = ["", *[name for name, is_so in zip(("PostgreSQL", "dsdb"), is_refused) if is_so]]
    is_known = any(re.search(each.what, case.what) and re.search(each.text, case.text) and each.refuser in refusers for each in KNOWN)
    if wanted == found or all(is_refused) or is_known:
        return None
    return f"seed {seed}: {case.what} by {case.way}, {case.text!a:.100}: PostgreSQL {wanted!a:.150}, dsdb {found!a:.150}"


def main() -> None:
    """Compare the cases of new seeds for the given time."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--minutes", type=float, default=1.0)
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 30))
    options = parser.parse_args()
    seed, faults = options.seed, Counter[str]()
    with run_readers() as readers:
        until = time.monotonic() + options.minutes * 60
        while time.monotonic() < until:
            if (text := difference(*readers, seed)) is not None:
                faults[draw_case(seed).what] += 1
                print(text, flush=True)
            seed += 1
    print(f"seeds {options.seed} to {seed - 1}: {faults.total()} differences, in {len(faults)} types and calls")
    raise SystemExit(bool(faults))


if __name__ == "__main__":
    main()
