"""The descriptor of a domain: a base type with constraints and a default.

Not here: checking values (`dsdb.sql.bind.scalars.domains`), and the statements (`dsdb.sql.ddl.types.domains`).
"""

from collections.abc import Callable
from typing import ClassVar, Self

import msgspec

from dsdb.sql.catalog.code.member import Member
from dsdb.sql.catalog.roles import PUBLIC_ID, Grant, Right
from dsdb.sql.text.names import generated_name
from dsdb.sql.types.sql_type import DomainName, SqlType

VALUE = "value"
"""The name by which a constraint refers to the value."""
_replace = msgspec.structs.replace


class DomainCheck(msgspec.Struct, frozen=True, kw_only=True):
    """A CHECK constraint.  expression: a stored text; is_valid: all stored values satisfy it, and not only newer ones."""

    name: str
    expression: str
    is_valid: bool = True
    comment: str | None = None


class DomainDescriptor(Member, frozen=True, kw_only=True):
    """A domain.  base: may be another domain; default: a stored text; checks: in the order of their names, in which they are tested."""

    KIND: ClassVar[str] = "domain"
    ID_FIELD: ClassVar[str] = "type_id"
    NAME_SPACE: ClassVar[str] = "type"

    type_id: int
    base: SqlType
    default: str | None = None
    is_required: bool = False
    checks: tuple[DomainCheck, ...] = ()
    validations: int = 0
    """As in `DomainName`, without those of the base."""
    grants: tuple[Grant, ...] = (Grant(PUBLIC_ID, Right.USAGE),)
    not_null_name: str = ""
    """Empty for the generated one."""
    not_null_comment: str | None = None

    @property
    def not_null(self) -> DomainCheck | None:
        """Its NOT NULL as a constraint, if it has one.  Its name gives way to those of `checks`."""
        names = [self.not_null_name, *[generated_name(self.name, "", f"not_null{at or ''}") for at in range(len(self.checks) + 1)]]
        name = next(each for each in names if each and self.check(each) is None)
        return DomainCheck(name=name, expression="VALUE IS NOT NULL", comment=self.not_null_comment) if self.is_required else None

    @property
    def defined_type(self) -> SqlType:
        """The type of its values."""
        validations = self.validations + (0 if self.base.domain is None else self.base.domain.validations)
        return _replace(self.base, domain=DomainName(self.type_id, self.name, self.schema_id, validations))

    def with_texts(self, changed: Callable[[str], str]) -> Self:
        """Return it with its default and its constraints replaced."""
        checks = tuple([_replace(check, expression=changed(check.expression)) for check in self.checks])
        return _replace(self, default=None if self.default is None else changed(self.default), checks=checks)

    def check(self, name: str) -> DomainCheck | None:
        """Find a constraint."""
        return next((check for check in self.checks if check.name == name), None)
