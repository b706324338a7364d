"""A start learns from the log whether the node has crashed."""

from dsdb.cli.deployment.node_log import LAST_WORDS, RECOVERED, describe_crash


def test_a_crash_is_remembered_until_a_start_succeeds() -> None:
    failed = f"the store cannot be opened\n{LAST_WORDS} 1\n"
    assert describe_crash("") is describe_crash(failed) is None
    tail = "node 1 serves\n"
    for _ in range(3):
        warning = describe_crash(tail)
        assert warning
        tail = f"{warning}\n{failed}"
    assert describe_crash(f"{tail}{RECOVERED}\n{failed}") is describe_crash(f"{tail}{LAST_WORDS} 0\n") is None
