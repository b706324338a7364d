"""House rules for the source and the tests.  Each rule is a function that yields faults: where, what, and how to mend it.

    tree          reads the files
    layers        which folder may import which
    imports       spelling, libraries, deferred names, and no import of a test
    compiler      what each stage of the SQL compiler may read
    readability   sizes, branches, names and docstrings
    characters    ASCII, Unicode and regular expressions
    determinism   no clock in a core, and no order from a set
    tasks         handlers, sleeps, engine snapshots and the claims of jobs
    prose         the manual, docstrings and comments
    module_names  finds the names of modules in prose

A new rule gets a place in RULES, and a planted fault in `test_house`, which runs them all.
"""

from tests.house_rules.characters import errors_are_ascii, readers_know_only_ascii, unicode_has_one_version
from tests.house_rules.compiler import (
    facts_are_declared,
    only_the_binder_reads_parse_trees,
    printed_sql_is_not_parsed,
    types_are_asked_not_named,
)
from tests.house_rules.determinism import cores_have_no_clock, sets_are_sorted_before_use
from tests.house_rules.imports import (
    deferred_names_are_only_called,
    imports_are_spelled_in_full,
    libraries_are_declared,
    no_file_imports_a_test,
    nothing_is_pickled,
)
from tests.house_rules.layers import imports_go_down, imports_have_no_circle, sibling_folders_have_no_circle
from tests.house_rules.prose import (
    pages_name_what_is_there,
    pages_use_standard_terms,
    prose_names_modules_that_exist,
    text_is_finished,
    the_top_level_is_complete,
)
from tests.house_rules.readability import (
    everything_public_has_a_docstring,
    files_are_short,
    functions_have_few_branches,
    names_say_something,
)
from tests.house_rules.tasks import errors_are_caught_by_name, jobs_work_through_their_claims, no_event_loop_sleeps, pauses_read_snapshots
from tests.house_rules.tree import Rule

RULES: tuple[Rule, ...] = (
    imports_go_down,
    imports_have_no_circle,
    sibling_folders_have_no_circle,
    deferred_names_are_only_called,
    imports_are_spelled_in_full,
    no_file_imports_a_test,
    libraries_are_declared,
    only_the_binder_reads_parse_trees,
    facts_are_declared,
    printed_sql_is_not_parsed,
    types_are_asked_not_named,
    cores_have_no_clock,
    files_are_short,
    functions_have_few_branches,
    everything_public_has_a_docstring,
    names_say_something,
    nothing_is_pickled,
    errors_are_ascii,
    readers_know_only_ascii,
    unicode_has_one_version,
    errors_are_caught_by_name,
    no_event_loop_sleeps,
    pauses_read_snapshots,
    jobs_work_through_their_claims,
    sets_are_sorted_before_use,
    text_is_finished,
    prose_names_modules_that_exist,
    pages_name_what_is_there,
    pages_use_standard_terms,
    the_top_level_is_complete,
)
