// The list of Git sources.

import { addSource } from "../actions/source-form.js";
import { filter, setFilters, sourceAddress } from "../core/address.js";
import { h } from "../core/dom.js";
import { query } from "../data/query.js";
import { may } from "../data/session.js";
import { worstFirst } from "../data/states.js";
import { followedRef, newestCommit } from "../parts/sources.js";
import { button } from "../ui/controls.js";
import { empty, heading, loaded } from "../ui/layout.js";
import { table } from "../ui/table.js";
import { link, prose, state } from "../ui/text.js";

/** @param {Page} page @returns {View} */
export function open({ signal }) {
  const answer = query("Sources/GetSources", {}, signal);
  const mayAdd = may("Sources/PutSource");
  if (mayAdd && filter("add")) {
    setFilters({ add: "" });
    addSource();
  }
  return () => [
    heading("Sources", {
      summary: "Git branches that the cluster builds and deploys after each push.",
      actions: mayAdd && button("Add a source", addSource),
    }),
    loaded(answer, ({ sources }) =>
      table({
        name: "Sources",
        rows: worstFirst(sources),
        key: ({ project }) => project,
        columns: {
          Project: ({ project }) => link(sourceAddress(project), project),
          State: (source) => state(source.state),
          Follows: ({ options }) => options && followedRef(options),
          "Newest commit": newestCommit,
          Cause: ({ cause, warnings }) => [prose(cause), warnings.map((text) => h("p.warn", "Warning: ", prose(text)))],
        },
        wide: ["Cause"],
        none: empty("No sources yet", "An admin can add a repository that has a Compose file or a Dockerfile."),
      }),
    ),
  ];
}
