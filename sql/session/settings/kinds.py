"""The settings of a session: for each its default, the values that it takes, and how it is shown.

A value is stored as `pg_settings.setting` has it: a number in the setting's unit, `on` or `off`, a word in lower case.  SHOW adds the unit.

Invariants:
- A setting that dsdb lacks takes only values that promise no more than dsdb does, or that only tune PostgreSQL.

Not here: a session's values (`values`), and the rights to change `role` (`commands.settings`).
"""

import math
import re
import sys
from collections.abc import Callable, Iterator, Mapping
from functools import partial

import msgspec

from dsdb.sql.catalog.cluster_settings import ISOLATION_MODES
from dsdb.sql.catalog.postgres_versions import POSTGRES_VERSIONS, PostgresVersion
from dsdb.sql.catalog.search_path import parse_search_path
from dsdb.sql.errors import FeatureNotSupportedError, InvalidParameterError
from dsdb.sql.parse.session.transactions import LEVELS
from dsdb.sql.session.settings.constants import HINTS, OF_SERVER, OF_SESSIONS
from dsdb.sql.text.characters import BLANKS, split_at_blanks
from dsdb.sql.text.names import name_parts, quoted_name
from dsdb.sql.types.builtin.boolean import on_or_off
from dsdb.sql.types.encodings import client_encoding
from dsdb.sql.types.search.configurations import built_in_configuration
from dsdb.sql.types.styles.formats import INTERVAL_STYLES, read_date_style
from dsdb.sql.types.times.calendar import SECOND_MICROSECONDS
from dsdb.sql.types.times.time_zone import fixed_zone, named_zone

INTEGER_MAX = 2**31 - 1
ZONE_HOURS_END = 168
"""Time zones are less than this from UTC."""
SEVERITIES = ("debug5", "debug4", "debug3", "debug2", "debug1", "log", "notice", "warning", "error")

_NUMBER = re.compile(r"\s*(0x[0-9a-fA-F]{1,16}|[+-]?(?:\d+(?:\.\d*)?|\.\d+)(?:[eE][+-]?\d+)?)\s*([a-zA-Z]*)\s*", re.ASCII)
_MILLISECONDS = {"d": 86_400_000, "h": 3_600_000, "min": 60_000, "s": 1_000, "ms": 1, "us": 0.001}
_KILOBYTES = {"TB": 1 << 30, "GB": 1 << 20, "MB": 1 << 10, "kB": 1, "B": 1 / 1024}
_UNITS: Mapping[str | None, Mapping[str, float]] = {
    None: {},
    **{unit: {name: size / _MILLISECONDS[unit] for name, size in _MILLISECONDS.items()} for unit in ("ms", "s", "min")},
    **{unit: {name: size / own for name, size in _KILOBYTES.items()} for unit, own in (*_KILOBYTES.items(), ("8kB", 8))},
}
"""For the unit of a setting: the units that a value may have, the largest first, with their sizes."""


class Setting(msgspec.Struct, frozen=True):
    """A setting.

    type: as `pg_settings.vartype`; least, most: of a number; words: of an enum; read: returns the stored spelling of a string, or None if
    it is invalid; allowed: the only stored values that dsdb takes, if not all; is_fixed: nobody may change it.
    """

    default: str
    description: str
    type: str = "string"
    unit: str | None = None
    least: float = 0
    most: float = INTEGER_MAX
    words: tuple[str, ...] = ()
    read: Callable[[str], str | None] = str
    allowed: tuple[str, ...] = ()
    is_fixed: bool = False
    is_newer: bool | None = None
    """True if only PostgreSQL 18 has it, False if only 15 does."""

    def is_listed(self, postgres: PostgresVersion) -> bool:
        """Say whether pg_settings and SHOW ALL have it.  Its name works in all versions."""
        return self.is_newer in (None, postgres.has_newer_catalog)

    def is_ignored(self, name: str, text: str) -> bool:
        """Say whether a value asks for something that dsdb does not do: the setting has no effect, and the value is not its default."""
        return self.description.startswith("Without effect") and self.checked(name, text) != self.default

    def checked(self, name: str, text: str) -> str:
        """Return a value in its stored spelling.  Raises InvalidParameterError; FeatureNotSupportedError if only PostgreSQL takes it."""
        hint = None
        if self.type in ("integer", "real"):
            value, hint = self._number(name, text), self.unit and f"Valid units for this parameter are {', '.join(_UNITS[self.unit])}."
        elif self.type == "bool":
            if (value := on_or_off(text)) is None:
                raise InvalidParameterError(f'parameter "{name}" requires a Boolean value')
        elif self.type == "enum":
            word = "debug2" if text.lower() == "debug" else text.lower()
            word = word if word in self.words else on_or_off(word) or word
            value, hint = word if word in self.words else None, f"Available values: {', '.join(self.words)}."
        else:
            value = self.read(text)
        if value is None:
            raise InvalidParameterError(f'invalid value for parameter "{name}": "{text}"', hint=hint)
        if self.allowed and value not in self.allowed:
            hint = f"Supported values: {', '.join([repr(each) for each in self.allowed])}."
            raise FeatureNotSupportedError(f'parameter "{name}" does not support the value "{text}"', hint=hint)
        return value

    def _number(self, name: str, text: str) -> str | None:
        found = _NUMBER.fullmatch(text)
        size = None if found is None else _UNITS[self.unit].get(found[2]) if found[2] else 1
        if found is None or size is None:
            return None
        number = (int(found[1], 16) if found[1].startswith("0x") else float(found[1])) * size
        if not math.isfinite(number):
            return None
        value = str(round(number)) if self.type == "integer" else f"{number:g}"
        if not self.least <= float(value) <= self.most:
            shown = f"{value} {self.unit}" if self.unit else value
            raise InvalidParameterError(f'{shown} is outside the valid range for parameter "{name}" ({" .. ".join(self.bounds)})')
        return value

    @property
    def bounds(self) -> tuple[str, ...]:
        """The least and the greatest value of a number, as text."""
        return tuple([str(bound) if self.type == "integer" else f"{bound:g}" for bound in (self.least, self.most)])

    def shown(self, value: str) -> str:
        """Return a stored value with the largest unit in which it is a whole number."""
        if self.unit is None or float(value) <= 0:
            return value
        for unit, size in _UNITS[self.unit].items():
            count = float(value) / size
            if count >= 1 and abs(count - round(count)) < 1e-9:
                return f"{round(count)}{unit}"
        return f"{value}{self.unit}"


def _language(text: str) -> str | None:
    """Read the locale of messages, which are English."""
    if not re.fullmatch(r"(C|POSIX|en(_\w+)?|English_.*|)(\..*)?", text, re.ASCII):
        raise FeatureNotSupportedError(f'parameter "lc_messages" does not support the value "{text}"', hint="Messages are English.")
    return text


def _extra_checks(text: str) -> str | None:
    words = [word.strip(BLANKS).lower() for word in text.split(",")] if text.strip(BLANKS) else ["none"]
    is_valid = words in (["all"], ["none"]) or {"shadowed_variables", "strict_multi_assignment", "too_many_rows"}.issuperset(words)
    return ", ".join(words) if is_valid else None


def _search_configuration(text: str) -> str | None:
    """Read the name of a configuration.  That of a user needs its schema, and is looked up by each statement that uses it."""
    if (name := built_in_configuration(parts := name_parts(text))) is not None:
        return f"pg_catalog.{name}"
    return ".".join(map(quoted_name, parts)) if len(parts) == 2 and parts[0] != "pg_catalog" else None


def _search_path(text: str) -> str:
    parse_search_path(text)
    return text


def _self_grant(text: str) -> str | None:
    return text if not text or {word.strip(" ").lower() for word in text.split(",")} <= {"set", "inherit"} else None


_HOURS = re.compile(r"\s*[+-]?(?:\d+\.?\d*|\.\d+)(?:[eE][+-]?\d+)?", re.ASCII)


def _zone_name(text: str) -> str | None:
    """Return the name of the time zone that SET TIME ZONE takes: hours east of Greenwich, or a name."""
    if _HOURS.fullmatch(text) is None:
        found = named_zone(text)
    else:
        if not abs(hours := float(text)) < ZONE_HOURS_END:
            raise InvalidParameterError(f'invalid value for parameter "timezone": "{text}"', detail="UTC timezone offset is out of range.")
        found = fixed_zone(int(hours * 3600) * SECOND_MICROSECONDS)
    return None if found is None else found.name


def _only(value: str, description: str, type_: str = "string", words: tuple[str, ...] = ()) -> Setting:
    return Setting(value, description, type_, words=words, read=str.upper if value.isupper() else str.lower, allowed=(value,))


def _locale(names: str, description: str) -> Setting:
    """Return a setting that is always C.  names: a pattern of the locales that have the same formats, and so stand for C."""
    pattern = rf"(?ai)({names})(\.UTF-?8)?"
    return Setting("C", description, read=lambda text: "C" if re.fullmatch(pattern, text) else text, allowed=("C",))


def _listed(text: str, description: str) -> Iterator[tuple[str, Setting]]:
    """Read settings as `constants` writes them."""
    for word in split_at_blanks(text):
        (name, type_, *unit), (value, _, more) = word.partition("=")[0].split(":"), word.partition("=")[2].partition("/")
        found = Setting(value, description, type_, unit[0] if unit else None, least=-1, words=(value,) * (type_ == "enum"))
        if name[0] in "+-":
            name, found = name[1:], msgspec.structs.replace(found, is_newer=name[0] == "+")
        if type_ in ("integer", "real") and more:
            least, most = map(int if type_ == "integer" else float, more.split(","))
            found = msgspec.structs.replace(found, least=least, most=most)
        yield name, msgspec.structs.replace(found, words=tuple(more.split(","))) if type_ == "enum" and more else found


def _constants(groups: Mapping[str, str], *, is_fixed: bool) -> Iterator[tuple[str, Setting]]:
    for description, text in groups.items():
        for name, found in _listed(text, description):
            yield name, msgspec.structs.replace(found, allowed=(found.default,), is_fixed=is_fixed)


def _fixed_number(value: int, description: str) -> Setting:
    return Setting(str(value), description, "integer", least=value, most=value, is_fixed=True)


_bool = partial(Setting, type="bool")
_timeout = partial(Setting, "0", type="integer", unit="ms")
_memory = partial(Setting, "0", type="integer", unit="kB", most=sys.maxsize >> 10)
_WITHOUT_EFFECT = "Without effect: dsdb has no such parameter."
_tuning = partial(Setting, description=_WITHOUT_EFFECT)
_count = partial(_tuning, type="integer")
_cost = partial(_tuning, type="real", most=sys.float_info.max)
_ALWAYS_ITERATES = "Without effect: a vector index is always searched until enough rows qualify."
_WAYS = """async_append bitmapscan gathermerge hashagg hashjoin incremental_sort indexonlyscan material memoize mergejoin nestloop
    parallel_append parallel_hash partition_pruning seqscan sort tidscan"""

CONSTANTS: Mapping[str, Setting] = {
    **dict([*_constants(OF_SERVER, is_fixed=True), *_constants(OF_SESSIONS, is_fixed=False)]),
    "server_version": Setting("15.0", "The version of PostgreSQL that postgres_version gives.", is_fixed=True),
    "server_version_num": _fixed_number(150_000, "server_version as a number."),
}
"""The settings that sessions do not store, because each change of a setting copies the others."""
SETTINGS: Mapping[str, Setting] = {
    **CONSTANTS,
    **dict(_listed(HINTS, _WITHOUT_EFFECT)),
    "allow_nan": _bool("off", "on: casts to DECIMAL(p,s), and new columns of it, take the slower form that holds NaN from the start."),
    "wide_numerics": _bool("off", "on: arithmetic that may need more than 38 digits takes the slower form from the start."),
    "application_name": Setting("", "Free text: what the client calls itself."),
    "array_nulls": _only("on", "NULL in the text of an array is no value.", "bool"),
    "bytea_output": Setting("hex", "How BYTEA is written as text: hex or escape.", "enum", words=("escape", "hex")),
    "cancel_on_disconnect": _bool("on", "off: a text runs to its end although its client has left, unless it must send rows."),
    "check_function_bodies": _bool("on", "Whether CREATE FUNCTION and CREATE PROCEDURE check the body."),
    "check_immutability": _bool(
        "on", "off: new indexes and generated columns may depend on the time zone, and are computed in UTC. For dumps."
    ),
    "client_encoding": Setting("UTF8", "Encoding of text between client and node.", read=client_encoding),
    "client_min_messages": Setting("notice", "Least severity of messages to the client.", "enum", words=SEVERITIES),
    "createrole_self_grant": Setting("", "As 18, what the creator of a role gets on it: set, inherit.", read=_self_grant, is_newer=True),
    "cron.launch_active_jobs": _bool("on", "Whether scheduled SQL runs. Set it for the database."),
    "cron.timezone": Setting("GMT", "Time zone of the schedules of pg_cron. Set it for the database.", read=_zone_name),
    "datestyle": Setting("ISO, MDY", "How dates are written and read.", read=read_date_style),
    "default_table_access_method": _only("heap", "How tables are stored."),
    "default_tablespace": Setting("", "The tablespace that new tables and indexes are listed in. It has no other effect."),
    "default_text_search_config": Setting(
        "pg_catalog.english", "Language of full-text search where a call names none.", read=_search_configuration
    ),
    "default_transaction_deferrable": _bool("off", "Without effect, because a read-only transaction needs no safe snapshot."),
    "default_transaction_isolation": Setting(
        "serializable", "Level of new transactions; read committed by default if isolation_mode is postgres.", "enum", words=LEVELS
    ),
    "default_transaction_read_only": _bool("off", "Whether new transactions are READ ONLY."),
    "dialect": Setting("postgresql", "duckdb: read the client's queries as DuckDB does.", "enum", words=("postgresql", "duckdb")),
    "batch_routines": _bool("on", "off: functions and triggers run for one row after another, never for a batch of rows."),
    "distribute": Setting(
        "auto",
        "always: DuckDB runs joins, groups and sorts as stages on several nodes, however small. never: without stages.",
        "enum",
        words=("auto", "always", "never"),
    ),
    "enable_indexscan": _bool("on", "off: vector indexes are not used, so searches are exact. Other indexes still are."),
    "escape_string_warning": _bool("on", "Without effect: dsdb does not warn of backslashes."),
    "executor": Setting("auto", "rows or engine: use this executor wherever possible.", "enum", words=("auto", "rows", "engine")),
    "extra_float_digits": Setting(
        "1", "Above 0 floats are written exactly, else with 15 or 6 digits plus this.", "integer", least=-15, most=3
    ),
    "hnsw.ef_search": Setting("40", "Higher values miss fewer of the nearest rows, and take longer.", "integer", least=1, most=1_000),
    "hnsw.iterative_scan": Setting("off", _ALWAYS_ITERATES, "enum", words=("off", "relaxed_order", "strict_order")),
    "hnsw.max_scan_tuples": Setting("20000", _ALWAYS_ITERATES, "integer", least=1),
    "hnsw.scan_mem_multiplier": Setting("1", _ALWAYS_ITERATES, "real", least=1, most=1_000),
    "idle_in_transaction_session_timeout": _timeout("Milliseconds that an open transaction may wait for its next statement; 0: for ever."),
    "idle_session_timeout": _timeout("Milliseconds that a session may wait outside a transaction before it ends; 0: for ever."),
    "in_hot_standby": _bool("off", "Every node takes writes.", is_fixed=True),
    "integer_datetimes": _bool("on", "Times are whole microseconds.", is_fixed=True),
    "intervalstyle": Setting("postgres", "How intervals are written.", "enum", words=INTERVAL_STYLES),
    "is_superuser": _bool("on", "Whether the user may do everything.", is_fixed=True),
    "isolation_mode": Setting(
        "strict", "strict: transactions are serializable at every level. postgres: levels as in PostgreSQL.", "enum", words=ISOLATION_MODES
    ),
    "ivfflat.iterative_scan": Setting("off", _ALWAYS_ITERATES, "enum", words=("off", "relaxed_order")),
    "ivfflat.max_probes": Setting("32768", _ALWAYS_ITERATES, "integer", least=1, most=32_768),
    "ivfflat.probes": Setting("1", "As hnsw.ef_search. From the index's lists on, searches are exact.", "integer", least=1, most=32_768),
    "jit": _bool("off", "Without effect, because queries are not compiled to machine code."),
    "lc_collate": Setting("C", "Order of text.", is_fixed=True, is_newer=False),
    "lc_ctype": Setting("C.UTF-8", "Letters of text.", is_fixed=True, is_newer=False),
    "lc_messages": Setting("C", "Language of messages: always English.", read=_language),
    "lc_monetary": _locale("C|POSIX", "How money and to_char write currencies."),
    "lc_numeric": _locale("C|POSIX|en_US", "How to_char writes numbers."),
    "lc_time": _locale("C|POSIX|en_US", "How to_char writes months and days."),
    "lock_timeout": _timeout("Milliseconds that a statement may wait for a lock; 0: no limit."),
    "log_min_duration_statement": Setting(
        "-1", "The node logs statements that take so many milliseconds; -1: none. For superusers.", "integer", "ms", least=-1
    ),
    "log_statement": Setting(
        "none", "all: the node logs each statement. For superusers.", "enum", words=("none", "ddl", "mod", "all"), allowed=("none", "all")
    ),
    "max_identifier_length": _fixed_number(63, "Length of the names that tools should use."),
    "max_index_keys": _fixed_number(32, "Columns of an index that tools should use."),
    "password_encryption": _only("scram-sha-256", "How passwords of roles are stored.", "enum", ("md5", "scram-sha-256")),
    "pg_trgm.similarity_threshold": Setting("0.3", "Least similarity for the operator %.", "real", most=1),
    "pg_trgm.strict_word_similarity_threshold": Setting("0.5", "Least similarity for the operators <<% and %>>.", "real", most=1),
    "pg_trgm.word_similarity_threshold": Setting("0.6", "Least similarity for the operators <% and %>.", "real", most=1),
    "plpgsql.check_asserts": _bool("on", "Whether ASSERT checks its condition."),
    "plpgsql.extra_errors": Setting("none", "Additional checks of PL/pgSQL that raise errors.", read=_extra_checks),
    "plpgsql.extra_warnings": Setting("none", "Additional checks of PL/pgSQL that send warnings.", read=_extra_checks),
    "plpgsql.print_strict_params": _bool("off", "Whether the errors of INTO STRICT show the query's variables."),
    "plpgsql.variable_conflict": Setting(
        "error", "What a name means that is a variable and a column.", "enum", words=("error", "use_variable", "use_column")
    ),
    "postgres_version": Setting("15", "The version of PostgreSQL that the session sees.", "enum", words=tuple(POSTGRES_VERSIONS)),
    "quote_all_identifiers": _bool("off", "Without effect: definitions quote the names that need it."),
    "role": Setting("none", "The role whose privileges the session has, by SET ROLE; none: those of its user."),
    "row_security": _bool("on", "off: raise an error instead of leaving out rows that a policy hides."),
    "search_path": Setting("public", "Schemas in which names without one are looked for.", read=_search_path),
    "session_replication_role": Setting(
        "origin", "replica: skip foreign keys and ordinary triggers. For superusers.", "enum", words=("origin", "replica", "local")
    ),
    "server_encoding": Setting("UTF8", "Encoding of stored text.", is_fixed=True),
    "session_authorization": Setting("root", "The session's user, by SET SESSION AUTHORIZATION; else who has logged in."),
    "session_memory": _memory("Memory that the session may take at its node, such as 64MB; 0: as much as is left for it."),
    "standard_conforming_strings": _bool("on", "off: a backslash in '…' begins an escape, as in E'…'."),
    "statement_memory": _memory("Memory that a statement may take at its node, such as 64MB; 0: as much as is left for its session."),
    "statement_timeout": _timeout("Milliseconds that a statement may take; 0: no limit."),
    "synchronous_commit": Setting(
        "on",
        "Without effect: COMMIT always waits until most replicas have stored the writes.",
        "enum",
        words=("local", "remote_write", "remote_apply", "on", "off"),
    ),
    "timezone": Setting("UTC", "Time zone of TIMESTAMPTZ as text.", read=_zone_name),
    "transaction_deferrable": _bool("off", "Without effect, because a read-only transaction needs no safe snapshot."),
    "transaction_isolation": Setting("serializable", "The level that the open transaction has asked for.", "enum", words=LEVELS),
    "transaction_read_only": _bool("off", "Whether the open transaction is READ ONLY."),
    "transaction_timeout": _timeout("Milliseconds that a transaction may take before its session ends; 0: no limit."),
    "xmlbinary": Setting("base64", "How XML constructors write a bytea.", "enum", words=("base64", "hex")),
    "xmin_type": Setting("bigint", "The type of the system column xmin. Npgsql needs xid.", "enum", words=("bigint", "xid")),
    "xmloption": Setting("content", "Whether a text that becomes xml must be a document.", "enum", words=("content", "document")),
    "cpu_index_tuple_cost": _cost("0.005"),
    "cpu_operator_cost": _cost("0.0025"),
    "cpu_tuple_cost": _cost("0.01"),
    "cursor_tuple_fraction": _cost("0.1", most=1),
    "deadlock_timeout": _count("1000", unit="ms", least=1),
    "default_statistics_target": _count("100", least=1, most=10_000),
    "effective_cache_size": _count("524288", unit="8kB", least=1),
    "effective_io_concurrency": _count("1", most=1_000),
    "from_collapse_limit": _count("8", least=1),
    "hash_mem_multiplier": _cost("2", least=1, most=1_000),
    "jit_above_cost": _cost("100000", least=-1),
    "join_collapse_limit": _count("8", least=1),
    "maintenance_work_mem": _count("65536", unit="kB", least=1_024),
    "max_parallel_maintenance_workers": _count("2", most=1_024),
    "max_parallel_workers": _count("8", most=1_024),
    "max_parallel_workers_per_gather": _count("2", most=1_024),
    "parallel_setup_cost": _cost("1000"),
    "parallel_tuple_cost": _cost("0.1"),
    "plan_cache_mode": _tuning("auto", type="enum", words=("auto", "force_generic_plan", "force_custom_plan")),
    "random_page_cost": _cost("4"),
    "seq_page_cost": _cost("1"),
    "temp_buffers": _count("1024", unit="8kB", least=100, most=INTEGER_MAX // 2),
    "vacuum_cost_delay": _cost("0", unit="ms", most=100),
    "wal_sender_timeout": Setting(
        "60000", "Time after which a stream from a replication slot ends if its consumer is silent; 0: never.", "integer", unit="ms"
    ),
    "work_mem": _count("4096", unit="kB", least=64),
    **dict.fromkeys(("geqo", "synchronize_seqscans", *[f"enable_{way}" for way in _WAYS.split()]), _tuning("on", type="bool")),
    **dict.fromkeys(("enable_partitionwise_aggregate", "enable_partitionwise_join"), _tuning("off", type="bool")),
}
"""By name in lower case.  Other names with a dot are the users' own, and take any text."""
OWN_SETTING = Setting("", "")
DEFAULT_SETTINGS = {name: kind.default for name, kind in SETTINGS.items() if name not in CONSTANTS} | {"default_transaction_isolation": ""}
"""The level is empty until somebody sets one, because its default depends on isolation_mode."""
SPELLINGS = {name.lower(): name for name in ("DateStyle", "IntervalStyle", "TimeZone")}
"""The names that PostgreSQL writes with capitals."""
