"""Translates a whole statement: a query or a change of rows, and the words around it, such as CREATE TABLE … AS."""

import re
from collections.abc import Mapping, Sequence

from dsdb.sql.bind.duckdb_dialect.calls import is_translated
from dsdb.sql.bind.duckdb_dialect.definitions import adapted, schema_of_new_table
from dsdb.sql.bind.duckdb_dialect.expressions import translate_value
from dsdb.sql.bind.duckdb_dialect.macros import assignment, function_name, parse_macro
from dsdb.sql.bind.duckdb_dialect.nested import check_result
from dsdb.sql.bind.duckdb_dialect.outputs import outputs_of
from dsdb.sql.bind.duckdb_dialect.queries import converted, translate_query, where_clause, with_clause
from dsdb.sql.bind.duckdb_dialect.scope import Answer, Column, Question, Scope, Source, Translation, Wanted, matching, only, renamed, select
from dsdb.sql.bind.duckdb_dialect.sources import relation, source_of, table_name
from dsdb.sql.bind.duckdb_dialect.values import cast
from dsdb.sql.errors import ProgramLimitError, SqlSyntaxError, StatementTooComplexError
from dsdb.sql.parse.duckdb_parser import parse_duckdb, refusal
from dsdb.sql.text.dialects import AS_OF, COMMANDS, REPLACED_TABLE, constant_insert_head, head_of, with_numbered_parameters
from dsdb.sql.text.names import quoted_name, quoted_text
from dsdb.sql.text.scanner import masked, substituted, unquoted, written
from dsdb.sqlglot_copy import exp

TEXT_CHARS_MAX = 256 << 10

_EXPLAINED = re.compile(r"\s*explain\s*\(\s*translation\s*\)", re.IGNORECASE)
_TABLES = """SELECT relname::text AS name FROM pg_catalog.pg_class WHERE relkind IN ('r', 'p', 'v', 'm') AND pg_table_is_visible(oid)
    AND relnamespace <> 'pg_catalog'::regnamespace ORDER BY 1"""
_TABLE_INFO = """SELECT (row_number() OVER () - 1)::int AS cid, column_name AS name, column_type AS type, "null" = 'NO' AS "notnull",
    "default" AS dflt_value, coalesce("key" = 'PRI', false) AS pk FROM (DESCRIBE {}) ORDER BY cid"""


class Translator:
    """Translates one statement.  parameters: their types in the dialect."""

    def __init__(self, text: str, parameters: Sequence[str]) -> None:
        self._text, self._parameters = text, parameters
        self._tree: exp.Expr | None = None

    def translate(self, answers: Mapping[Question, Answer]) -> list[str]:
        """Return the statements that do its work in one transaction.  Raises SqlErrors, QuestionError."""
        try:
            return self._steps(Translation(self._parameters, answers, translate_query, translate_value, is_stored=False))
        except RecursionError:
            raise StatementTooComplexError("the statement is nested too deeply") from None

    def _steps(self, translation: Translation) -> list[str]:
        text, count = with_numbered_parameters(self._text)
        words, later = masked(text), list[str]()
        if length := len(constant_insert_head(words)):
            return [adapted(text[:length], translation)[0] + text[length:]]
        if len(text) > TEXT_CHARS_MAX:
            raise ProgramLimitError(f"a statement in the duckdb dialect has at most {TEXT_CHARS_MAX} characters")
        for name, pattern in COMMANDS.items():
            if command := pattern.match(words):
                return [_command(name, {part: written(text, command, part) for part in command.groupdict()}, Scope(translation))]
        if head := head_of(text):
            text = self._with_query(text, head, count, translation)
        else:
            text, *later = adapted(text, translation)
        if explained := _EXPLAINED.match(text):
            return [f"SELECT {quoted_text(text[explained.end() :].strip())} AS translation"]
        return (_replacing(text, found, translation) if (found := REPLACED_TABLE.match(masked(text))) else [text]) + later

    def _with_query(self, text: str, head: re.Match[str], parameters: int, translation: Translation) -> str:
        is_prepare, kind, body = text.lower().startswith("prepare"), (head["kind"] or "").lower(), text[head.end() :]
        translation.is_stored = is_prepare or kind == "view"
        if is_prepare:
            nulls = re.sub(r"(^|,)(?!\s*\d)", r"\1 NULL::", written(text, head, "types"))
            declared = translation.ask(f"SELECT {nulls}") if head["types"] else ()
            translation.parameters = [type_ for _, type_ in declared] + ["UNKNOWN"] * parameters
        times = {f" {written(body, found)}" for found in AS_OF.finditer(masked(body))}
        if len(times) > 1:
            raise refusal("AS OF SYSTEM TIME with different times")
        translation.as_of = "".join(times)
        self._tree = self._tree or parse_duckdb(substituted(AS_OF, body, lambda _: " "))
        return f"{text[: head.end()]} {_statement(self._tree, Scope(translation), is_relation=bool(kind))}{translation.as_of}".strip()


def _command(command: str, parts: Mapping[str, str], scope: Scope) -> str:
    """Translate one of COMMANDS.  parts: the groups of its pattern."""
    name = parts.get("name", "").lower()
    function = quoted_name(function_name(name))
    match command:
        case "show tables":
            return _TABLES
        case "table info":
            return scope.query(parse_duckdb(_TABLE_INFO.format(name))).sql
        case "create macro":
            if parts["temporary"] or is_translated(name):
                raise refusal("a temporary macro, or one with the name of a built-in function,")
            parse_macro(parts["rest"])
            body = quoted_text(f"SELECT {quoted_text(parts['rest'])}")
            return f"CREATE {parts['replace']}FUNCTION {function}() RETURNS text LANGUAGE sql STABLE AS {body}"
        case "drop macro":
            return f"DROP FUNCTION {parts['if']}{function}()"
    return assignment(name, scope.value(parse_duckdb(f"SELECT ({parts.get('rest', 'NULL')}\n)").expressions[0]), scope)


def _replacing(text: str, found: re.Match[str], translation: Translation) -> list[str]:
    """Translate CREATE OR REPLACE TABLE.  It must not drop a table that is merely further down the search path."""
    schema, name, rest = written(text, found, "schema"), written(text, found, "name"), text[found.end() :]
    schema = schema or schema_of_new_table(translation, is_temporary=bool(found["temporary"]))
    create, drop = f"CREATE {found['temporary'] or ''}TABLE {schema}", f"DROP TABLE IF EXISTS {schema}{name}"
    if head_of(text) is None:
        return [drop, f"{create}{name}{rest}"]
    # The query may read the old table.
    new = quoted_name(f"new#{unquoted(name)}")
    return [f"{create}{new}{rest}", drop, f"ALTER TABLE {schema}{new} RENAME TO {name}"]


def _statement(node: exp.Expr, scope: Scope, *, is_relation: bool) -> str:
    if isinstance(node, exp.Insert | exp.Update | exp.Delete):
        return with_clause(node, scope) + _write(node, scope)
    query = scope.query(node)
    for type_ in query.types:
        check_result(type_, is_stored=is_relation)
    if is_relation and renamed(query.names) != list(query.names):
        source = scope.source(query)
        query = select(source.columns, f"FROM {source.sql}")
    return query.sql


def _write(node: exp.Expr, outer: Scope) -> str:
    table = node.this.this if isinstance(node.this, exp.Schema) else node.this
    if not isinstance(table, exp.Table) or table.alias_column_names:
        raise refusal("this target of a write")
    stored = relation(table_name(table), outer)
    target = outer.aliased(stored, table.alias or table.name, ())
    others = [source_of(each, outer) for each in ([node.args["from_"].this] if node.args.get("from_") else node.args.get("using") or ())]
    scope, tables = outer.inner([column for each in (target, *others) for column in each.columns]), ", ".join([each.sql for each in others])
    if isinstance(node, exp.Insert):
        names, rows = _inserted(node, target, outer)
        sql = f"INSERT INTO {target.sql} ({', '.join(map(quoted_name, names))}) {rows}"
        if conflict := _conflict(node, names):
            excluded = [each._replace(is_hidden=True) for each in outer.aliased(stored, "excluded", ()).columns]
            sql += _on_conflict(conflict, stored.sql, target, outer.inner([*target.columns, *excluded]))
    elif isinstance(node, exp.Update):
        sql = f"UPDATE {target.sql} SET {_assignments(node, target, scope)}{tables and ' FROM '}{tables}{where_clause(node, scope)}"
    else:
        sql = f"DELETE FROM {target.sql}{tables and ' USING '}{tables}{where_clause(node, scope)}"
    outputs = outputs_of(returning.expressions, outer.inner(target.columns)) if (returning := node.args.get("returning")) else []
    for output in outputs:
        check_result(output.value.type, is_stored=False)
    return sql + (select(outputs, "", " RETURNING").sql if outputs else "")


def _column(target: Source, name: str) -> Column:
    return only(matching(target.columns, name), name)


def _assigned(node: exp.Expr, column: Column, scope: Scope) -> str:
    is_word = isinstance(node, exp.Var) or (isinstance(node, exp.Column) and not node.table and not node.this.args.get("quoted"))
    return "DEFAULT" if is_word and node.name.upper() == "DEFAULT" else cast(scope.value(node), column.value.type).sql


def _assignments(node: exp.Expr, target: Source, scope: Scope) -> str:
    if not all(isinstance(each, exp.EQ) and isinstance(each.this, exp.Column) for each in node.expressions):
        raise refusal("this form of SET")
    pairs = [(_column(target, each.this.name), each.expression) for each in node.expressions]
    return ", ".join([f"{quoted_name(column.name)} = {_assigned(value, column, scope)}" for column, value in pairs])


def _inserted(node: exp.Insert, target: Source, scope: Scope) -> tuple[list[str], str]:
    columns, rows = [_column(target, each.name) for each in node.this.expressions] or target.columns, node.expression
    if rows is None:
        raise refusal("INSERT without rows")
    if isinstance(rows, exp.Values) and not node.args.get("by_name") and not any(map(rows.args.get, ("with_", "order", "limit", "offset"))):
        if any(len(row.expressions) != len(columns) for row in rows.expressions):
            raise SqlSyntaxError(f"each row of this INSERT needs {len(columns)} values")
        cells = [[_assigned(cell, column, scope) for cell, column in zip(row.expressions, columns)] for row in rows.expressions]
        sql = "VALUES " + ", ".join([f"({', '.join(row)})" for row in cells])
    else:
        query = scope.query(rows)
        columns = [_column(target, name) for name in query.names] if node.args.get("by_name") else columns
        sql = converted(query, [each.value.type for each in columns], scope).sql
    return [each.name for each in columns], sql


def _conflict(node: exp.Insert, names: Sequence[str]) -> exp.Expr | None:
    """Return its ON CONFLICT, for which OR REPLACE and OR IGNORE are short.  names: of the inserted columns."""
    clause: exp.Expr | None = node.args.get("conflict")
    if not (word := node.text("alternative").upper()):
        return clause
    if clause or word not in ("REPLACE", "IGNORE"):
        raise refusal(f"this form of INSERT OR {word}")
    changes = [exp.EQ(this=exp.column(name), expression=exp.column(name, "excluded")) for name in names]
    return exp.OnConflict(expressions=changes if word == "REPLACE" else [])


def _only_key(table: str, scope: Scope) -> str:
    query = f"""SELECT indexrelid::text, coalesce(attname::text, '') FROM pg_catalog.pg_index
        LEFT JOIN pg_catalog.pg_attribute ON attrelid = indrelid AND attnum = ANY (indkey)
        WHERE indisunique AND indrelid = {quoted_text(table)}::regclass ORDER BY 1, 2"""
    columns = scope.translation.ask(query, Wanted.ROWS)
    if len({index for index, _ in columns}) != 1 or not columns[0][1]:
        raise refusal("replacing rows without ON CONFLICT (columns), in a table with no key or several,")
    return ", ".join([quoted_name(name) for _, name in columns])


def _on_conflict(node: exp.Expr, table: str, target: Source, scope: Scope) -> str:
    keys = ", ".join([quoted_name(_column(target, each.this.name).name) for each in node.args.get("conflict_keys") or ()])
    if node.expressions and not keys:
        keys = _only_key(table, scope)
    action = f"UPDATE SET {_assignments(node, target, scope)}" if node.expressions else "NOTHING"
    return f" ON CONFLICT {keys and f'({keys})'} DO {action}{where_clause(node, scope)}"
