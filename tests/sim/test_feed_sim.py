"""One seed of the simulation of a paused changefeed for each sink, and faults that it must find."""

from collections import Counter

import pytest

from dsdb.jobs.change_feeds import kafka_sink, sinks
from dsdb.sql.catalog.jobs.claims import Claim
from tests.sim.feed_sim import simulate
from tests.sim.raft_checker import Violation
from tests.sim.test_cron_sim import ignore_lost_claims, nothing

pytestmark = pytest.mark.long
SEEDS = {"http": 3, "kafka": 4, "files": 5}
RARE = {"http": "late requests", "kafka": "paused with messages in its client", "files": "paused before a file ends"}


@pytest.mark.parametrize("sink", SEEDS)
def test_a_copy_stays_right_wherever_the_node_pauses(sink: str) -> None:
    events: Counter[str] = Counter()
    simulate(SEEDS[sink], events)
    assert events[RARE[sink]]


@pytest.mark.parametrize(
    ("sink", "owner", "name", "mutant"),
    [
        ("http", Claim, "confirm", nothing),
        ("kafka", kafka_sink.KafkaClient, "register", lambda _: None),
        ("files", sinks.FileSink, "_tidy", lambda _: None),
    ],
    ids=["no claim is confirmed", "no producer is fenced", "unfinished files stay"],
)
def test_planted_bugs_are_found(sink: str, owner: type, name: str, mutant: object, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(owner, name, mutant)
    if sink == "http":
        # The heartbeat would often stop the former node by luck.
        ignore_lost_claims(monkeypatch)
    with pytest.raises(ExceptionGroup) as raised:
        simulate(SEEDS[sink])
    assert raised.group_contains(Violation, match="the former node has sent")
