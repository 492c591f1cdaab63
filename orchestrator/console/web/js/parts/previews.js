// The previews of a project, or on a preview's own page, that preview.

import { projectAddress, sourceAddress } from "../core/address.js";
import { isSettled } from "../data/states.js";
import { empty, lines, section } from "../ui/layout.js";
import { table } from "../ui/table.js";
import { age, aside, externalLink, link, state } from "../ui/text.js";

/** @param {string} project @param {Api.GetPreviewsResponse} answer */
export function previewsOf(project, { policies, previews }) {
  if (policies.length === 0 && previews.length === 0) return undefined;
  const parent = previews.find((preview) => preview.project === project)?.parent;
  return section(parent ? `Preview of ${parent}` : "Previews", [
    table({
      name: "Previews",
      rows: previews.toSorted((one, other) => Number(other.created_at_unix_ms) - Number(one.created_at_unix_ms)),
      key: (preview) => preview.project,
      columns: {
        Preview: (preview) => link(addressOf(preview), preview.name),
        State: (preview) => [state(preview.state), !isSettled(preview.state) && aside(preview.cause)],
        Links: ({ urls }) => lines(urls.map(({ url }) => externalLink(url))),
        Created: (preview) => age(preview.created_at_unix_ms),
        Expires: (preview) => age(preview.expires_at_unix_ms),
      },
      wide: ["Links"],
      none: empty("No previews", "Open a pull request, or run `ctl apply --preview NAME`."),
    }),
    policies.flatMap(({ notices }) => notices).map(aside),
  ]);
}

/**
 * Before its first release, only its source has a page.
 * @param {Api.PreviewSummary} preview
 */
const addressOf = ({ project, urls, pull_request: number }) =>
  number && urls.length === 0 ? sourceAddress(project) : projectAddress(project);
