// What takes the space on a host's disks, and what a project uses on all hosts.

import { h } from "../core/dom.js";
import { bytes, count, duration, figure } from "../core/format.js";
import { query } from "../data/query.js";
import { facts, gaps, loaded, section } from "../ui/layout.js";
import { aside, command } from "../ui/text.js";

const PACE = { everyMs: 20_000, followsChanges: false };
const TOO_OLD = "The cluster's version is too old to tell this; upgrade its servers.";

/** @type {Record<string, string>} */
const TITLES = {
  volumes: "Volumes",
  "host-paths": "Host paths",
  images: "Images",
  "build-cache": "Build cache",
  containers: "Files in containers",
  logs: "Logs",
  copies: "Standby and backup copies",
  wherry: "Wherry's own data",
  other: "Other files",
};

/** @param {Api.DataSize | undefined} size */
const sizeText = (size) => (size ? `${size.partial ? "over " : ""}${bytes(size.bytes)}` : "unknown");

/** @param {Api.DiskPart[]} parts */
const sizesOf = (parts) =>
  parts
    .filter(({ size }) => !size || size.partial || Number(size.bytes) > 0)
    .map(({ kind, size }) => [TITLES[kind] ?? kind, sizeText(size)]);

/** @param {Api.NodeInfo} host @param {AbortSignal} signal */
export function hostDisks({ id }, signal) {
  const usage = query("History/GetUsage", { node: id, nodes_only: true, disk_contents: true }, signal, PACE);
  const content = () => loaded(usage, ({ disks }) => (disks?.[0] ? disksOf(disks[0]) : aside(TOO_OLD)));
  return () => section("Disk", h("div.stack", content()));
}

/** @param {Api.NodeDisks} node */
function disksOf({ disks, advice, problems, parts_age_ms }) {
  return [
    disks.length > 0 ? disks.map(diskCard) : h("p", "The free space is unknown."),
    parts_age_ms !== undefined && aside(`The parts were measured ${duration(Number(parts_age_ms))} ago.`),
    advice.map(({ what, bytes: size, command: line, safe }) => [
      h(
        "p",
        safe ? "It is safe to delete " : "Unless a build or somebody else needs them, delete ",
        `${what} (about ${bytes(size)}). On this host, run:`,
      ),
      command(line),
    ]),
    gaps(problems),
  ];
}

/** @param {Api.Disk} disk */
function diskCard({ path, size_bytes, free_bytes = "0", parts }) {
  const free = size_bytes ? `${bytes(free_bytes)} of ${bytes(size_bytes)}` : "unknown";
  return h(
    "div.card.padded",
    facts({ Free: h("strong", free), Directory: path && h("span.mono", path), ...Object.fromEntries(sizesOf(parts)) }),
  );
}

/** @param {string} project @param {AbortSignal} signal */
export function projectUsage(project, signal) {
  const usage = query("History/GetUsage", { project, project_sums: true }, signal, PACE);
  const content = () =>
    loaded(usage, ({ projects, problems }) => [
      projects?.[0] ? sumsCard(projects[0]) : aside(TOO_OLD),
      gaps(problems.map((problem) => `Measurements may be missing: ${problem}`)),
    ]);
  return () => section("Usage", h("div.stack", content()));
}

/** @param {Api.ProjectUsage} sums */
function sumsCard({ tasks, cpu_millis, memory_bytes, partial, disk, parts }) {
  const over = partial ? "over " : "";
  const listed = sizesOf(parts).map(([title, size]) => `${title}: ${size}`);
  return h(
    "div.card.padded",
    facts({
      Running: count(tasks, "task"),
      CPU: cpu_millis === undefined ? "unknown" : `${over}${figure(Number(cpu_millis) / 10)}% of a core`,
      Memory: memory_bytes === undefined ? "unknown" : `${over}${bytes(memory_bytes)}`,
      Disk: [h("div", sizeText(disk)), aside(listed.join(" · "))],
    }),
  );
}
