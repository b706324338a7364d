"""Table placements: which one governs a range, which are refused, and that replicas follow them while stores come and go."""

import random

import msgspec
import pytest

from dsdb.coordinator import plan_context, repair
from dsdb.coordinator.placement import Place, Placement, Placements, placement_warnings, refusal_of_placement
from dsdb.coordinator.status import refusal_of
from dsdb.coordinator.view import NodeState, RangeView, StoreState, voters_of
from dsdb.kv.ids import NodeId, RangeId
from dsdb.sql.errors import InvalidParameterError
from dsdb.sql.ports.placement_constraints import constraints_text, is_met, read_constraints
from dsdb.storage.keys import KEY_MAX, KEY_MIN, SYSTEM_END, table_prefix
from dsdb.store.load.range_settings import StoredSettings
from tests.coordinator.clusters import locality, parse
from tests.coordinator.made_up_ranges import a_range, placed
from tests.coordinator.simulation import World

TABLES = range(250, 262)
"""Table ids around 256, where their encoding grows by a byte."""
CONSTRAINTS = (
    "",
    "zone=z1",
    "-zone=z2",
    "zone=nowhere",
    "-zone=z0,-zone=z1",
    "{zone=z0: 2}",
    "{zone=z1: 2, zone=z2: 1}",
    "{zone=z0: 3, zone=z1: 2}",
)
PREFERENCES = ("", "zone=z0", "-zone=z1", "zone=nowhere")


def test_the_placement_of_a_range_is_that_of_its_only_table() -> None:
    book = Placements({0: placed(constraints="region=eu"), 255: placed(replicas=5), 9: StoredSettings(database_id=1, max_bytes=1)})
    own, whole = a_range(table_prefix(1, 255) + b"\x01", table_prefix(1, 256)), a_range(table_prefix(1, 3), KEY_MAX)
    assert (book.of(own).replicas, constraints_text(book.of(own).constraints)) == (5, "region=eu")
    assert (book.of(whole).replicas, constraints_text(book.of(whole).constraints)) == (3, "region=eu")
    assert book.of(a_range(KEY_MIN, SYSTEM_END)).replicas == 5
    assert book.split_key_of(own) is None
    assert book.split_key_of(whole) in (table_prefix(1, 255), table_prefix(1, 256))
    assert book.split_key_of(a_range(table_prefix(1, 9), table_prefix(1, 10))) is None, "split settings are not a placement"


@pytest.mark.parametrize("seed", range(3))
def test_replicas_follow_changing_placements_while_stores_die_and_return(seed: int) -> None:
    settle(storm(seed, failing=0.1))


def storm(seed: int, *, failing: float) -> World:
    """Change placements while stores die and return and moves fail.  In the end all stores are live."""
    world = World(seed, stores=9, ranges=6, zones=3, failing=failing)
    some = world.view.ranges[RangeId(1)]
    world.view.put_range(
        msgspec.structs.replace(some, desc=msgspec.structs.replace(some.desc, start_key=table_prefix(1, 1), end_key=KEY_MAX))
    )
    said: dict[int, StoredSettings] = {}
    chance = random.Random(seed)
    for _ in range(60):
        table = chance.choice([0, *TABLES])
        if chance.random() < 0.2:
            said.pop(table, None)
        else:
            said[table] = placed(chance.choice((None, 1, 3, 5)), chance.choice((None, *CONSTRAINTS)), chance.choice((None, *PREFERENCES)))
        world.view.set_placements(Placements(said))
        world.set_store(
            chance.randrange(1, 10), state=chance.choice((StoreState.DEAD, StoreState.SUSPECT, StoreState.LIVE, StoreState.LIVE))
        )
        for _ in range(chance.randrange(4)):
            world.round()
    for number in range(1, 10):
        world.set_store(number, state=StoreState.LIVE)
    for found in list(world.view.ranges.values()):
        if found.leaseholder is None:
            world.view.put_range(msgspec.structs.replace(found, leaseholder=voters_of(found.desc)[0]))
    return world


def settle(world: World) -> None:
    world.run(5000)
    for found in world.view.ranges.values():
        check(world, found)


def check(world: World, found: RangeView) -> None:
    """Assert that a range follows its placement as far as nine live stores in three zones allow."""
    placement = world.view.placements.of(found.desc)
    assert world.view.placements.split_key_of(found.desc) is None, found.desc
    stores = [store for store in world.view.stores.values() if placement.allows(store.locality)]
    voters = [world.view.stores[store_id] for store_id in voters_of(found.desc)]
    allowed = [store for store in voters if placement.allows(store.locality)]
    assert len(voters) <= placement.replicas, (found.desc, placement)
    if len(stores) >= placement.replicas:
        assert len(allowed) == len(voters) == placement.replicas, (found.desc, placement)
        assert not placement.shortfall([store.locality for store in voters]), (found.desc, placement)
    else:
        assert len(allowed) >= min(len(stores), len(voters)), (found.desc, placement)
    leaseholder = next(store for store in voters if store.store_id == found.leaseholder)
    if any(placement.prefers(store.locality) for store in allowed):
        assert placement.prefers(leaseholder.locality), (found.desc, placement)


def test_the_check_finds_a_planner_that_removes_misplaced_replicas_before_it_replaces_them(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(repair._Repair, "_is_spare", lambda self, store_id: True)
    monkeypatch.setattr(plan_context, "refusal_of_change", lambda *_, **__: None)
    with pytest.raises(AssertionError, match="fewer live replicas"):
        storm(1, failing=0.0)


def test_the_check_finds_a_planner_that_does_not_split_shared_ranges(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Placements, "split_key_of", lambda self, desc: None)
    world = storm(1, failing=0.0)
    monkeypatch.undo()
    with pytest.raises(AssertionError):
        check(world, world.view.ranges[RangeId(1)])


def test_a_refused_decommission_names_the_dead_members() -> None:
    view, _ = parse(["store 1", "store 2", "store 3", "store 4 dead", "store 5 dead decommissioning", "store 6 dead"])
    assert str(refusal_of(view, NodeId(3), NodeState.DECOMMISSIONING)).endswith("add a node first (dead nodes do not count: 4, 6)")
    assert refusal_of(view, NodeId(4), NodeState.DECOMMISSIONING) is None


def test_a_cluster_may_shrink_below_three_nodes_if_no_range_wants_three_replicas() -> None:
    def refused(*placements: str) -> str | None:
        view, _ = parse(["store 1", "store 2", "store 3", *placements])
        return refusal_of(view, NodeId(3), NodeState.DECOMMISSIONING)

    assert refused("placement 0 replicas=1") is None
    assert "too few for 3 replicas" in str(refused("placement 0 replicas=1", "placement 5 replicas=3"))


def test_a_node_that_a_constraint_needs_cannot_be_decommissioned() -> None:
    stores = [f"store {number} region={'eu' if number < 4 else 'us'}" for number in range(1, 8)]

    def refused(node: int, *placements: str) -> str | None:
        view, _ = parse([*stores, *placements])
        return refusal_of(view, NodeId(node), NodeState.DECOMMISSIONING)

    assert refused(3) is None
    reason = refused(3, "placement 5 constraints=region=eu")
    assert reason is not None
    assert reason.startswith("without node 3 2 nodes would meet region=eu, too few for 3 replicas: add a node there")
    assert refused(7, "placement 5 constraints=region=eu") is None
    assert refused(7, "placement 5 constraints=region=us") is None, "three other nodes meet the constraint"
    assert refused(7, "placement 5 replicas=5 constraints=region=us") is not None
    assert refused(3, "placement 5 replicas=1 constraints=region=eu") is None
    assert refused(3, "placement 5 constraints=region=mars") is None, "no node meets this constraint anyway"


def test_impossible_placements_are_refused_and_unlikely_ones_cause_a_warning() -> None:
    places = [
        Place(locality(f"region={region},machine=m{number}"), locality(f"machine=m{number}"))
        for number, region in ((1, "eu"), (1, "eu"), (2, "us"))
    ]

    def asked(replicas: int = 1, constraints: str = "", prefer: str = "") -> Placement:
        return Placement(
            replicas=replicas, constraints=read_constraints("constraints", constraints), lease_preference=read_constraints("prefer", prefer)
        )

    assert refusal_of_placement(asked(constraints="regoin=eu"), places) == 'no node has a locality with "regoin": did you mean "region"?'
    assert refusal_of_placement(asked(prefer="rack=7"), places) == 'no node has a locality with "rack": there are machine, region'
    assert "with --locality" in (refusal_of_placement(asked(constraints="rack=7"), [Place((), (("node", "1"),))]) or "")
    assert refusal_of_placement(asked(constraints="region=mars"), places) is None
    assert placement_warnings(asked(), places) == []
    assert placement_warnings(asked(replicas=3), places) == [
        "3 replicas are wanted, on as many nodes, or machines, and there are 2 in the cluster"
    ]
    assert placement_warnings(asked(constraints="region=mars"), places) == [
        "no node has region=mars",
        "no node meets region=mars: replicas stay where they are until there is one",
    ]
    (doubt,) = placement_warnings(asked(constraints="region=eu", prefer="region=us"), places)
    assert doubt == "no node that may have replicas meets region=us: leases go where they would without it"


@pytest.mark.parametrize(
    ("text", "spelled_as"),
    [
        ("", ""),
        ("  ", ""),
        ("+region=eu", "region=eu"),
        ("machine=host:1", "machine=host:1"),
        ('{"+region=eu": 2,region=us:1, "-machine=host:1"}', '{region=eu: 2, region=us: 1, "-machine=host:1"}'),
        (" region = eu , - machine = m-3 ", "region=eu,-machine=m-3"),
        ("-zone=a,-zone=b,-zone=a", "-zone=a,-zone=b"),
    ],
)
def test_constraints_are_parsed_and_formatted(text: str, spelled_as: str) -> None:
    found = read_constraints("constraints", text)
    assert constraints_text(found) == spelled_as
    assert read_constraints("constraints", spelled_as) == found


@pytest.mark.parametrize(
    ("text", "complaint"),
    [
        ("region", "takes key=value"),
        ("region=", "takes key=value"),
        ("=eu", "takes key=value"),
        ("region=eu,,zone=a", "takes key=value"),
        ("region=eu=us", "takes key=value"),
        ("+-region=eu", "takes key=value"),
        ("[+region=eu]", "takes no list"),
        ("{region=eu: 2", "closing brace"),
        ("{}", "takes key=value"),
        ("{region=eu}", "no number of replicas"),
        ("{region=eu: 0}", "1 to 9 replicas"),
        ("{region=eu: two}", "1 to 9 replicas"),
        ("{-region=eu: 1}", "1 to 9 replicas"),
        ('{"region=eu,zone=a": 1}', "one key=value before each number"),
        ("{region=eu: 1, zone=a: 1}", "only one key"),
        ("{region=eu: 1, -region=eu}", "names region=eu twice"),
        ("{region=eu: 1, region=us}", "lacks the number of replicas for region=us"),
        ("{region=eu: 5, region=us: 5}", "at most 9"),
        ("region=eu,region=us", "can never hold: a node has one region, not both eu and us"),
        ("region=eu,-region=eu", "is both wanted and forbidden"),
        (",".join(f"-zone=z{number}" for number in range(17)), "more than 16"),
    ],
)
def test_unclear_constraints_are_refused(text: str, complaint: str) -> None:
    with pytest.raises(InvalidParameterError, match=complaint):
        read_constraints("constraints", text)


def test_constraints_require_or_exclude_locality_tiers() -> None:
    here = locality("region=eu,zone=a")
    met = [
        text
        for text in ("", "region=eu", "region=us", "-region=us", "zone=a,-machine=m1", "-zone=a")
        if is_met(read_constraints("c", text), here)
    ]
    assert met == ["", "region=eu", "-region=us", "zone=a,-machine=m1"]
