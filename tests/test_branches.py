"""`make coverage` counts earlier runs only for unchanged lines, and tells which handlers of errors never ran."""

import shlex

from tests.branches import COMMANDS, FOLDERS, ROOT, missed_handlers, moved_arcs

SOURCE = """def f(x):
    try:
        return 1 / x
    except TypeError:
        # A comment is no statement.
        return 2
    except ZeroDivisionError:
        return 3
"""


def test_arcs_follow_their_lines_unless_those_have_changed() -> None:
    changed = "import os\n" + SOURCE.replace("return 2", "return 4")
    arcs = {(-1, 1), (2, 3), (4, 6), (6, -1), (7, 8)}
    assert moved_arcs(arcs, SOURCE, SOURCE) == arcs
    assert moved_arcs(arcs, SOURCE, changed) >= {(3, 4), (8, 9)}
    assert all(7 not in arc for arc in moved_arcs(arcs, SOURCE, changed))
    assert moved_arcs({(-2, 3), (3, -2)}, f"\n{SOURCE}", f"\n\n{SOURCE}") == {(-3, 4), (4, -3)}


def test_a_handler_that_an_error_has_only_passed_never_ran() -> None:
    assert missed_handlers(SOURCE, missing_lines=[6]) == [4]


def test_the_folders_and_the_chosen_tests_exist() -> None:
    paths = [word.partition("::")[0] for command in COMMANDS for word in shlex.split(command) if word.startswith("tests/")]
    assert "tests/store" in paths
    assert [path for path in (*FOLDERS, *paths) if not (ROOT / path).exists()] == []
