// The icons, each one stroked path on a grid of 16. The five tones differ in shape, not only in colour.

import { h } from "../core/dom.js";

const CIRCLE = "M8 1.75a6.25 6.25 0 1 0 0 12.5 6.25 6.25 0 0 0 0-12.5z";

const PATHS = {
  good: `${CIRCLE}M5.4 8.2l1.8 1.8 3.4-3.8`,
  busy: "M8 1.75a6.25 6.25 0 0 1 0 12.5M4.9 13.4h0M2.6 11.1h0M1.75 8h0M2.6 4.9h0M4.9 2.6h0",
  warn: "M8 2l6.5 11.5h-13zM8 6.5V9M8 11.3h0",
  bad: "M5.4 1.75h5.2l3.65 3.65v5.2l-3.65 3.65H5.4L1.75 10.6V5.4zM6 6l4 4M10 6l-4 4",
  idle: `${CIRCLE}M5.5 8h5`,
  overview: "M1.5 8.5h3l2-5.5 3 10 2-4.5h3",
  project: "M8 2l6 3-6 3-6-3zM2 8l6 3 6-3M2 11l6 3 6-3",
  service: "M8 1.75l5.5 3v6.5l-5.5 3-5.5-3v-6.5zM2.5 4.75l5.5 3 5.5-3M8 7.75v6.5",
  source: "M4.5 2v8.5a1.75 1.75 0 1 0 .01 0M11.5 5.5a1.75 1.75 0 1 0-.01 0c0 3-7 1.5-7 5",
  host: "M2 2.5h12V7H2zM2 9h12v4.5H2zM4.5 4.75h0M4.5 11.25h0",
  route: `${CIRCLE}M2 8h12M8 1.75c-3.5 3.5-3.5 9 0 12.5 3.5-3.5 3.5-9 0-12.5`,
  job: `${CIRCLE}M8 4.5V8l2.3 1.5`,
  volume: "M2.5 4c0-2.8 11-2.8 11 0s-11 2.8-11 0v8c0 2.8 11 2.8 11 0V4M2.5 8c0 2.8 11 2.8 11 0",
  network: "M6 2h4v3.5H6zM2 10.5h4V14H2zM10 10.5h4V14h-4zM8 5.5V8M4 10.5V8h8v2.5",
  event: "M5.5 4H14M5.5 8H14M5.5 12H14M2 4h.5M2 8h.5M2 12h.5",
  audit: "M8 1.75l5.25 2V8c0 3-2.25 5.2-5.25 6.25C5 13.2 2.75 11 2.75 8V3.75zM6 8l1.5 1.5L10.2 6.5",
  terminal: "M2.5 4l4 4-4 4M8.5 12.5h5",
  search: "M7 2.5a4.5 4.5 0 1 0 0 9 4.5 4.5 0 0 0 0-9zM10.5 10.5 14 14",
  copy: "M5.5 5.5h8v8h-8zM10.5 3v-.5h-8v8H3",
  check: "M3 8.5l3.2 3L13 4.5",
  external: "M5 11l6-6M6 5h5v5",
  down: "M4.5 6.5 8 10l3.5-3.5",
  menu: "M2 4h12M2 8h12M2 12h12",
  leave: "M6 2.5H2.5v11H6M6.5 8H14M11 5l3 3-3 3",
  scale: "M5 6l3-3 3 3M5 10l3 3 3-3",
  restart: "M13.3 9.5a5.5 5.5 0 1 1-.3-3.7M13.5 2.3V6H9.8",
  undo: "M5.5 3l-3 3 3 3M2.5 6H10a3.5 3.5 0 0 1 0 7H7",
  stop: "M4 4h8v8H4z",
  start: "M5 3l8 5-8 5z",
  pause: "M5.5 3.5v9M10.5 3.5v9",
};

/** @typedef {keyof typeof PATHS} IconName */

/** @param {IconName} name */
export const icon = (name) =>
  h("svg.icon", { viewBox: "0 0 16 16", "aria-hidden": "true" }, h("path", { d: PATHS[name] }));
