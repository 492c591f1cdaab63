// Has Let's Encrypt issue the cluster's certificates.

import { h } from "../core/dom.js";
import { ctl } from "../core/format.js";
import { call } from "../data/api.js";
import { externalLink } from "../ui/text.js";
import { confirmChange } from "./confirm.js";

export function useLetsEncrypt() {
  confirmChange({
    title: "Get certificates from Let's Encrypt",
    verb: "Accept and use",
    body: () => [
      h(
        "p",
        "The cluster orders and renews a certificate for each public host name of every project. Each name must " +
          "point at your hosts, and their ports 80 and 443 must be open to the internet.",
      ),
      h("p", "You accept the terms of service at ", externalLink("https://letsencrypt.org/repository/"), "."),
    ],
    command: () => ctl("gateway", "settings", "acme=letsencrypt"),
    async send(request) {
      await call("Services/ConfigureGateway", { request, settings: { acme: "letsencrypt" } });
      return "The cluster now orders its certificates from Let's Encrypt.";
    },
  });
}
