// Shows releases: who made each, when, and what it changed.

import { projectAddress } from "../core/address.js";
import { h } from "../core/dom.js";
import { shorten } from "../core/format.js";
import { isRollback } from "../data/compat.js";
import { worstFirst } from "../data/states.js";
import { empty, lines } from "../ui/layout.js";
import { age, aside, link, prose, state } from "../ui/text.js";

const SERVICES_MAX = 12;
const FIELDS_MAX = 12;
const VALUE_LENGTH_MAX = 300;

const none = () => empty("No releases to show", "Each `ctl apply` that changes something makes a release.");

/**
 * The worst outcome among a release's services.
 * @param {Api.ProjectRelease} release
 */
function outcomeOf(release) {
  const { services } = release;
  // The release that a rollback makes has the same outcome as the one that failed.
  /** @type {Record<string, string>} */
  const words = { running: "updating", "rolled-back": isRollback(release) ? "done" : "rolled-back" };
  const [worst] = worstFirst(
    services.filter(({ outcome }) => outcome).map(({ outcome }) => ({ state: words[outcome] ?? outcome })),
  );
  return worst && state(worst.state);
}

/** @param {Api.ProjectRelease} release */
const origin = ({ what, who, source }) => [prose(what), who && ` by ${who}`, source && ` · ${source.summary}`];

/**
 * A line for each release.
 * @param {Api.GetReleasesResponse} answer
 */
export function recentReleases({ releases }) {
  if (releases.length === 0) return none();
  return h(
    "ol.card.rows",
    releases.map((release) => {
      const name = `${release.project} release ${release.number}`;
      return h(
        "li",
        { key: name },
        h("div.grow", link(`${projectAddress(release.project)}/releases`, name), h("small", origin(release))),
        h("div.end", outcomeOf(release), h("small", age(release.at_unix_ms))),
      );
    }),
  );
}

/**
 * Each release with its changes, field by field.
 * @param {Api.ProjectRelease[]} releases
 */
export function releaseHistory(releases) {
  if (releases.length === 0) return none();
  return h(
    "ol.timeline",
    { "aria-label": "Releases" },
    releases.map((release) =>
      h(
        "li",
        { key: release.number },
        h("div.title", h("h2", `Release ${release.number}`), outcomeOf(release)),
        h("p.muted", origin(release), " · ", age(release.at_unix_ms)),
        release.services.length > 0 && h("div.card.changes", lines(release.services.map(serviceChanges), SERVICES_MAX)),
        release.changes_unknown && aside("Its changes are unknown, because the release before it is no longer kept."),
        release.cut && aside("Some changes are left out."),
      ),
    ),
  );
}

/** @param {Api.ReleasedService} released */
function serviceChanges({ service, change, fields, cause }) {
  return [
    h("p", h("strong", service), " ", h("span.muted", change)),
    h("div", lines(fields.map(fieldChange), FIELDS_MAX), aside(cause)),
  ];
}

/** @param {Api.FieldChange} change */
function fieldChange({ field, before, after, hidden }) {
  return h(
    "div.difference",
    h("span", field),
    hidden
      ? h("span.muted", "value hidden")
      : [
          before !== undefined && h("del.bad", `− ${shorten(before, VALUE_LENGTH_MAX)}`),
          after !== undefined && h("ins.good", `+ ${shorten(after, VALUE_LENGTH_MAX)}`),
        ],
  );
}
