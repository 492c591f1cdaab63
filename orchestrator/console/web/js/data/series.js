// Turns the samples of many tasks, each taken at its own times, into one evenly spaced series for a chart.

const STEPS_MIN = 4;
const STEPS_MAX = 20;
const SAMPLE_EVERY_MS = 60_000;
/** Samples further apart than this have a gap between them, in which the node was away. */
const GAP_STEPS_MAX = 3;
/** Nodes take their last samples at slightly different times. Those this close to the end count up to it. */
const END_SLACK_MS = 3000;

/** @typedef {{at_unix_ms: string}} Sample */
/** @typedef {{start: number, end: number, steps: number, spanMs: number}} Period */
/** @typedef {(number | undefined)[]} Values A value for each step; none where nothing was measured. */

/**
 * The part of the last `spanMs` that has samples.
 * @param {{samples: Sample[]}[]} series
 * @param {number} spanMs
 * @param {number} now
 * @returns {Period}
 */
export function periodOf(series, spanMs, now) {
  const times = series.flatMap(({ samples }) => samples.map((sample) => Number(sample.at_unix_ms)));
  const last = times.reduce((one, other) => Math.max(one, other), 0);
  const end = now - last > SAMPLE_EVERY_MS ? now : last;
  const first = times.reduce((one, other) => Math.min(one, other), end - 1);
  const start = Math.max(first, end - spanMs);
  return {
    start,
    end,
    spanMs,
    steps: Math.min(Math.max(Math.round((end - start) / SAMPLE_EVERY_MS), STEPS_MIN), STEPS_MAX),
  };
}

/**
 * For each step, the sum over all series of their mean level in it.
 * @template {Sample} Kind
 * @param {{samples: Kind[]}[]} series
 * @param {Period} period
 * @param {(after: Kind, before: Kind, seconds: number) => number} level The level between two samples.
 * @returns {Values}
 */
export function levels(series, { start, end, steps, spanMs }, level) {
  const stepMs = (end - start) / steps;
  /** @type {Values} */
  const sums = Array(steps).fill(undefined);
  for (const { samples } of series) {
    for (let index = 1; index < samples.length; index++) {
      const [before, after] = [samples[index - 1], samples[index]];
      const [from, to] = [Number(before.at_unix_ms), Number(after.at_unix_ms)];
      if (to <= from || to - from > GAP_STEPS_MAX * Math.max(spanMs / STEPS_MAX, SAMPLE_EVERY_MS)) continue;
      const value = level(after, before, (to - from) / 1000);
      // Otherwise a series that is sampled a little later than the others would look like a rise.
      const since = index === 1 && from - start < Math.max(stepMs, SAMPLE_EVERY_MS) ? start : from;
      const until = index === samples.length - 1 && end - to < END_SLACK_MS ? end : to;
      for (let step = 0; step < steps; step++) {
        const overlap = Math.min(until, start + (step + 1) * stepMs) - Math.max(since, start + step * stepMs);
        if (overlap > 0) sums[step] = (sums[step] ?? 0) + (value * overlap) / stepMs;
      }
    }
  }
  return sums;
}

/**
 * For each step, how much a counter grows in a second. One that has fallen has begun again at 0.
 * @template {Sample} Kind
 * @param {{samples: Kind[]}[]} series
 * @param {Period} period
 * @param {(sample: Kind) => string | number} counter
 */
export function rates(series, period, counter) {
  return levels(series, period, (after, before, seconds) => {
    const [earlier, later] = [Number(counter(before)), Number(counter(after))];
    return (later < earlier ? later : later - earlier) / seconds;
  });
}
