// Adds a host name to a source, or removes one. The source's other settings stay as they are.

import { h } from "../core/dom.js";
import { hostEntry, targetOf } from "../data/needs.js";
import { gateway } from "../data/problems.js";
import { DNS_ADVICE } from "../parts/questions.js";
import { textField } from "../ui/controls.js";
import { confirmChange } from "./confirm.js";
import { commandOf, formOf, settingsOf, storeSource, withOptions } from "./source-fields.js";

/** @param {Api.SourceSummary} source */
const effect = ({ state }) =>
  ["paused", "overridden"].includes(state)
    ? `The source is ${state}, so this takes effect at the project's next deploy.`
    : "The newest commit is deployed with this change.";

/** @param {Api.SourceSummary} source @param {string[]} services Those that are deployed. */
export function addHostName(source, services) {
  const settings = settingsOf(formOf(source));
  const texts = { service: services.length === 1 ? services[0] : "", port: "", host: "" };
  const entry = () => hostEntry(targetOf({ service: texts.service.trim(), port: texts.port }), texts.host);
  /** A name that is given again gets the new service and port. @param {string} other */
  const stays = (other) => !other.includes("=") || other.split("=")[1] !== entry().split("=")[1];
  const hosts = () => [...new Set([...settings.options.hosts.filter(stays), entry()])];
  const changed = () => withOptions(settings, { hosts: hosts() });
  const zone = gateway.value?.zone?.name;
  /** @param {keyof typeof texts} name @param {string} label @param {Props & {hint?: string}} props */
  const field = (name, label, props) =>
    textField(`new-${name}`, label, {
      ...props,
      value: texts[name],
      set(text) {
        texts[name] = text;
      },
    });
  confirmChange({
    title: `Add a host name to ${source.project}`,
    verb: "Add",
    body: () => [
      field("host", "Host name", {
        autofocus: true,
        placeholder: "app.example.com",
        hint: zone ? `If you leave it empty, the service gets a name in \`${zone}\`.` : DNS_ADVICE,
      }),
      field("service", "Service", { list: "deployed-services" }),
      h(
        "datalist",
        { id: "deployed-services" },
        services.map((value) => h("option", { value })),
      ),
      field("port", "Port", {
        inputmode: "numeric",
        pattern: "[0-9]{1,5}",
        hint: "The container's port. You can leave it empty if the service has only one.",
      }),
      h("p", `The port is served under HTTPS, and is no longer published. ${effect(source)}`),
    ],
    command: () => (texts.service.trim() && (zone || texts.host.trim()) ? commandOf(changed()) : ""),
    async send(request) {
      const { notes = [] } = await storeSource(changed(), request);
      return ["Added the host name.", ...notes].join("\n");
    },
  });
}

/** @param {Api.SourceSummary} source @param {string} entry @param {string} name */
export function removeHostName(source, entry, name) {
  const settings = settingsOf(formOf(source));
  const changed = withOptions(settings, { hosts: settings.options.hosts.filter((other) => other !== entry) });
  const port = "A port that is left without a host name is published again, if the Compose file publishes it.";
  confirmChange({
    title: `Remove ${name} from ${source.project}`,
    verb: "Remove",
    isDisruptive: true,
    body: () => h("p", `The name will no longer be served. ${port} ${effect(source)}`),
    command: () => commandOf(changed),
    async send(request) {
      const { notes = [] } = await storeSource(changed, request);
      return [`Removed ${name}.`, ...notes].join("\n");
    },
  });
}
