// Turns rows of system.node_history into points at regular times.  It does not touch the page.
//
// Nodes take their samples at different moments, and older samples are longer.  So each sample is divided among the steps that it overlaps.

const STEPS = 180;
const RECENT_S = 3600;
const KEPT_S = 12 * 3600;
/** A shorter part of a step gives no rate worth drawing. */
const COVERED_S_MIN = 2;
const RATES = ["statements", "conflicts", "restarts", "processor"];

/**
 * Add new samples to the known ones, by node.  Those of a node that is down or has restarted stay.  Times are seconds since the epoch.
 * The clocks of nodes may differ, so each node's samples are shifted until the last one ends now.
 */
export function remember(known, samples, now) {
  const fresh = new Map();
  for (const sample of samples.toSorted((a, b) => a.ended - b.ended)) {
    if (!fresh.has(sample.node_id)) fresh.set(sample.node_id, []);
    fresh.get(sample.node_id).push(sample);
  }
  for (const [node, unshifted] of fresh) {
    const own = unshifted.map((sample) => ({ ...sample, ended: sample.ended + now - unshifted.at(-1).ended }));
    const began = own[0].ended - own[0].seconds;
    known.set(node, [...(known.get(node) ?? []).filter(({ ended, seconds }) => ended - seconds / 2 < began), ...own]);
  }
  for (const [node, own] of known) {
    const kept = own.filter(({ ended }) => ended > now - KEPT_S);
    if (kept.length) known.set(node, kept);
    else known.delete(node);
  }
}

/** Return the steps of the span that ends now: the start of the first, the length of each, and their number.  A step that has just begun is left out. */
export function timeAxis(now, span) {
  const step = Math.max(span > RECENT_S ? 120 : 10, span / STEPS);
  const first = Math.floor((now - span) / step) * step;
  return { first, step, count: Math.floor((now - first - COVERED_S_MIN) / step) + 1, now };
}

/** Return a node's point for each step; null where it has no samples.  The RATES are per second. */
export function pointsOf(samples, { first, step, count }) {
  const sums = Array(count).fill(null);
  for (const sample of samples) {
    const began = sample.ended - sample.seconds;
    for (let at = Math.max(0, Math.floor((began - first) / step)); at < count && first + at * step < sample.ended; at += 1) {
      const overlap = Math.min(sample.ended, first + (at + 1) * step) - Math.max(began, first + at * step);
      if (overlap <= 0) continue;
      const sum = sums[at] ??= { seconds: 0, statements: 0, conflicts: 0, restarts: 0, processor: 0, memory: null, disk: null, latencies: [] };
      const share = overlap / sample.seconds;
      sum.seconds += overlap;
      sum.statements += share * sample.statements;
      sum.conflicts += share * sample.conflicts;
      sum.restarts += share * sample.restarts;
      sum.processor += share * sample.processor_s;
      if (sample.memory_bytes != null) sum.memory = Math.max(sum.memory, sample.memory_bytes);
      sum.disk = sample.disk_bytes;
      for (const [low, high, runs] of sample.latencies) sum.latencies.push([low, high, share * runs]);
    }
  }
  return sums.map((sum) => sum?.seconds >= COVERED_S_MIN ? { ...sum, ...Object.fromEntries(RATES.map((name) => [name, sum[name] / sum.seconds])) } : null);
}

/** Return the points of several nodes together. */
export function together(nodes, { count }) {
  return Array.from({ length: count }, (_, at) => {
    const points = nodes.map((each) => each[at]).filter(Boolean);
    if (!points.length) return null;
    const sum = (name) => points.reduce((total, point) => point[name] == null ? total : total + point[name], null);
    const sums = [...RATES, "memory", "disk"].map((name) => [name, sum(name)]);
    return { ...Object.fromEntries(sums), latencies: points.flatMap((point) => point.latencies) };
  });
}

/** Estimate a quantile from buckets [from, to, count], as Prometheus does; null without a count.  The last bucket has no upper bound. */
export function quantile(latencies, share) {
  const buckets = new Map();
  for (const [low, high, runs] of latencies) buckets.set(low, [low, high ?? low, runs + (buckets.get(low)?.[2] ?? 0)]);
  let left = share * latencies.reduce((total, [, , runs]) => total + runs, 0);
  for (const [low, high, runs] of [...buckets.values()].sort(([a], [b]) => a - b)) {
    if (left <= runs) return low + (high - low) * left / runs;
    left -= runs;
  }
  return null;
}
