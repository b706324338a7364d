"""Runs one history from a seed: creates the world and its clients, runs them, ends all faults and checks the result."""

from tests.model.gateway import Client
from tests.model.levels import LEVELS, SERIALIZABLE, mixed_programs
from tests.model.profiles import PROFILES, Profile
from tests.model.read_leases import renew_leases
from tests.model.replaying import ReplayingGateway
from tests.model.sql_rules.actors import Actors
from tests.model.verdict import verdict
from tests.model.waiting import WaitingGateway
from tests.model.workload import bulk, locking, program, programs
from tests.model.world import World


def history(
    profile: str, seed: int, off: frozenset[str] = frozenset(), trace: bool = False
) -> tuple[str | None, World | Actors, list[Client]]:
    """Run one history without the clauses `off`.  Returns the kind of violation or None, the world at its end, and the clients."""
    if not isinstance(parts := PROFILES[profile], Profile):
        actors = parts(seed, off)
        return actors.violation(), actors, []
    world = World(seed, off, parts, trace)
    rng, gateway, first = world.rng, (WaitingGateway if world.profile.waits else ReplayingGateway)(world), []
    if world.profile.levels and not world.profile.exclusion:
        # Existence checks need rows.
        first = [Client(0, [("w", k) for k in world.keys], SERIALIZABLE)]
        world.start(gateway.run(first[0]), first[0])
        world.run()
    if world.profile.read_leases and world.chance(0.6):
        # Otherwise the first transactions would never meet a read lease.
        for key in rng.sample(world.keys, 2):
            group = world.at[key].group
            group.ask(rng.choice((None, *group.followers())), key)
        world.run()
    clients = draw_clients(world)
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
    for key in rng.choices(world.keys, k=2) if world.profile.read_leases else ():
        world.start(renew_leases(world.at, key))
    world.run()
    # All messages have arrived.  Now clean up with normal requests.
    world.quiet()
    world.start(gateway.sweep())
    world.run()
    clients = first + clients
    return verdict(world, clients), world, clients


def draw_clients(world: World) -> list[Client]:
    """Draw three to six transactions."""
    rng, profile = world.rng, world.profile
    is_bulk = profile.blocks and world.chance(0.2 if profile.speculation else 0.9)
    if profile.waits:
        return [Client(number, steps) for number, steps in enumerate(locking(rng, world.keys[:3]))]
    if profile.exclusion:
        return [Client(number, [("x", k), ("w", k)], rng.choice(LEVELS)) for number, k in enumerate(world.keys)]
    if profile.levels:
        made = mixed_programs(rng, world.keys, 0.9 if is_bulk else world.p_flush)
        clients = [Client(number, steps, rng.choice((*LEVELS, LEVELS[-1]))) for number, steps in enumerate(made, 1)]
        if profile.replays:
            clients.append(Client(clients[-1].id + 1, program(rng, world.keys, 0)))
    else:
        made = programs(rng, world.keys, world.p_flush)
        if is_bulk:
            made[:2] = [bulk(rng, world.keys) for _ in range(2)]
        elif world.drill:
            made[:2] = [[("w", k) for k in rng.sample(world.keys, 2)] for _ in range(2)]
        clients = [Client(number, steps) for number, steps in enumerate(made)]
    for client in clients:
        client.replays = profile.replays and client.level is None and (not profile.speculation or world.chance(0.4))
    if profile.latched_reads:
        clients.append(Client(clients[-1].id + 1, [("r", k) for k in rng.sample(world.keys, 2)]))
    return clients
