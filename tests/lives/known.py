"""The known differences between dsdb and PostgreSQL, each with its reason.  A fault never belongs here: mend it.

The generator avoids eight more, as their results cannot be compared:
- Numbers that a failed write took from a sequence, or that a crash lost: the databases stop elsewhere.  `\\align_sequences` follows.
- Errors in a WHERE: whether a row is tested depends on the plan.  Conditions cannot fail.
- New types of generated columns that round: dsdb computes the values again, and PostgreSQL casts the rounded ones.
- A sequence between RESTART WITH and the first nextval: a backup has only the next value, and restores the one before it as called.
- `IN (SELECT … LIMIT 2 FOR UPDATE)` in a write: PostgreSQL may run the sub-query for each row, and then changes more than two.
- A domain as the argument of a polymorphic aggregate: dsdb returns an array of the base type, as released versions did.
- REVOKE from an owner: dsdb warns that owners keep all rights.
- Objects that temporary ones of other sessions use: only its own session knows a temporary object, so it prevents no DROP.
"""

import re
from typing import NamedTuple

from tests.lives.clients import Answer
from tests.lives.schema import Schema


class Known(NamedTuple):
    """Patterns for the beginning of a statement, and of both outcomes: `ok` with the command tag, or a SQLSTATE with its message."""

    sql: str
    ours: str
    theirs: str
    reason: str


_UPDATES = "UPDATE|MERGE|WITH (written|job)"
_BAD_ROW = "2[123]...|42501 new row|44000"
_NOT_ALLOWED = "42501 (permission denied|must be)|25006|42P07|42701|42710"
"""A missing right, a read-only transaction, or a name that is taken."""
_BAD_STATEMENT = "42(?!501 new row)|0A000|2B|3F|55000|25006"
_TWO_ERRORS = "Of two errors in one statement, each database reports the one that it checks first."

KNOWN = (
    Known(
        rf"{_UPDATES}|DELETE|COPY|ALTER TABLE|INSERT.*(\), \(|SELECT)", _BAD_ROW, _BAD_ROW,
        "Of several bad rows, each database reports the one that it meets first, and tables have no order.",
    ),
    Known(
        "", "4000[13] .*the lease of a range moved", "",
        "The coordinator moves leases and merges ranges at any time, which may end a transaction that has sent writes.",
    ),
    Known(
        "UPDATE", "ok UPDATE 0$", "22001",
        "dsdb checks the length of a parameter for each row that gets it; PostgreSQL does before it looks for rows.",
    ),
    Known("", _BAD_STATEMENT, _NOT_ALLOWED, _TWO_ERRORS),
    Known(
        "ALTER TABLE.*, (ADD|DROP|ALTER|VALIDATE) ", _BAD_STATEMENT, _BAD_ROW,
        "dsdb checks all actions of a statement before any row; PostgreSQL builds some indexes in between.",
    ),
    Known("ALTER TABLE.* TYPE ", "42883|42804", "42883|42804|42P17", _TWO_ERRORS),
    Known(
        "ALTER TABLE.* TYPE ", "ok", '42704 data type (text|character varying) has no default operator class for access method "gi(n|st)"',
        "In dsdb, btree_gin and btree_gist work without CREATE EXTENSION.",
    ),
    Known(
        "ALTER TABLE.* TYPE ", "42883 operator does not exist: (text|character varying.*) [*] numeric", "",
        "PostgreSQL keeps an implicit cast of the old type, as in `a::numeric * 0.5`, which then parses the new texts.",
    ),
    Known("", _NOT_ALLOWED, _BAD_STATEMENT, _TWO_ERRORS),
    Known("ALTER TABLE", _BAD_STATEMENT, "42P16 cannot .* inherited|42809 cannot add column to a partition", _TWO_ERRORS),
    Known("INSERT", "22001", "42501 permission denied for schema", _TWO_ERRORS),
    Known(
        _UPDATES, "ok", "23505|23P01",
        "dsdb checks unique keys and EXCLUDE at the end of the statement, as the standard says; PostgreSQL does after each row.",
    ),
    Known(
        "ALTER TABLE.* TYPE ", "", "0A000 cannot alter type of a column used (in a policy|by a generated)",
        "dsdb converts columns that policies and generated columns use; PostgreSQL cannot.",
    ),
    Known(
        "CREATE (UNIQUE )?INDEX|ALTER.*(RENAME TO|UNIQUE|EXCLUDE|PRIMARY KEY|OWNER TO)", "", "42501 permission denied for schema",
        "An owner may rename, index and give away a table without CREATE on its schema, as in released versions.",
    ),
    Known(
        "CREATE .*IF NOT EXISTS", "ok", "42501 permission denied for (schema|database)",
        "IF NOT EXISTS skips an existing object also for a role that may not create it, as in released versions.",
    ),
    Known(
        "ALTER TABLE.*(DEFAULT|DROP NOT NULL)", "", "42601 .* is an identity column",
        "Released versions stored and restored SERIAL as an identity BY DEFAULT, so such columns may lose their default or NOT NULL.",
    ),
    Known(
        "PREPARE|CREATE ((OR REPLACE )?VIEW|POLICY.*SELECT|TABLE.*LIKE.*INCLUDING)|ALTER.*DEFAULT nextval", "42501 permission denied", "ok",
        "dsdb checks the rights of a query or a default whenever it binds it; PostgreSQL does only when it runs.",
    ),
    Known(
        r'.*(::regclass|has_table_privilege|\.(mood|"State"|level))', "", "42501 permission denied for schema",
        "Every role may use all types, and find any relation in the catalogue, as in released versions.",
    ),
    Known(
        f"{_UPDATES}|DELETE|INSERT", "", "428C9 column .* can only be updated to DEFAULT",
        "The action of a foreign key may change an identity column; in PostgreSQL it fails, even if no row refers to the key.",
    ),
    Known("COPY", "", "0A000 COPY FROM not supported with row-level", "dsdb applies policies to the rows of COPY FROM."),
    Known(
        "(WITH written .*|MERGE .*)?INSERT", "23503|44000", "23505|23P01",
        "dsdb checks a row's foreign keys and a view's CHECK OPTION before its unique keys, which it checks with the write.",
    ),
    Known("(WITH written .*|MERGE .*)?INSERT", "23505|23P01|23503", "23505|23P01", _TWO_ERRORS),
    Known(
        "", "", "42501 permission denied for schema .*SELECT .* FROM ONLY",
        "PostgreSQL checks foreign keys by queries of the table's owner, which fail if that role lacks USAGE on the schema.",
    ),
    Known(
        "(CREATE|ALTER).* DEFAULT", "22001", "ok",
        "dsdb refuses a default that is too long for an array, a row or a bit string at once; PostgreSQL does at each INSERT.",
    ),
    Known(
        "ALTER TABLE.*DROP CONSTRAINT|DROP INDEX", "ok", "2BP01 .*constraint .*fkey.* depends on index",
        "A foreign key refers to columns, so it may go on with another unique index of them; in PostgreSQL it depends on the first.",
    ),
    Known(
        r"SELECT .*= \$\d", "ok", "0A000 input of anonymous composite types",
        "A parameter that is compared with a column of a composite type gets that type, as in released versions; PostgreSQL says `record`.",
    ),
    Known("REINDEX", "25006", "ok", "REINDEX writes entries like any transaction, so it needs one that may write."),
    Known(
        "ALTER SEQUENCE.* SET SCHEMA", "ok", "0A000 cannot move an owned sequence",
        "Moving a column's sequence into the schema that it is in changes nothing.",
    ),
    Known(
        "ALTER SEQUENCE.* OWNED BY", "ok", "55000 sequence must have same owner",
        "A column may own a sequence of another role, as in released versions.",
    ),
    Known(
        "", "", "55006 .* has pending trigger events",
        "A transaction may change a table whose deferred foreign keys wait for their check; COMMIT then checks all its rows.",
    ),
)  # fmt: skip


def known_difference(sql: str, ours: Answer, theirs: Answer) -> Known | None:
    texts = (sql, *(str(answer) if answer.sqlstate else f"ok {answer.tag}" for answer in (ours, theirs)))
    return next((known for known in KNOWN if all(map(re.match, known[:3], texts))), None)


def may_reach_other_sessions(sql: str, schema: Schema) -> bool:
    """Tell whether a statement may drop or convert something that another session's temporary objects use."""
    pattern = "DROP|REASSIGN|ALTER TABLE.*(DROP| TYPE )" if "v" in schema.others_temporary else "DROP (TYPE|SCHEMA|ROLE|OWNED|SEQ)|REASSIGN"
    return bool(schema.others_temporary and re.match(pattern, sql))
