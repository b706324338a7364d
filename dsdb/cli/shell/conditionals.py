"""The state of \\if, \\elif, \\else and \\endif, which decides whether the shell runs or skips a line."""

import msgspec

COMMANDS = ("if", "elif", "else", "endif")
SWITCHES = dict.fromkeys(("on", "true", "t", "yes", "y", "1"), True) | dict.fromkeys(("off", "false", "f", "no", "n", "0"), False)


class _Block(msgspec.Struct):
    is_active: bool = False
    """Whether the current branch runs."""
    is_decided: bool = False
    """Whether all later branches are skipped."""
    has_else: bool = False


class Conditionals:
    """The open \\if blocks of one script, the innermost last."""

    def __init__(self) -> None:
        self.blocks: list[_Block] = []

    @property
    def is_active(self) -> bool:
        """Whether the next line runs."""
        return not self.blocks or self.blocks[-1].is_active

    def apply(self, command: str, condition: str) -> str | None:
        """Apply one of COMMANDS.  Return the message of its error, if it has one."""
        if command == "if":
            self.blocks.append(_Block(is_decided=not self.is_active))
        if not self.blocks:
            return f"\\{command} has no \\if"
        if command == "endif":
            self.blocks.pop()
            return None
        block = self.blocks[-1]
        if block.has_else:
            return f"\\{command} cannot follow \\else"
        block.has_else = command == "else"
        holds = not block.is_decided and (block.has_else or SWITCHES.get(condition.lower()))
        block.is_active = bool(holds)
        block.is_decided |= holds is not False
        return f"\\{command} expects true or false, not {condition!r}" if holds is None else None
