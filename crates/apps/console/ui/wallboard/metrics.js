// The key figures: how each is read, formatted and compared with its threshold.

import { UNKNOWN, number, percent, stopwatch } from "../lib/format.js";

/**
 * @typedef {object} Metric
 * @property {"waiting" | "longestWait" | "serviceLevel" | "asa" | "abandonment" | "occupancy" | "csat"} name
 * @property {keyof wallboard.Figures & keyof wallboard.Thresholds} field Its field in the figures and the thresholds.
 * @property {(value: number | Int64 | undefined) => string} format
 * @property {boolean} [isFloor] True if the threshold is a minimum.
 * @property {(figures: wallboard.Figures) => number} [sampleSize] The number of conversations that it is measured on.
 */

/** @param {number} digits @returns {Metric["format"]} */
const basisPoints = (digits) => (value) => percent(value === undefined ? undefined : Number(value) / 10_000, digits);

/** @type {Metric["format"]} */
function score(value) {
  return value === undefined
    ? UNKNOWN
    : number(Number(value) / 100, { minimumFractionDigits: 1, maximumFractionDigits: 2 });
}

/** @param {wallboard.Figures} figures */
const decided = (figures) => Number(figures.answered) + Number(figures.abandoned) + Number(figures.leftMessage);

/** @satisfies {Record<Metric["name"], Metric>} */
export const METRICS = {
  waiting: { name: "waiting", field: "waiting", format: (value) => number(value) },
  longestWait: { name: "longestWait", field: "longestWaitMs", format: stopwatch },
  serviceLevel: {
    name: "serviceLevel",
    field: "serviceLevelBasisPoints",
    format: basisPoints(1),
    isFloor: true,
    sampleSize: decided,
  },
  asa: { name: "asa", field: "asaMs", format: stopwatch, sampleSize: (figures) => Number(figures.answered) },
  abandonment: { name: "abandonment", field: "abandonmentBasisPoints", format: basisPoints(1), sampleSize: decided },
  occupancy: { name: "occupancy", field: "occupancyBasisPoints", format: basisPoints(0) },
  csat: {
    name: "csat",
    field: "csatHundredths",
    format: score,
    isFloor: true,
    sampleSize: (figures) => Number(figures.ratings),
  },
};

/** Returns a figure's value, or undefined if there is nothing to measure. @param {Metric} metric @param {wallboard.Figures} [figures] */
export function metricValue(metric, figures) {
  const value = figures?.[metric.field];
  return value === undefined ? undefined : Number(value);
}

/** @param {Metric} metric @param {wallboard.Figures} [figures] */
export const textOf = (metric, figures) => metric.format(metricValue(metric, figures));

/**
 * Compares a figure with its limit as the alert rule does. A limit of 0 is off.
 * @param {Metric} metric @param {wallboard.Figures | undefined} figures @param {number} limit @param {number} sampleSize
 */
export function judge(metric, figures, limit, sampleSize) {
  const value = metricValue(metric, figures);
  if (!figures || value === undefined) return "unknown";
  if (limit === 0) return "off";
  if (metric.isFloor ? value >= limit : value <= limit) return "met";
  return (metric.sampleSize?.(figures) ?? Infinity) < sampleSize ? "tooFew" : "missed";
}

/** @param {wallboard.NamedFigures[]} rows @param {string} name */
export const figuresOf = (rows, name) => rows.find((row) => row.name === name)?.figures;
