"""Notices.  They are apart from the errors, so that `import dsdb` does not load msgspec."""

import msgspec


class Notice(msgspec.Struct, frozen=True, array_like=True):
    """A message for the user that is no error.  severity: DEBUG, LOG, INFO, NOTICE or WARNING.  The rest is as in `SqlError`."""

    message: str
    sqlstate: str = "00000"
    severity: str = "NOTICE"
    detail: str | None = None
    hint: str | None = None
    context: str | None = None

    def __str__(self) -> str:
        return self.message
