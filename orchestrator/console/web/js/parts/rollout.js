// Shows a service's update, slot by slot.

import { steerUpdate } from "../actions/service.js";
import { serviceAddress } from "../core/address.js";
import { h } from "../core/dom.js";
import { count, figure } from "../core/format.js";
import { now } from "../data/cluster.js";
import { may } from "../data/session.js";
import { toneOf } from "../data/states.js";
import { button } from "../ui/controls.js";
import { lines } from "../ui/layout.js";
import { age, aside, link, prose, state } from "../ui/text.js";

const SLOTS_MAX = 24;
/** A finished update stays this long, so that its end can be seen. */
const LINGER_MS = 20_000;

/** @type {Record<string, string>} */
const SLOT_WORDS = { waits: "waiting", begun: "starting", ready: "monitoring" };

/** @param {Api.Service} service */
export function hasUpdate({ rollout }) {
  if (!rollout || rollout.slots.length === 0) return false;
  return !["done", "rolled-back"].includes(rollout.state) || now() - Number(rollout.ended_at_unix_ms) < LINGER_MS;
}

/** @param {Api.Service} service */
export function rolloutCard({ key, rollout }) {
  if (!rollout) return undefined;
  const { slots, canary } = rollout;
  const done = slots.filter((slot) => slot.state === "done").length;
  // Of many slots, those around the first unfinished one are shown.
  const first = Math.max(0, Math.min(slots.findIndex((slot) => slot.state !== "done") - 2, slots.length - SLOTS_MAX));
  const goal = Number(rollout.restored_release)
    ? ` back to release ${rollout.restored_release}`
    : ` to release ${rollout.release}`;
  const verb = rollout.state === "paused" ? "Resume" : "Pause";
  const canSteer = may("Control/SteerRollout", key.project) && ["running", "paused"].includes(rollout.state);
  const causes = slots
    .filter(({ cause }) => cause && !rollout.cause.includes(cause))
    .map(({ slot, cause }) => `Slot ${slot}: ${cause}`);
  return h(
    "div.card.padded.stack",
    { key: key.service },
    h(
      "div.title",
      h(
        "div.titles",
        h("h3", link(serviceAddress(key), key.service), goal),
        h("small", `${figure(done)} of ${count(slots.length, "slot")} done · began `, age(rollout.began_at_unix_ms)),
      ),
      state(rollout.state === "running" ? "updating" : rollout.state),
      canSteer && canary && button("Promote", () => steerUpdate(key, "Promote"), "start"),
      canSteer && canary && button("Abort", () => steerUpdate(key, "Abort"), "undo"),
      canSteer && button(verb, () => steerUpdate(key, verb), verb === "Pause" ? "pause" : "start"),
    ),
    h("ol.slots", { "aria-label": `Slots of ${key.service}` }, slots.slice(first, first + SLOTS_MAX).map(slotTile)),
    slots.length > SLOTS_MAX && aside(`${count(slots.length - SLOTS_MAX, "other slot")} not shown.`),
    canary && h("p", `The new version gets ${canary.percent}% of the requests: ${canary.summary}.`),
    lines(rollout.canary_results.slice(-3)),
    rollout.cause && h("p", prose(rollout.cause)),
    lines(causes, 3),
    rollout.stop_first && aside(`Old tasks stop first: ${rollout.stop_first}`),
  );
}

/** @param {Api.RolloutSlot} slot */
function slotTile({ slot, state: word }) {
  const tone = word === "ready" ? "busy" : toneOf(word);
  return h("li", { key: slot, class: tone }, h("small", `Slot ${slot}`), state(SLOT_WORDS[word] ?? word, tone));
}
