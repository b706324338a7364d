"""Runs one history from a seed: creates the world and its clients, runs them, ends all faults and checks the result."""

from tests.model.gateway import Client, Gateway
from tests.model.levels import LEVELS, MixedGateway, mixed_programs
from tests.model.rules import LEVEL_RULES, NEWEST_RULES, NODE_RULES
from tests.model.verdict import verdict
from tests.model.workload import programs
from tests.model.world import World


def history(
    seed: int, off: frozenset[str] = frozenset(), trace: bool = False, is_mixed: bool = False, gateways: type[Gateway] = Gateway
) -> tuple[str | None, World, list[Client]]:
    """Run one history without the rules `off`.  Returns the kind of violation or None, the world at its end, and the clients.

    is_mixed: the clients have different isolation levels, as they also do if a rule about levels is removed.
    """
    world = World(seed, off, trace)
    world.has_nodes = gateways is Gateway and (not off.isdisjoint(NODE_RULES | NEWEST_RULES) if off else seed % 3 == 2)
    rng = world.rng
    if is_mixed or not off.isdisjoint(LEVEL_RULES):
        gateway: Gateway = MixedGateway(world)
        first = [Client(0, [("w", k) for k in world.keys])]
        # Existence checks need rows.
        world.start(gateway.run(first[0]), first[0])
        world.run()
        clients = [Client(number, program) for number, program in enumerate(mixed_programs(rng, world.keys, world.p_flush), 1)]
        for client in clients:
            client.level = rng.choice((*LEVELS, LEVELS[-1]))
    else:
        gateway, first = gateways(world), []
        made = programs(rng, world.keys, world.p_flush)
        if world.drill:
            made[:2] = [[("w", k) for k in rng.sample(world.keys, 2)] for _ in range(2)]
        clients = [Client(number, program) for number, program in enumerate(made)]
    for client in clients:
        if rng.random() < world.p_crash:
            client.crash_at = rng.randint(4, 30)
        client.slow = rng.random() < world.p_slow
        world.start(gateway.run(client), client)
    for _ in range(world.janitors):
        if rng.random() < world.p_janitor:
            world.start(gateway.janitor(rng.randint(2, 40 if world.drill else 12)))
    # Start some clients later, so that some transactions follow others in real time.
    held = [event for event in world.events if rng.random() < 0.4]
    world.events[:] = [event for event in world.events if event not in held]
    world.late.extend(held)
    world.run()
    # All messages have arrived.  Now clean up with normal requests.
    world.quiet()
    if not world.problem:
        world.start(gateway.sweep())
        world.run()
    clients = first + clients
    return verdict(world, clients), world, clients
