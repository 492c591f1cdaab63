// Bars that show how much of each host's CPU, memory and fullest disk is in use now.

import { h } from "../core/dom.js";
import { bytes } from "../core/format.js";
import { query } from "../data/query.js";

const REFRESH_MS = 10_000;

/** @param {AbortSignal} signal */
export function hostMeters(signal) {
  const usage = query("History/GetUsage", { nodes_only: true, rate: true }, signal, {
    everyMs: REFRESH_MS,
    followsChanges: false,
  });
  /** @param {Api.Node} node */
  function samplesOf({ info, state }) {
    if (usage.error || state === "down") return [];
    return usage.value?.series.find(({ node, service }) => node === info.id && !service)?.samples.slice(-2) ?? [];
  }
  return {
    /** @param {Api.Node} node */
    cpu(node, label = "") {
      const [before, after] = samplesOf(node);
      if (!after) return undefined;
      const millicores =
        (Number(after.cpu_us) - Number(before.cpu_us)) / (Number(after.at_unix_ms) - Number(before.at_unix_ms));
      return meter(label, millicores / Number(node.info.cpu_millis));
    },
    /** @param {Api.Node} node */
    memory(node, label = "") {
      const sample = samplesOf(node).at(-1);
      return sample && meter(label, Number(sample.memory_bytes) / Number(sample.memory_limit_bytes));
    },
    /** With a label, it shows the share in use instead of the free space. @param {Api.Node} node */
    disk({ info, state }, label = "") {
      if (!usage.value && !usage.error) return undefined;
      const disk = usage.value?.disks?.find(({ node }) => node === info.id)?.disks[0];
      if (usage.error || state === "down" || !disk?.size_bytes) return !label && h("span.muted", "unknown");
      return diskMeter(disk, label);
    },
  };
}

/** @param {Api.Disk} disk */
function diskMeter({ free_bytes = "0", size_bytes }, label = "") {
  return meter(label, 1 - Number(free_bytes) / Number(size_bytes), label ? "" : `${bytes(free_bytes)} free`);
}

/** @param {string} label @param {number} share */
function meter(label, share, text = "") {
  const percent = `${Math.round(100 * Math.min(Math.max(share, 0), 1))}%`;
  return (
    Number.isFinite(share) &&
    h("div.meter", { style: { "--share": percent } }, label && h("span.muted", label, " "), text || percent)
  );
}
