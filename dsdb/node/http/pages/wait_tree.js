// Orders sessions by who waits for whom.  It does not touch the page.

/**
 * Return the sessions that wait or block, each once, and each waiter below its blocker.  sessions: with a pid, and the pids of their blockers.
 * Each gets its `depth`; one that does not wait also gets the number of sessions `behind` it.
 * A blocker that is not among the sessions has only its pid.
 */
export function waitTree(sessions) {
  const byPid = new Map(sessions.map((session) => [session.pid, session]));
  const waiters = new Map();
  for (const { pid, blockers } of sessions) {
    for (const blocker of blockers) {
      if (!byPid.has(blocker)) byPid.set(blocker, { pid: blocker, blockers: [] });
      if (!waiters.has(blocker)) waiters.set(blocker, []);
      waiters.get(blocker).push(pid);
    }
  }
  const placed = new Set();
  const below = (pid, depth) => {
    // All waiters are placed before any of theirs, so that the queue of one lock is a list, not a staircase.
    const own = (waiters.get(pid) ?? []).filter((waiter) => !placed.has(waiter)).sort((a, b) => byPid.get(a).blockers.length - byPid.get(b).blockers.length);
    for (const waiter of own) placed.add(waiter);
    return [{ ...byPid.get(pid), depth, behind: behind(pid) }, ...own.flatMap((waiter) => below(waiter, depth + 1))];
  };
  const behind = (pid) => {
    if (byPid.get(pid).blockers.length) return null;
    const found = new Set(waiters.get(pid));
    for (const each of found) for (const waiter of waiters.get(each) ?? []) found.add(waiter);
    return found.size;
  };
  const blocking = [...waiters.keys()];
  const roots = blocking.filter((pid) => behind(pid) != null).sort((a, b) => behind(b) - behind(a));
  // The members of a deadlock have no root, until the cluster ends one of them.
  return [...roots, ...blocking].flatMap((pid) => {
    if (placed.has(pid)) return [];
    placed.add(pid);
    return below(pid, 0);
  });
}
