// Divides the points of a chart into columns. A column shows its highest point, so a short spike is not averaged away.

const COLUMNS_MAX = 84;
const STEPS_MIN = 15;
const MINUTE_MS = 60_000;

/** @typedef {{start: number, end: number, stepMs: number, columnMs: number, columns: number}} Axis */
/** @typedef {{at: number, value?: number, last?: number}} Column Its highest point and its last value, if any. */

/**
 * The period of a chart, without a long stretch before its first point or mark.
 * @param {Api.Chart} chart
 * @returns {Axis}
 */
export function axisOf({ until_unix_ms, points, marks }) {
  const stepMs = Number(points[0]?.span_ms ?? MINUTE_MS);
  const end = Math.ceil(Number(until_unix_ms) / stepMs) * stepMs;
  const first = Math.min(...[points[0], marks[0]].map((item) => Number(item?.at_unix_ms ?? end)));
  const steps = Math.max(Math.ceil((end - first) / stepMs), STEPS_MIN);
  const stepsInColumn = Math.ceil(steps / COLUMNS_MAX);
  const [columns, columnMs] = [Math.ceil(steps / stepsInColumn), stepsInColumn * stepMs];
  return { start: end - columns * columnMs, end, stepMs, columnMs, columns };
}

/** @param {Axis} axis @param {number} at */
export const columnAt = ({ start, columnMs }, at) => Math.floor((at - start) / columnMs);

/**
 * @param {Api.ChartPoint[]} points
 * @param {Axis} axis
 * @param {(point: Api.ChartPoint) => string | number | undefined} measure
 */
export function columnsOf(points, axis, measure) {
  /** @type {Column[]} */
  const columns = Array.from({ length: axis.columns }, (_, index) => ({ at: axis.start + index * axis.columnMs }));
  for (const point of points) {
    const [at, value] = [Number(point.at_unix_ms), Number(measure(point))];
    const column = columns[columnAt(axis, at)];
    if (!column || Number.isNaN(value)) continue;
    column.last = value;
    if (value > (column.value ?? -1)) Object.assign(column, { at, value });
  }
  return columns;
}
