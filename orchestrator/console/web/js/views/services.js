// The list of a project's services.

import { serviceAddress } from "../core/address.js";
import { h } from "../core/dom.js";
import { figure } from "../core/format.js";
import { servicesOf, worstFirst } from "../data/states.js";
import { projectFrame } from "../parts/frame.js";
import { searched, searchField } from "../ui/controls.js";
import { empty } from "../ui/layout.js";
import { table } from "../ui/table.js";
import { link, prose, state } from "../ui/text.js";

/** @param {Page} page @returns {View} */
export function open(page) {
  return (snapshot) =>
    projectFrame(snapshot, page, () =>
      h(
        "div.stack",
        h("div.actions", searchField("Search services")),
        table({
          name: "Services",
          rows: worstFirst(
            searched(servicesOf(snapshot, page.project), (service) => [
              service.key.service,
              service.state,
              service.image,
            ]),
          ),
          key: ({ key }) => key.service,
          columns: {
            Service: ({ key }) => link(serviceAddress(key), key.service),
            State: (service) => state(service.state),
            Reason: (service) => prose(service.reason),
            Ready: ({ ready, replicas }) => `${figure(ready)} of ${figure(replicas)}`,
            Address: (service) => service.address,
            Image: (service) => service.image,
          },
          wide: ["Reason", "Image"],
          none: empty("This project has no services", "Add one to its Compose file, and apply that.", "ctl apply"),
        }),
      ),
    );
}
