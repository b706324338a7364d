"""Random transactions for the clients of a history."""

import random

Program = list[tuple[str, str]]
"""One transaction: (kind, keys) in turn.

Kinds: r read, s read of a span, u locking read and update, w write, d delete; f flush the buffer, p savepoint, b roll back to it;
m open a reader at a mark, a read through it; i insert, q filtered read of a span.  `tests/model/waiting.py` has those that lock.
"""


def programs(rng: random.Random, keys: str, p_flush: float = 0) -> list[Program]:
    """Create three or four client transactions.  p_flush: share of the longer ones that flush their buffer."""
    if len(keys) == 2 and rng.random() < 0.5:  # tight: every cycle of two or three transactions fits
        made: list[Program] = []
        for _ in range(4):
            x, k, m = rng.random(), *rng.sample(keys, 2)
            made.append([("r", k)] if x < 0.35 else [("w", k)] if x < 0.6 else [("r", k), ("w", m)])
        return made
    single = rng.choice((0.1, 0.2, 0.5))
    return [large(rng, keys) if rng.random() < p_flush else program(rng, keys, single) for _ in range(rng.choice((3, 3, 4)))]


def large(rng: random.Random, keys: str) -> Program:
    """Create a transaction that flushes its buffer once or twice, and may roll back to a savepoint."""
    made: Program = [("r", rng.choice(keys))] if rng.random() < 0.5 else []
    write = [("d" if rng.random() < 0.1 else "w", rng.choice(keys)) for _ in range(4)]
    made.append(write[0])
    chance = rng.random()
    if chance > 0.8:
        return made + marked(rng, write)
    rolls_back = chance < 0.5
    if rolls_back:
        made += [("p", ""), write[1]]
    elif rng.random() < 0.5:
        made.append(write[1])
    made.append(("f", ""))
    if rng.random() < 0.3:
        made.append(("r", write[rng.randrange(2)][1]))
    if rolls_back:
        made += [("b", ""), ("r", write[1][1])] if rng.random() < 0.5 else [("b", "")]
    if rng.random() < 0.5:
        made.append(write[2])
    if rng.random() < 0.3:
        made += [("f", ""), ("r", write[2][1])]
    if rng.random() < 0.3:
        made.append(write[3])
    return made


def bulk(rng: random.Random, keys: str) -> Program:
    """Create a transaction that flushes after each of its statements, as one that writes blocks does."""

    def statement() -> Program:
        kinds = rng.choice(("w", "i", "wid"))
        return [*[(rng.choice(kinds), k) for k in rng.sample(keys, rng.choice((1, 2, 2)))], ("f", "")]

    made = rng.choice(([], [("q", keys)], [("r", rng.choice(keys))])) + statement()
    later, key = statement(), made[-2][1]
    made += rng.choice(([], later, [("p", ""), *later, ("b", "")], [("m", ""), *later, ("a", key)]))
    return made + [("r", key)] * (rng.random() < 0.3)


def locking(rng: random.Random, keys: str) -> list[Program]:
    """Create five transactions that lock or write the same few keys, in any order."""
    mix = rng.choice(("U", "UUw", "Uwww", "w", "UF", "UwF", "USS", "USKNw"))
    made = []
    for _ in range(5):
        first, *others = rng.sample(keys, rng.choice((1, 2, len(keys))))
        kind = rng.choice(mix)
        steps = [(kind, first), *[("U" if kind == "F" else rng.choice((kind, mix[0], mix[-1].replace("F", "U"))), k) for k in others]]
        made.append(steps + [("N", first)] * (kind in "SK" and rng.random() < 0.3))
    return made


def marked(rng: random.Random, write: Program) -> Program:
    """Create the steps of a statement that reads at a mark, after the first write, while it writes and flushes."""
    made: Program = [("f", ""), ("m", "")] if rng.random() < 0.5 else [("m", "")]
    made += [("w", write[0][1]), write[1], ("f", "")]
    if rng.random() < 0.4:
        made += [("p", ""), write[2], ("f", ""), ("b", ""), ("f", "")]
    return [*made, ("a", write[0][1]), ("a", write[1][1]), ("r", write[0][1])]


def program(rng: random.Random, keys: str, single: float) -> Program:
    """Create one transaction, or with probability `single` a single read."""
    x = rng.random() if rng.random() > single else 0
    if x == 0:
        return [("r", rng.choice(keys))]
    if x < 0.12:
        return [("r", rng.choice(keys)), ("r", rng.choice(keys))] if x < 0.06 else [("s", keys)]
    if x < 0.32:  # blind writes
        return [("w", k) for k in rng.sample(keys, 2)]
    made: Program = []
    for _ in range(rng.randint(1, 2)):
        y = rng.random()
        if y < 0.25:
            i = rng.randrange(len(keys) - 1)
            made.append(("s", keys[i : rng.randint(i + 2, len(keys))]))
        elif y < 0.4:
            made.append(("u", rng.choice(keys)))
        else:
            made.append(("r", rng.choice(keys)))
    for _ in range(rng.randint(1, 2)):
        made.append(("d" if rng.random() < 0.15 else "w", rng.choice(keys)))
    return made
