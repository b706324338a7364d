"""Parses the statements about tablespaces.

CREATE TABLESPACE [IF NOT EXISTS] name [OWNER role] LOCATION 'directory' [WITH (…)]
ALTER TABLESPACE name SET | RESET (…)
ALTER TABLE | INDEX | MATERIALIZED VIEW ALL IN TABLESPACE name [OWNED BY role, …] SET TABLESPACE name
"""

from dsdb.sql.errors import FeatureNotSupportedError
from dsdb.sql.parse.cursor import NO_NAME
from dsdb.sql.parse.dialect.grammar import Parser
from dsdb.sql.parse.object_names import ObjectName
from dsdb.sql.parse.phrases import NO_ROLE, take_roles
from dsdb.sql.parse.schema.alter_actions import SetParameters
from dsdb.sql.parse.schema.objects import Definition
from dsdb.sql.parse.schema.storage import StorageParameter, take_parameters, take_tablespace, take_with


class CreateTablespaceStatement(Definition, frozen=True, kw_only=True):
    """CREATE TABLESPACE.  owner: None for the present user."""

    name: str
    if_not_exists: bool
    owner: str | None
    location: str
    parameters: tuple[StorageParameter, ...]

    @property
    def tag(self) -> str:
        """Its command tag."""
        return "CREATE TABLESPACE"


class AlterTablespaceStatement(Definition, frozen=True, kw_only=True):
    """ALTER TABLESPACE with parameters."""

    name: str
    action: SetParameters

    @property
    def tag(self) -> str:
        """Its command tag."""
        return "ALTER TABLESPACE"


class MoveAllStatement(Definition, frozen=True, kw_only=True):
    """ALTER kind ALL IN TABLESPACE source.  owners: none for all."""

    kind: str
    source: str
    owners: tuple[str, ...]
    target: str

    @property
    def tag(self) -> str:
        """Its command tag."""
        return f"ALTER {self.kind}"


def parse_create_tablespace(parser: Parser) -> CreateTablespaceStatement:
    """Parse CREATE TABLESPACE."""
    if_not_exists, name = parser.take("IF", "NOT", "EXISTS"), parser.word(NO_NAME)
    owner = parser.word(NO_ROLE) if parser.take("OWNER") else None
    parser.expect("LOCATION")
    return CreateTablespaceStatement(
        name=name, if_not_exists=if_not_exists, owner=owner, location=parser.string(), parameters=take_with(parser)
    )


def parse_alter_tablespace(parser: Parser, name: ObjectName) -> AlterTablespaceStatement:
    """Parse the action of ALTER TABLESPACE."""
    action = SetParameters(is_reset=parser.expect_one("SET", "RESET") == "RESET", parameters=take_parameters(parser), column=None)
    return AlterTablespaceStatement(name=str(name), action=action)


def parse_move_all(parser: Parser, kind: str) -> MoveAllStatement:
    """Parse ALTER … ALL IN TABLESPACE."""
    source, owners = parser.word(NO_NAME), take_roles(parser) if parser.take("OWNED", "BY") else ()
    if not (target := take_tablespace(parser, "SET")):
        raise parser.error()
    if parser.take("NOWAIT"):
        raise FeatureNotSupportedError("ALL IN TABLESPACE with NOWAIT is not supported", hint="Set lock_timeout.")
    return MoveAllStatement(kind=kind, source=source, owners=owners, target=target)
