"""The outlines of statements that \\h prints."""

from dsdb.cli.shell.own_sql import OWN_FUNCTIONS, OWN_STATEMENTS

_OF_POSTGRES = {
    "ALTER TABLE": """ALTER TABLE name
    ADD [COLUMN] column type [DEFAULT value] [NOT NULL] | ADD [CONSTRAINT name] CHECK (…) | UNIQUE (…) | FOREIGN KEY (…) REFERENCES …
  | DROP [COLUMN] column | DROP CONSTRAINT name
  | ALTER [COLUMN] column TYPE type [USING value] | SET DEFAULT value | DROP DEFAULT | SET NOT NULL | DROP NOT NULL
  | RENAME [COLUMN column] TO name | SET SCHEMA schema
  | [UN]SPLIT AT VALUES (key), … | UNSPLIT ALL | SCATTER | CONFIGURE RANGES (…) | CONFIGURE PLACEMENT (…)""",
    "ANALYZE": "ANALYZE [table [(column, …)]]",
    "BEGIN": "BEGIN [READ ONLY] [AS OF SYSTEM TIME time]\nCOMMIT\nROLLBACK",
    "CREATE INDEX": """CREATE [UNIQUE] INDEX [IF NOT EXISTS] [name] ON table [USING HASH] (column | (expression) [DESC], …)
    [INCLUDE (column, …)] [WHERE condition]""",
    "CREATE SEQUENCE": "CREATE SEQUENCE [IF NOT EXISTS] name [START value] [INCREMENT value] [MINVALUE value] [MAXVALUE value] [CYCLE]",
    "CREATE TABLE": """CREATE [TEMP] TABLE [IF NOT EXISTS] name (
    column type [NOT NULL] [DEFAULT value] [PRIMARY KEY] [UNIQUE] [CHECK (condition)] [REFERENCES table (column)], …
    [, PRIMARY KEY (column, …)])
CREATE TABLE name AS query""",
    "CREATE VIEW": "CREATE [OR REPLACE] VIEW name [(column, …)] AS query\nCREATE MATERIALIZED VIEW name AS query",
    "DELETE": "DELETE FROM table [USING table, …] [WHERE condition] [RETURNING value, …]",
    "DROP": "DROP TABLE | VIEW | INDEX | SEQUENCE | SCHEMA | DATABASE [IF EXISTS] name [CASCADE]",
    "EXPLAIN": "EXPLAIN [ANALYZE] [(FORMAT JSON | XML | YAML)] statement",
    "INSERT": """INSERT INTO table [(column, …)] VALUES (value, …), … | query
    [ON CONFLICT [(column, …)] DO NOTHING | DO UPDATE SET column = value, …] [RETURNING value, …]""",
    "MERGE": """MERGE INTO table USING table | (query) AS name ON condition
    WHEN MATCHED [AND condition] THEN UPDATE SET column = value, … | DELETE | DO NOTHING
    WHEN NOT MATCHED [AND condition] THEN INSERT [(column, …)] VALUES (value, …) | DO NOTHING""",
    "SELECT": """[WITH name AS (query), …]
SELECT [DISTINCT] value [AS name], … FROM table [JOIN table ON condition] [WHERE condition] [GROUP BY value, …] [HAVING condition]
    [ORDER BY value [DESC], …] [LIMIT count] [OFFSET count] [FOR UPDATE [NOWAIT | SKIP LOCKED]]""",
    "SET": "SET [LOCAL] name = value\nRESET name\nSHOW name | ALL",
    "TRUNCATE": "TRUNCATE table, … [CASCADE]",
    "UPDATE": "UPDATE table SET column = value, … [FROM table, …] [WHERE condition] [RETURNING value, …]",
}
_OWN = {name.upper(): f"{entry.syntax}\n-- {entry.description}" for name, entry in (OWN_STATEMENTS | OWN_FUNCTIONS).items()}
OUTLINES = dict(sorted((_OF_POSTGRES | _OWN).items()))
"""By the words that name the statement, clause or function."""


def outline(words: str) -> str | None:
    """Return the outlines of the statements that begin so, None if there are none."""
    wanted = " ".join(words.upper().split())
    found = [text for name, text in OUTLINES.items() if name.startswith(wanted) or wanted.startswith(name)]
    return "\n".join(found) if found else None
