// Says why browsers warn of a certificate from the local CA, and offers the two ways to end that.

import { useLetsEncrypt } from "../actions/certificates.js";
import { h } from "../core/dom.js";
import { may } from "../data/session.js";
import { button } from "../ui/controls.js";
import { notice } from "../ui/layout.js";

/** @param {Api.GetGatewayResponse} gateway @param {Api.RouteStatus[]} routes */
export function certificateAdvice({ settings, root_certificate: root }, routes) {
  if (!routes.some(({ certificates }) => certificates.some(({ issuer }) => issuer === "local"))) return undefined;
  const lacksAcme = settings.acme === "off";
  const advice = lacksAcme
    ? "For a public name, an admin can switch to Let's Encrypt. Otherwise, trust the CA's certificate."
    : "A public name gets another one when its ACME order succeeds. For a local name, trust the CA's certificate.";
  const file = { href: `data:application/x-pem-file,${encodeURIComponent(root)}`, download: "root.pem" };
  return [
    notice(`Browsers warn of a certificate from the cluster's local CA. ${advice}`),
    h(
      "div.actions",
      lacksAcme && may("Services/ConfigureGateway") && button("Use Let's Encrypt", useLetsEncrypt),
      root && h("a.button", file, "Download the CA certificate"),
    ),
  ];
}
