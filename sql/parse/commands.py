"""The table of all statements but queries and changes of rows: their first words, and the function that parses the rest.

The longest head that matches decides.  Its function starts after the head, returns a typed node, and leaves the first token that is not
its own; the caller checks that none is left.  All of them raise SqlSyntaxError, and FeatureNotSupportedError for what only PostgreSQL has.

Not here: EXPLAIN, PREPARE and DECLARE, which contain another statement (`parser`).
"""

import itertools
from collections.abc import Callable, Iterator
from functools import partial
from typing import TypeAlias

from dsdb.sql.errors import FeatureNotSupportedError
from dsdb.sql.parse.admin import analyze, cluster, ranges, show
from dsdb.sql.parse.dialect.grammar import Parser
from dsdb.sql.parse.object_names import CONFIGURATION, DICTIONARY, NAMINGS, ObjectName
from dsdb.sql.parse.rights import grants, policies, roles
from dsdb.sql.parse.schema import (
    aggregates,
    alter_table,
    casts,
    databases,
    domains,
    indexes,
    large_objects,
    objects,
    publications,
    routines,
    rules,
    schema_elements,
    sequences,
    statistics_objects,
    tables,
    tablespaces,
    text_rules,
    triggers,
    user_types,
    views,
)
from dsdb.sql.parse.schema.storage import Persistence
from dsdb.sql.parse.session import calls, cursors, notifications, settings, transactions
from dsdb.sql.parse.transfer import backups, changefeeds, loads, subscriptions

SessionCommand: TypeAlias = (
    show.ShowStatement
    | settings.SetStatement
    | settings.DiscardStatement
    | calls.DeallocateStatement
    | cursors.FetchStatement
    | cursors.CloseStatement
)
"""Commands that concern the session alone."""
ObjectStatement: TypeAlias = (
    databases.CreateDatabaseStatement
    | databases.AlterDatabaseStatement
    | databases.DropDatabaseStatement
    | databases.CreateSchemaStatement
    | tables.TruncateStatement
    | user_types.CreateTypeStatement
    | user_types.AlterTypeStatement
)
Command: TypeAlias = (
    SessionCommand
    | ObjectStatement
    | alter_table.AlterStatement
    | analyze.AnalyzeStatement
    | cluster.CheckpointStatement
    | backups.BackupCommand
    | backups.ScheduleStatement
    | calls.DoStatement
    | changefeeds.FeedStatement
    | cluster.ClusterStatement
    | grants.RightsStatement
    | indexes.DropIndexStatement
    | indexes.ReindexStatement
    | large_objects.LargeObjectStatement
    | loads.CopyStatement
    | loads.ImportStatement
    | notifications.ChannelStatement
    | objects.CommentStatement
    | objects.Definition
    | policies.PolicyStatement
    | ranges.RangeStatement
    | roles.RoleStatement
    | sequences.AlterSequenceStatement
    | sequences.CreateSequenceStatement
    | subscriptions.ReplicationStep
    | subscriptions.SubscriptionStatement
    | transactions.LockStatement
    | transactions.SetConstraints
    | views.ViewStatement
)
"""Statements that are planned as they are parsed.  Their names are looked up when they run."""
SimpleStatement: TypeAlias = (
    Command
    | calls.CallStatement
    | calls.ExecuteStatement
    | indexes.CreateIndexStatement
    | tables.CreateTableStatement
    | transactions.TransactionStatement
)
_Production: TypeAlias = Callable[[Parser], SimpleStatement]

_PERSISTENCES = {
    "": Persistence.PERMANENT,
    "UNLOGGED": Persistence.UNLOGGED,
    **{f"{scope} {word}": Persistence.TEMPORARY for scope in ("", "LOCAL", "GLOBAL") for word in ("TEMP", "TEMPORARY")},
}
_OWN_ACTIONS: dict[str, Callable[[Parser, ObjectName], Command]] = {
    "COLLATION": text_rules.parse_alter_collation,
    CONFIGURATION: text_rules.parse_mapping,
    "DATABASE": databases.parse_alter_database,
    "SCHEMA": databases.parse_alter_schema,
    DICTIONARY: text_rules.parse_alter_dictionary,
    "DOMAIN": domains.parse_alter_domain,
    "EXTENSION": databases.parse_alter_extension,
    "OPERATOR": aggregates.parse_alter_operator,
    "POLICY": policies.parse_alter_policy,
    "PUBLICATION": publications.parse_alter_publication,
    "STATISTICS": statistics_objects.parse_alter_statistics,
    "TABLESPACE": tablespaces.parse_alter_tablespace,
    "TYPE": user_types.parse_alter_type,
    **dict.fromkeys(("FUNCTION", "PROCEDURE", "ROUTINE"), routines.parse_alter_routine),
}
"""By kind of object, the function for the actions of ALTER that only this kind has."""
_SINGLE_HEADS: dict[str, _Production] = {
    "ALTER BACKUP SCHEDULE": partial(backups.parse_change_schedule, verb="ALTER"),
    "ALTER CLUSTER CONFIGURE": ranges.parse_configure,
    "ALTER DEFAULT PRIVILEGES": grants.parse_default_privileges,
    "ALTER LARGE OBJECT": large_objects.parse_alter,
    "ALTER GROUP": roles.parse_alter_group,
    "ALTER NODE": cluster.parse_alter_node,
    "ALTER RANGE": cluster.parse_alter_range,
    "ALTER ROLE": roles.parse_alter_role,
    "ALTER STATISTICS IF EXISTS": statistics_objects.parse_alter_statistics,
    "ALTER SUBSCRIPTION": subscriptions.parse_alter,
    "ALTER USER": roles.parse_alter_role,
    "ANALYSE": analyze.parse_analyze,
    "ANALYZE": analyze.parse_analyze,
    "BACKUP": backups.parse_backup,
    "BEGIN": partial(transactions.parse_begin, tag="BEGIN"),
    "CALL": calls.parse_call,
    "CANCEL": cluster.parse_cancel,
    "CHECK BACKUP": partial(backups.parse_inspect_backup, verb="CHECK"),
    "CHECKPOINT": lambda _: cluster.CheckpointStatement(),
    "CLOSE": cursors.parse_close,
    "CLUSTER": indexes.parse_cluster,
    "COMMENT ON CONSTRAINT": domains.parse_constraint_comment,
    "COMMENT ON LARGE OBJECT": large_objects.parse_comment,
    "COPY": loads.parse_copy,
    "CREATE CAST": casts.parse_create_cast,
    "CREATE COLLATION": text_rules.parse_create_collation,
    "CREATE DATABASE": databases.parse_create_database,
    "CREATE DOMAIN": domains.parse_create_domain,
    "CREATE EXTENSION": databases.parse_create_extension,
    "CREATE INDEX": indexes.parse_create_index,
    "CREATE MATERIALIZED VIEW": views.parse_create_materialized,
    "CREATE OPERATOR": aggregates.parse_create_operator,
    "CREATE POLICY": policies.parse_create_policy,
    "CREATE PUBLICATION": publications.parse_create_publication,
    "CREATE SCHEDULE": backups.parse_create_schedule,
    "CREATE SCHEMA": lambda parser: schema_elements.parse_schema(parser, parse_command),
    "CREATE STATISTICS": statistics_objects.parse_create_statistics,
    "CREATE SUBSCRIPTION": subscriptions.parse_create,
    "CREATE TABLESPACE": tablespaces.parse_create_tablespace,
    "CREATE TEXT SEARCH CONFIGURATION": text_rules.parse_create_configuration,
    "CREATE TEXT SEARCH DICTIONARY": text_rules.parse_create_dictionary,
    "CREATE TYPE": user_types.parse_create_type,
    "CREATE UNIQUE INDEX": partial(indexes.parse_create_index, is_unique=True),
    "DEALLOCATE": calls.parse_deallocate,
    "DISCARD": settings.parse_discard,
    "DO": calls.parse_do,
    "DROP DATABASE": databases.parse_drop_database,
    "DROP INDEX": indexes.parse_drop_index,
    "DROP OWNED BY": grants.parse_drop_owned,
    "DROP SUBSCRIPTION": subscriptions.parse_drop,
    "EXECUTE": calls.parse_execute,
    "FETCH": partial(cursors.parse_fetch, is_move=False),
    "GRANT": partial(grants.parse_grant, is_revoked=False),
    "IMPORT INTO": loads.parse_import,
    "LOCK": transactions.parse_lock,
    "MOVE": partial(cursors.parse_fetch, is_move=True),
    "REASSIGN OWNED BY": grants.parse_reassign_owned,
    "REFRESH MATERIALIZED VIEW": views.parse_refresh,
    "REINDEX": indexes.parse_reindex,
    "RELEASE": transactions.parse_release,
    "RESET": settings.parse_reset,
    "RESET CLUSTER SETTING": lambda parser: cluster.SetClusterStatement(name=cluster.take_setting_name(parser), value=None),
    "RESTORE": backups.parse_restore,
    "REVOKE": partial(grants.parse_grant, is_revoked=True),
    "SAVEPOINT": transactions.parse_savepoint,
    "SET": settings.parse_set,
    "SET CLUSTER SETTING": cluster.parse_set_cluster,
    "SET CONSTRAINTS": transactions.parse_set_constraints,
    "SHOW": show.parse_show,
    "SHOW ALL CLUSTER SETTINGS": lambda _: cluster.ShowClusterStatement(),
    "SHOW BACKUP": partial(backups.parse_inspect_backup, verb="SHOW"),
    "SHOW BACKUPS IN": backups.parse_list_backups,
    "SHOW CLUSTER SETTING": lambda parser: cluster.ShowClusterStatement(name=cluster.take_setting_name(parser)),
    "SHOW CLUSTER SETTINGS": lambda _: cluster.ShowClusterStatement(),
    "SHOW SCHEDULES": lambda _: backups.ShowSchedulesStatement(),
    "START TRANSACTION": partial(transactions.parse_begin, tag="START TRANSACTION"),
    "TRUNCATE": tables.parse_truncate,
    "VACUUM": analyze.parse_vacuum,
}

_MISSING_STATEMENTS = (
    "ALTER SYSTEM, ATTACH, COMMENT ON SUBSCRIPTION, COMMIT PREPARED, CREATE DEFAULT CONVERSION, DETACH, "
    "IMPORT FOREIGN SCHEMA, LOAD, PRAGMA, ROLLBACK PREPARED, SECURITY LABEL, USE"
)
_MISSING_KINDS = (
    "ACCESS METHOD, CONVERSION, EVENT TRIGGER, FOREIGN DATA WRAPPER, FOREIGN TABLE, "
    "SERVER, TEXT SEARCH PARSER, "
    "TEXT SEARCH TEMPLATE, OPERATOR CLASS, OPERATOR FAMILY, TRANSFORM"
)


def _families() -> Iterator[tuple[str, _Production]]:
    """Yield the heads that differ in a word or two.  A later entry replaces an earlier one."""
    for kind in NAMINGS:
        if kind != "CAST":
            yield f"ALTER {kind}", partial(objects.parse_alter_object, kind=kind, others=_OWN_ACTIONS.get(kind))
        yield f"DROP {kind}", partial(objects.parse_drop, kind=kind)
    for kind in (*NAMINGS, "INDEX", "COLUMN"):
        yield f"COMMENT ON {kind}", partial(objects.parse_comment, kind=kind)
    for kind in ("TABLE", "INDEX", "VIEW", "MATERIALIZED VIEW", "SEQUENCE"):
        yield f"ALTER {kind}", partial(alter_table.parse_alter, kind=kind)
    yield "ALTER PROCEDURAL LANGUAGE", partial(objects.parse_alter_object, kind="LANGUAGE")
    yield "DROP PROCEDURAL LANGUAGE", partial(objects.parse_drop, kind="LANGUAGE")
    yield "COMMENT ON PROCEDURAL LANGUAGE", partial(objects.parse_comment, kind="LANGUAGE")
    for kind in ("TABLE", "INDEX", "MATERIALIZED VIEW"):
        yield f"ALTER {kind} ALL IN TABLESPACE", partial(tablespaces.parse_move_all, kind=kind)
    for kind in ("ROLE", "USER", "GROUP"):
        yield f"CREATE {kind}", partial(roles.parse_create_role, can_login=kind == "USER")
        yield f"DROP {kind}", roles.parse_drop_role
    for words, persistence in _PERSISTENCES.items():
        yield f"CREATE {words} TABLE", partial(tables.parse_create_table, persistence=persistence)
        yield f"CREATE {words} SEQUENCE", partial(sequences.parse_create_sequence, persistence=persistence)
    for verb, or_replace in (("CREATE", False), ("CREATE OR REPLACE", True)):
        yield f"{verb} AGGREGATE", partial(aggregates.parse_create_aggregate, or_replace=or_replace)
        for words in ("", "TRUSTED", "PROCEDURAL", "TRUSTED PROCEDURAL"):
            yield f"{verb} {words} LANGUAGE", partial(databases.parse_create_language, or_replace=or_replace)
        yield f"{verb} RULE", partial(rules.parse_create_rule, or_replace=or_replace)
        for kind in ("FUNCTION", "PROCEDURE"):
            yield f"{verb} {kind}", partial(routines.parse_create_routine, or_replace=or_replace, is_procedure=kind == "PROCEDURE")
        for kind in ("TRIGGER", "CONSTRAINT TRIGGER"):
            yield f"{verb} {kind}", partial(triggers.parse_create_trigger, or_replace=or_replace, is_constraint=kind != "TRIGGER")
        for (words, persistence), kind in itertools.product(_PERSISTENCES.items(), ("VIEW", "RECURSIVE VIEW")):
            view = partial(views.parse_create_view, persistence=persistence, or_replace=or_replace, is_recursive=kind != "VIEW")
            yield f"{verb} {words} {kind}", view
    for verb in ("COMMIT", "END", "ROLLBACK", "ABORT"):
        yield verb, partial(transactions.parse_end, word=verb)
    for verb in ("LISTEN", "UNLISTEN", "NOTIFY"):
        yield verb, partial(notifications.parse_channel_statement, verb=verb)
    for verb in ("CREATE", "ALTER", "DROP"):
        yield f"{verb} CHANGEFEED", partial(changefeeds.parse_feed, verb=verb)
    for verb in ("PAUSE", "RESUME", "DROP"):
        yield f"{verb} SCHEDULE", partial(backups.parse_change_schedule, verb=verb)


def _refusals() -> Iterator[tuple[str, _Production]]:
    """Yield the heads of the statements that dsdb lacks."""

    def refuse(statement: str, parser: Parser) -> SimpleStatement:
        hint = (
            "Use ALTER DATABASE ... SET, or SET CLUSTER SETTING for those of SHOW CLUSTER SETTINGS."
            if statement == "ALTER SYSTEM"
            else None
        )
        raise FeatureNotSupportedError(f"{statement} is not supported", hint=hint, position=parser.tokens[0].start + 1)

    for head in _MISSING_STATEMENTS.split(", "):
        yield head, partial(refuse, head)
    for verb, kind in itertools.product(("CREATE", "CREATE OR REPLACE", "ALTER", "DROP", "COMMENT ON"), _MISSING_KINDS.split(", ")):
        yield f"{verb} {kind}", partial(refuse, f"{verb.removesuffix(' OR REPLACE')} {kind}")
    # Without one of these words, `mapping` is the name of a user.
    for verb, word in itertools.product(("CREATE", "ALTER", "DROP"), ("FOR", "IF")):
        yield f"{verb} USER MAPPING {word}", partial(refuse, f"{verb} USER MAPPING")


_PRODUCTIONS = {tuple(head.split()): production for head, production in (*_refusals(), *_families(), *_SINGLE_HEADS.items())}
_BEGINNINGS = frozenset({head[: count + 1] for head in _PRODUCTIONS for count in range(len(head))})


def parse_command(parser: Parser) -> SimpleStatement:
    """Parse the statement that comes next."""
    words = head = tuple[str, ...]()
    # A word before a dot is a name, as in SHOW backup.place.
    while (longer := (*words, parser.after(len(words)))) in _BEGINNINGS and parser.after(len(longer)) != ".":
        words, head = longer, longer if longer in _PRODUCTIONS else head
    parser.index += len(head or words)
    if not head:
        raise parser.error()
    return _PRODUCTIONS[head](parser)
