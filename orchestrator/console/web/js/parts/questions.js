// The questions about what a commit needs: variables, missing files, writable directories, permissions and host names.

import { h } from "../core/dom.js";
import {
  answeredValue,
  filesLeftOut,
  isRouted,
  missingEnvFiles,
  modeOf,
  otherPasted,
  paste,
  targetOf,
} from "../data/needs.js";
import { checkbox, textField } from "../ui/controls.js";
import { aside, prose } from "../ui/text.js";

/** @typedef {import("../data/needs.js").Answers} Answers */

/** @type {Record<string, string>} */
const MODES = {
  send: "For source code and configuration. Each commit replaces it, and what a container writes there is lost.",
  fill: "For initial data. A new volume starts with a copy of it, and later commits do not change the volume.",
  empty: "For data. A new volume starts empty, and keeps what containers write.",
  host: "For data that is on a node already. Its services run on that node.",
};

export const DNS_ADVICE = "Point its DNS record at one of your hosts.";

/** @param {string} title @param {Child[]} content */
const topic = (title, ...content) => h("section", { "aria-label": title }, h("h3", title), content);

/** @param {Api.SourceNeeds} needs @param {Answers} answers @returns {Child[]} */
export const questions = (needs, answers) => [
  needs.hosts.length > 0 && hosts(needs, answers),
  (needs.variables.length > 0 || missingEnvFiles(needs).length > 0 || answers.pastedText) && variables(needs, answers),
  missingFiles(filesLeftOut(needs, answers)),
  needs.directories.length > 0 &&
    topic(
      "Writable directories",
      needs.directories.map((one) => directory(one, answers)),
    ),
  needs.permissions.length > 0 &&
    topic(
      "Permissions",
      aside("The commit is deployed only with all of these. Anybody who can push to the branch can use them."),
      needs.permissions.map((one) => permission(one, answers)),
    ),
];

/** @param {Api.SourceNeeds} needs @param {Answers} answers */
function hosts({ hosts: offers }, answers) {
  const routed = offers.filter((offer) => isRouted(answers, offer));
  /** @param {Api.HostOffer} offer */
  function question(offer) {
    const target = targetOf(offer);
    // All ports of a service have the same automatic name.
    const automatic = routed.find(({ service }) => service === offer.service) === offer ? offer.automatic_host : "";
    return h(
      "div",
      { key: target },
      checkbox(`Serve ${target} under HTTPS`, routed.includes(offer), (isOn) => answers.routed.set(target, isOn)),
      routed.includes(offer) &&
        textField(`host-${target}`, `Host name of ${target}`, {
          value: answers.hostNames.get(target) ?? "",
          set: (name) => answers.hostNames.set(target, name),
          required: !automatic,
          pattern: automatic ? undefined : ".*\\S.*",
          placeholder: automatic || "app.example.com",
          hint: automatic ? `If you leave it empty, the name is \`${automatic}\`.` : DNS_ADVICE,
        }),
      routed.includes(offer) &&
        !offer.port &&
        !offer.is_suggested &&
        textField(`port-${target}`, `Port of ${target}`, {
          value: answers.ports.get(target) ?? "",
          set: (port) => answers.ports.set(target, port),
          inputmode: "numeric",
          pattern: "[0-9]{1,5}",
          hint: "The port on which the app listens. Leave it empty only if the Compose file or the image names it.",
        }),
    );
  }
  return topic("Host names", aside("A port that gets a host name is not published."), offers.map(question));
}

/** @param {Api.SourceNeeds} needs @param {Answers} answers */
function variables(needs, answers) {
  const examples = [...new Set(needs.files.flatMap(({ example }) => (example ? `\`${example}\`` : [])))];
  const origin = examples.length > 0 ? `The proposed values are from ${examples.join(", ")}. ` : "";
  const caution = origin && "They may be meant for a laptop, as a debug mode is, so check them. ";
  /** @param {Api.MissingVariable} variable */
  function question(variable) {
    const { name, plain_because: why } = variable;
    const value = answeredValue(needs, answers, variable);
    return textField(`variable-${name}`, name, {
      value,
      set: (text) => answers.typed.set(name, text),
      rows: /[\r\n]/.test(value) && 3,
      placeholder: "empty",
      hint: why && `Stored as plain text, because it is used in ${why}.`,
    });
  }
  return topic(
    "Variables",
    aside(`${origin}${caution}Values are sealed unless noted, and are not shown again, so copy those that you need.`),
    needs.variables.some(({ generated }) => generated) &&
      checkbox("Generate passwords", answers.generates, (isOn) => {
        answers.generates = isOn;
      }),
    needs.variables.map(question),
    pasteField(needs, answers),
  );
}

/** @param {Api.SourceNeeds} needs @param {Answers} answers */
function pasteField(needs, answers) {
  const { badLine } = answers.pasted;
  const fault = badLine ? `Line ${badLine} is not KEY=value, or its quotes are not closed.` : "";
  const [{ names, envFile }, files] = [otherPasted(needs, answers), missingEnvFiles(needs)];
  const listed = names.map((name) => (needs.plain_if_given.includes(name) ? `${name} (as plain text)` : name));
  const others = names.length > 0 && `Also stored${envFile && ` for \`${envFile}\``}: ${listed.join(", ")}.`;
  /** @type {Props} */
  const choice = {
    value: envFile,
    onchange(event) {
      answers.pastedFor = event.currentTarget.value;
    },
  };
  const options = files.map((value) => h("option", { value }, value));
  return [
    textField("pasted-variables", "Paste KEY=value lines", {
      value: answers.pastedText,
      set: (text) => paste(answers, text),
      rows: 3,
      hint: fault || others || "They fill the fields above. Other keys are stored too.",
      "aria-invalid": String(fault !== ""),
      drawn: (element) => /** @type {HTMLTextAreaElement} */ (element).setCustomValidity(fault),
    }),
    others &&
      files.length > 1 &&
      h("label.field.full", "The env_file for the other keys", h("select", choice, options)),
  ];
}

/** @param {string[]} paths */
const missingFiles = (paths) =>
  paths.length > 0 &&
  topic(
    "Missing files",
    paths.map((path) => h("p", "The commit has no ", h("code", path), ". The project is deployed without it.")),
  );

/** @param {Api.WritableDirectory} asked @param {Answers} answers */
function directory(asked, answers) {
  const { path, modes } = asked;
  /** @param {string} mode */
  function choice(mode) {
    const [checked, onchange] = [modeOf(answers, asked) === mode, () => answers.modes.set(path, mode)];
    return h(
      "label",
      h("input", { type: "radio", name: `mode ${path}`, checked, onchange }),
      h("span.grow", h("strong", mode), " ", aside(MODES[mode])),
    );
  }
  return [
    h("p", h("code", path)),
    h("div.card.choices", { role: "radiogroup", "aria-label": path }, modes.map(choice)),
  ];
}

/** @param {Api.NeededPermission} needed @param {Answers} answers */
const permission = ({ name, allows, requests }, { granted }) =>
  checkbox(
    ["Grant ", h("code", name), ", which allows ", prose(allows), " ", aside(requests.join("; "))],
    granted.has(name),
    (isOn) => (isOn ? granted.add(name) : granted.delete(name)),
  );
