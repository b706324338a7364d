"""Copies of a shared map are independent, and know their differences."""

import random

from dsdb.sql.catalog.shared_map import BUCKETS, SharedMap


def test_a_tree_of_copies_agrees_with_dictionaries() -> None:
    chance = random.Random(1)
    versions = [(SharedMap[int, object](), dict[int, object]())]
    for _ in range(100):
        base, known = chance.choice(versions)
        copied, model = SharedMap(base), dict(known)
        for _ in range(5):
            key = chance.randrange(4) + BUCKETS * chance.randrange(4)
            model[key] = chance.choice([None, object(), object()])
            copied.put(key, model[key])
        versions.append((copied, {key: value for key, value in model.items() if value is not None}))
    for shared, model in versions:
        other, known = chance.choice(versions)
        assert {key: shared.get(key, None) for key in shared} == model
        assert set(shared.values_not_in(other)) == {*model.values()} - {*known.values()}
