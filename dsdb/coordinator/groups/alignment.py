"""Plans the moves that bring the ranges of a group to the same stores.

A group goes to its target, if the balance of load has given it one.  Otherwise it follows its *head*, the range with the lowest id.  So
repair, balance and scattering need only move the head, and a new coordinator finishes what the last one began.

Invariants:
- Each move brings a range closer to its group's site, and passes `safety`.  A range that needs repair gets that first.
- Replicas that a lease waits for move before other replicas, because transactions cost more while the leases of a group are apart.
"""

from collections.abc import Iterator

from dsdb.coordinator.balance import fits
from dsdb.coordinator.plan_context import PlanContext
from dsdb.coordinator.view import RangeView, Site, StoreState, StoreView, is_joint, site_of, voters_of
from dsdb.kv.ids import StoreId


def align_groups(context: PlanContext) -> Iterator[None]:
    """Plan the next moves of groups that are apart or not at their targets.  Yields between slices of work."""
    view = context.view
    strays: list[tuple[RangeView, Site, str]] = []
    for head in sorted(view.apart | view.targets.keys()):
        members = view.group_of(head)
        site, reason = view.targets.get(head) or (site_of(members[0]) if members else None, f"it belongs to group {head}")
        away = [member for member in members if site_of(member) != site]
        if not away:
            view.apart.discard(head)
            view.targets.pop(head, None)
        elif site is not None and (head in view.targets or _is_free(context, members[0])):
            strays += [(member, site, reason) for member in away]
            yield
    for number, (member, site, reason) in enumerate(sorted(strays, key=lambda stray: stray[0].leaseholder == stray[1].leaseholder)):
        if _is_free(context, member):
            _approach(context, member, site, reason)
        if number % 64 == 63:
            yield


def _is_free(context: PlanContext, range_view: RangeView) -> bool:
    leaseholder = context.view.stores.get(range_view.leaseholder or StoreId(0))
    is_changing = range_view.desc.range_id in context.busy or range_view.is_changing or is_joint(range_view.desc)
    return leaseholder is not None and leaseholder.state is StoreState.LIVE and not is_changing


def _approach(context: PlanContext, range_view: RangeView, site: Site, reason: str) -> None:
    """Plan one move of a range towards a site."""
    voters, holder = voters_of(range_view.desc), range_view.leaseholder
    if site.leaseholder != holder and site.leaseholder in voters:
        _transfer(context, range_view, site.leaseholder, reason)
        return
    if range_view.desc.range_id in context.view.faulty or len(voters) != len(site.voters):
        return
    if (exchange := _next_exchange(context, range_view, site)) is None:
        return
    source, target = exchange
    if source.store_id == holder and any(_transfer(context, range_view, to, reason) for to in voters if to in site.voters):
        return
    if context.has_room and holder not in context.sending and target.store_id not in context.receiving:
        context.change(range_view, reason, add=(target,), remove=(source.store_id,))


def _next_exchange(context: PlanContext, range_view: RangeView, site: Site) -> tuple[StoreView, StoreView] | None:
    """Choose a replica outside a site, and a store of the site to replace it.  The leaseholder leaves last, and the new one comes first."""
    stores, voters, holder = context.view.stores, voters_of(range_view.desc), range_view.leaseholder
    missing = [store for store in context.takers if store.store_id in site.voters and store.store_id not in voters]
    surplus = [stores[store_id] for store_id in voters if store_id not in site.voters and store_id in stores]
    if site.leaseholder != holder:
        missing = [store for store in missing if store.store_id == site.leaseholder]
    for source in sorted(surplus, key=lambda store: store.store_id == holder):
        for target in missing:
            if fits(context, range_view, source, target) and context.is_safe(range_view, add=(target,), remove=(source.store_id,)):
                return source, target
    return None


def _transfer(context: PlanContext, range_view: RangeView, to: StoreId, reason: str) -> bool:
    """Plan to transfer a lease, if the plan has room for that.  Return whether the store may have it."""
    if not context.may_lead(range_view, to):
        return False
    if context.transfers < context.settings.transfers_max:
        context.transfer(range_view, to, reason)
    return True
